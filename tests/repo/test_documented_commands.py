"""Every documented command is run by a test or has a stated reason why not."""

import re

from tests.support import ROOT
from tests.support.documented_commands import NOT_RUN, RUN, documented


def test_every_documented_command_has_a_rule() -> None:
    known = (*NOT_RUN, RUN)
    unknown = {
        command: place
        for command, place in documented().items()
        if not any(re.match(pattern, command) for pattern in known)
    }
    assert unknown == {}, "tests/support/documented_commands.py says what becomes of a command"


def test_what_is_not_run_of_the_documents_has_a_reason_that_holds() -> None:
    commands = documented()
    assert [one for one in NOT_RUN if not any(re.match(one, line) for line in commands)] == []
    for reason in NOT_RUN.values():
        for file, test in re.findall(r"(\w+\.py)::(\w+)", reason):
            (path,) = ROOT.glob(f"tests/lab/*/{file}")
            assert f"def {test}(" in path.read_text(), reason
