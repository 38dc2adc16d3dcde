"""The changelog stays short, and tells the users of each release where to start."""

import re

import pytest

from tests.support import ROOT
from tests.support.released import VERSIONS

CHANGELOG = (ROOT / "CHANGELOG.md").read_text()


def test_the_changelog_has_at_most_4000_words() -> None:
    words = len(CHANGELOG.split())

    assert words <= 4000, "of all but the two newest releases, keep only the upgrade steps"


@pytest.mark.parametrize("version", VERSIONS)
def test_the_changelog_names_the_commit_of_a_release(version: str) -> None:
    assert re.search(rf" {re.escape(version)}\W[\d\s(-]*[Cc]ommit `[0-9a-f]{{7,}}`", CHANGELOG)
