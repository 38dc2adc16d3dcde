"""Entry point of `python -m lab`."""

import sys

# Check the version before any import that needs a newer Python. The python3 of macOS is 3.9.
if sys.hexversion < 0x030F0000:
    version = sys.version.split()[0]
    sys.exit(
        f"lab: Python 3.15 or newer is required, found {version}: run make PYTHON3=<newer Python>"
    )

from lab.cli import main

sys.exit(main())
