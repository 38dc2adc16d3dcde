"""An older Oxide does not change a stack that a newer one has updated."""

from pathlib import Path

import pytest

from oxide_components.engine.oxide_version import (
    VERSION,
    downgrade_problem,
    installed_version,
    version_with_commit,
)

EARLIER = "0.4.0+20261226090000"
LATER = "0.4.0+20270101080000"


@pytest.mark.parametrize(
    ("recorded", "installed", "is_rejected"),
    [
        ("", "0.4.0", False),
        ("0.4.0", "0.4.0", False),
        ("0.4.0", "0.10.0", False),
        ("0.10.0", "0.4.0", True),
        ("0.4.1", LATER, True),
        (EARLIER, LATER, False),
        (LATER, EARLIER, True),
        (LATER, "0.4.0", False),
        ("0.4.0", EARLIER, False),
    ],
)
def test_only_an_older_version_is_rejected(
    recorded: str, installed: str, is_rejected: bool
) -> None:
    assert bool(downgrade_problem(recorded, installed)) is is_rejected


def test_a_package_of_bin_new_has_its_build_time(tmp_path: Path) -> None:
    assert installed_version("0.4.0", tmp_path) == "0.4.0"
    (tmp_path / f"oxide_components-{LATER}.g4e4f192.dist-info").mkdir()
    assert installed_version("0.4.0", tmp_path) == LATER


@pytest.mark.parametrize(
    ("suffix", "recorded", "shown"),
    [
        ("", "", ""),
        (".dev0", "", ""),
        (".dev0+20270101080000", "+20270101080000", ""),
        (".dev0+20270101080000.g4e4f1925", "+20270101080000", " (commit 4e4f1925)"),
        ("+20270101080000.g4e4f1925", "+20270101080000", " (commit 4e4f1925)"),
    ],
)
def test_each_build_records_a_version_that_releases_can_read(
    tmp_path: Path, suffix: str, recorded: str, shown: str
) -> None:
    (tmp_path / f"oxide_components-{VERSION}{suffix}.dist-info").mkdir()

    assert installed_version(VERSION, tmp_path) == VERSION + recorded
    assert version_with_commit(tmp_path) == VERSION + shown
