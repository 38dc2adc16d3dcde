"""
What `make soak` does more of than `make test-all`: random lives, points to kill at, combinations of settings.

`make test-all` proves each behaviour once, with the same examples every time. OXIDE_SOAK is the seed of a soak: with that of a
failed one, the failure comes back.
"""

import os

SEED = int(os.environ.get("OXIDE_SOAK", "0"))
"""What draws the examples."""

SOAK = SEED != 0
"""Whether this is a soak."""
