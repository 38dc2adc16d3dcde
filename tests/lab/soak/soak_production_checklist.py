"""The commands that `oxide diagnose` prints for the production checklist close their gaps."""

import json
import re
from collections.abc import Callable

from tests.lab.helpers.stacks import HEALTHY, Stack, typed


def _gaps(stack: Stack) -> list[str]:
    done = stack.oxide("status", "--json", "--timeout=20")
    assert done.returncode == 0, done.stdout + done.stderr
    return [one["name"] for one in json.loads(done.stdout)["production_gaps"]]


def test_the_printed_commands_close_their_gaps(new_stack: Callable[..., Stack]) -> None:
    stack = new_stack("trial", controlPlanes="1", workers="1")
    stack.up()
    assert _gaps(stack) == [
        *("one control plane", "one worker", "no scheduled backup", "local state"),
        *("unpinned versions", "no deletion protection"),
    ]
    said = stack.assert_healthy()
    print(stack.oxide("status", "--timeout=20").stdout, said)
    assert HEALTHY in said
    # From some date on, a warning also suggests an upgrade.
    checklist = "\n".join(line for line in said.splitlines() if "untestedVersions" not in line)
    commands = re.findall(r"`(pulumi config set [^`]+)`", checklist)

    pins = [one for one in commands if "ersion" in one]
    assert typed(stack.lab, stack.project, "\n".join(pins)).returncode == 0
    assert stack.up().changes == {}
    assert "unpinned versions" not in _gaps(stack)

    assert typed(stack.lab, stack.project, "\n".join(commands)).returncode == 0
    stack.up()
    assert _gaps(stack) == ["no scheduled backup", "local state", "no API endpoint"]
    stack.discard()
