"""
Writes the golden files of a release from its wheel alone. The last one needs a lab.

    .venv/bin/python -m scripts.release_golden <version>
"""

import os
import subprocess
import sys
from pathlib import Path

from tests.support.released import WHEELS


def main(version: str) -> None:
    """Write the golden files of a release."""
    checkout = str(Path(__file__).parents[1])
    for module, first in (
        ("support.released_settings", [str(WHEELS[version])]),
        ("lab.helpers.released_state", []),
    ):
        environment = {**os.environ, "PYTHONPATH": os.pathsep.join([*first, checkout])}
        # Without -P, the working directory would come before the wheel.
        command = [sys.executable, "-P", "-m", f"tests.{module}", version]
        subprocess.run(command, env=environment, cwd=checkout, check=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
