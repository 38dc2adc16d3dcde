"""`python -m bench [NAME ...]`: run the named benchmarks, or all of them."""

import shutil
import sys
import tempfile
from collections.abc import Callable, Mapping
from pathlib import Path

from . import hundred, peer, scale, upgrade

MEASUREMENTS: Mapping[str, Callable[[Path], str]] = {
    "peer": peer.measure,
    "hundred": hundred.measure,
    "scale": scale.measure,
    "upgrade": upgrade.measure,
}


def main(names: list[str]) -> int:
    """Print a line per measurement."""
    if unknown := [name for name in names if name not in MEASUREMENTS]:
        print(
            f"unknown benchmark {', '.join(unknown)}; choose from: {', '.join(MEASUREMENTS)}",
            file=sys.stderr,
        )
        return 2
    for name in names or MEASUREMENTS:
        directory = Path(tempfile.mkdtemp(prefix="oxide-bench-"))
        try:
            print(f"{name}: {MEASUREMENTS[name](directory)}", flush=True)
        finally:
            shutil.rmtree(directory, ignore_errors=True)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
