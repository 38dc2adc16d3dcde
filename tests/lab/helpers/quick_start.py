"""README's commands for a cluster at Hetzner, and what they need in the lab."""

import re
import shlex

from lab.instance import Lab
from tests.support import ROOT
from tests.support.documented_commands import documented


def commands_under(heading: str, page: str) -> list[str]:
    section = (ROOT / page).read_text().partition(f"\n## {heading}\n")[2]
    return re.findall(r"(?m)^    (\S.*)$", section.partition("\n#")[0])


NEW, UP, ACCESS, GET_NODES, *DESTROY = commands_under("A cluster at Hetzner", "README.md")

YES = {r"(?s)Do you want to perform this \w+\?.*details": "yes"}


def new_from(source: object, name: str = "prod") -> str:
    """README's first command, for this source of Oxide."""
    start, end = re.split(r"(?<=--from ).*(?= oxide new )", NEW)
    return start + shlex.quote(str(source)) + end.replace("prod", name)


def answers(lab: Lab, control_planes: str = "", workers: str = "") -> dict[str, str]:
    """The answers to `oxide new`, by the pattern of each question."""
    return {
        "Hetzner API token.*: ": lab.token,
        r"Location.*\): ": "fsn1",
        r"Control planes.*\): ": control_planes,
        r"Workers.*\): ": workers,
        r"Fallback type.*\): ": "cpx32",
    }


def lab_settings_command(lab: Lab) -> str:
    """The command that replaces Hetzner, the chart repositories and the lookup of the own IP."""
    (command,) = (line for line in documented() if line.startswith("pulumi config set-all "))
    command = command.replace("$HOME/oxide", shlex.quote(str(ROOT)))
    return f"{command} --plaintext hcloud:endpoint={lab.endpoint}"
