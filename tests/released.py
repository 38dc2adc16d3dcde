"""
The releases whose programs and stacks go on working.

`tests/releases` has the wheel of each, and `tests/golden` three files for each: what it offers, how it understands settings, what it
records. They are made from the wheel alone; the last one in a lab:

    .venv/bin/python -m tests.released <version>
"""

import os
import subprocess
import sys
from pathlib import Path
from typing import Final

_TESTS: Final = Path(__file__).parent

WHEELS: Final = {wheel.name.split("-")[1]: wheel for wheel in (_TESTS / "releases").glob("*.whl")}


def by_number(version: str) -> list[int]:
    """Sorts 0.10.0 behind 0.9.0."""
    return [int(part) for part in version.split(".")]


VERSIONS: Final = sorted(WHEELS, key=by_number)

LAST: Final = VERSIONS[-1]


def golden(version: str, part: str) -> Path:
    """Where it stands what a release has: its `surface`, `settings` or `state`."""
    return _TESTS / "golden" / f"released-{version}-{part}.json"


def main(version: str) -> None:
    """Write the golden files of a release."""
    checkout = str(_TESTS.parent)
    for module, first in (
        ("public_surface", [str(WHEELS[version])]),
        ("released_settings", [str(WHEELS[version])]),
        ("lab.released_state", []),
    ):
        environment = {**os.environ, "PYTHONPATH": os.pathsep.join([*first, checkout])}
        # Without -P, the working directory would come before the wheel.
        command = [sys.executable, "-P", "-m", f"tests.{module}", version]
        subprocess.run(command, env=environment, cwd=checkout, check=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
