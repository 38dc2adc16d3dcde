"""
The releases whose stacks must keep working.

`tests/releases` has each release's wheel. `tests/golden` has its state, and its parsed settings if
they differ from those of the previous release. `scripts/release_golden.py` writes them.
"""

from pathlib import Path
from typing import Final

from tests.support import GOLDEN, ROOT

WHEELS: Final = {
    wheel.name.split("-")[1]: wheel for wheel in (ROOT / "tests" / "releases").glob("*.whl")
}


def by_number(version: str) -> list[int]:
    """A sort key that puts 0.10.0 after 0.9.0."""
    return [int(part) for part in version.split(".")]


VERSIONS: Final = sorted(WHEELS, key=by_number)

LAST: Final = VERSIONS[-1]


def golden(version: str, part: str) -> Path:
    """Path of a release's golden file: `settings` or `state`."""
    return GOLDEN / f"released-{version}-{part}.json"


def settings_files(version: str) -> list[Path]:
    """The golden settings up to a release. The last file is how that release parses them."""
    releases = VERSIONS[: VERSIONS.index(version) + 1]
    files = [golden(release, "settings") for release in releases]
    return [file for file in files if file.exists()]


MOVED_TO_NODE = (
    *("control_planes", "drain_timeout", "load_balancer", "max_unavailable", "node_timeout"),
    *("private_address", "public_address", "server_id", "skip_nodes"),
)
"""Inputs of `NodeConfig` until 0.3.0. `Node` has them too, and now applies the config."""


def standalone_steps() -> str:
    """Return the changelog's entry that moves standalone components to the composed form."""
    entries = (ROOT / "CHANGELOG.md").read_text().split("\n- ")
    (entry,) = (entry for entry in entries if "python3 migrate_standalone.py" in entry)
    return entry
