"""Every documented command is run by a test or has a stated reason why not."""

import re
import subprocess

import pytest

from tests.support import ROOT
from tests.support.documented_commands import NOT_RUN, RUN, documented


def test_every_documented_command_is_classified_as_run_or_skipped() -> None:
    patterns = (*NOT_RUN, RUN)
    unknown = {
        command: location
        for command, location in documented().items()
        if not any(re.match(pattern, command) for pattern in patterns)
    }
    assert unknown == {}, "tests/support/documented_commands.py says what becomes of a command"


def test_skip_rules_match_a_documented_command_and_cite_existing_tests() -> None:
    commands = documented()
    assert [
        pattern for pattern in NOT_RUN if not any(re.match(pattern, line) for line in commands)
    ] == []
    for reason in NOT_RUN.values():
        for file, test in re.findall(r"(\w+\.py)::(\w+)", reason):
            (path,) = ROOT.glob(f"tests/lab/*/{file}")
            assert f"def {test}(" in path.read_text(), reason


@pytest.mark.parametrize(("answer", "token"), [("echo stack", "stack"), ("return 1", "shell")])
def test_the_token_command_keeps_the_variable_if_the_stack_has_no_token(answer, token):
    (command,) = (line for line in documented() if line.startswith("export HCLOUD_TOKEN="))
    script = f"pulumi() {{ {answer}; }}; export HCLOUD_TOKEN=shell; {command}; echo $HCLOUD_TOKEN"

    assert subprocess.check_output(["bash", "-c", script], text=True).strip() == token
