"""The result of each level of a problem, for new, changed and unchanged values."""

from dataclasses import replace

import pytest

from oxide_components.errors import ATTENTION, ONLY_NEW, WARNING, Problem
from oxide_components.settings.policy import fingerprints, judge, never_failing

PROBLEM = Problem("workerPools[0].count", "7", "is odd", level=WARNING)


def outcome(problem, history):
    errors, warnings = judge([problem], history)
    return "rejects" if errors else "warns" if warnings else "silent"


@pytest.mark.parametrize(
    ("level", "new", "unchanged", "unknown"),
    [
        ("refused", "rejects", "rejects", "rejects"),
        (ONLY_NEW, "rejects", "silent", "warns"),
        (WARNING, "warns", "silent", "warns"),
        (ATTENTION, "warns", "warns", "warns"),
    ],
)
def test_level_and_history_decide_between_error_warning_and_no_message(
    level, new, unchanged, unknown
):
    problem = replace(PROBLEM, level=level)

    assert outcome(problem, ()) == new
    assert outcome(problem, fingerprints([replace(problem, value="5")])) == new
    assert outcome(problem, fingerprints([problem])) == unchanged
    assert outcome(problem, None) == unknown


def test_a_moved_entry_is_unchanged_but_a_copy_is_new():
    history = fingerprints([PROBLEM])
    second = replace(PROBLEM, setting="workerPools[1].count")

    assert outcome(second, history) == "silent"
    assert second in judge([PROBLEM, second], history).warnings


def test_a_check_that_only_warns_keeps_its_warnings_if_it_raises():
    @never_failing()
    def check():
        yield PROBLEM
        raise KeyError("port")

    assert list(check()) == [PROBLEM]
