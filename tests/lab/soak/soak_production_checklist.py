"""The commands that `oxide diagnose` prints for the production checklist close their gaps."""

import json
import re
from collections.abc import Callable

from tests.lab.helpers.stacks import HEALTHY, Stack, run_shell


def _gaps(stack: Stack) -> list[str]:
    process = stack.oxide("status", "--json", "--timeout=20")
    assert process.returncode == 0, process.stdout + process.stderr
    return [gap["name"] for gap in json.loads(process.stdout)["production_gaps"]]


def test_the_printed_commands_close_their_gaps(new_stack: Callable[..., Stack]) -> None:
    stack = new_stack("trial", controlPlanes="1", workers="1")
    stack.up()
    assert _gaps(stack) == [
        *("one control plane", "one worker", "no scheduled backup", "local state"),
        *("unpinned versions", "no deletion protection"),
    ]
    diagnosis = stack.assert_healthy()
    print(stack.oxide("status", "--timeout=20").stdout, diagnosis)
    assert HEALTHY in diagnosis
    # From some date on, a warning also suggests an upgrade.
    checklist = "\n".join(line for line in diagnosis.splitlines() if "untestedVersions" not in line)
    commands = re.findall(r"`(pulumi config set [^`]+)`", checklist)

    pins = [command for command in commands if "ersion" in command]
    assert run_shell(stack.lab, stack.project, "\n".join(pins)).returncode == 0
    assert stack.up().changes == {}
    assert "unpinned versions" not in _gaps(stack)

    assert run_shell(stack.lab, stack.project, "\n".join(commands)).returncode == 0
    stack.up()
    assert _gaps(stack) == ["no scheduled backup", "local state", "no API endpoint"]
    stack.discard()
