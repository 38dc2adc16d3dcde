"""An interactive zsh without configuration, as on macOS, reads our commands as bash does."""

import re
from pathlib import Path
from types import SimpleNamespace

from oxide_components.clients.pulumi_errors import passphrase_command
from oxide_components.commands.new.command import _next_steps
from oxide_components.commands.new.dialogue import SET_TOKEN
from tests.support import ROOT
from tests.support.documented_commands import commands_in

PAGES = ("*.md", "docs/*.md", "lab/README.md", "template/README.md", "examples/*/README.md")

_QUOTED = re.compile(r"""'[^']*'|"(?:[^"\\]|\\.)*"|\\.""")
_DIFFERENT = re.compile(r"(?<!\S)(#|=\w)|(?<!\$)[*?]|\[\S")
"""A comment becomes arguments, `=word` a path, and a pattern that matches no file an error."""


def _differs_in_zsh(command: str) -> bool:
    return bool(_DIFFERENT.search(_QUOTED.sub("_", command)))


def test_zsh_reads_the_manual_and_the_next_steps_as_bash_does():
    texts = {str(page): page.read_text() for pattern in PAGES for page in ROOT.glob(pattern)}
    request = SimpleNamespace(project=Path("/home/a [b]/prod"), stack_file=Path("Pulumi.prod.yaml"))
    texts["oxide new"] = _next_steps(request, [passphrase_command(), SET_TOKEN])

    different = [
        f"{name}:{number}: {command}"
        for name, text in texts.items()
        for number, command in commands_in(text)
        if _differs_in_zsh(command)
    ]

    assert different == []
