"""
The switch for `make soak`, which runs more random sequences, kill points and setting combinations.

`make test-all` tests each behavior once, with fixed examples. OXIDE_SOAK is the seed of a soak.
Reuse the seed of a failed soak to reproduce the failure.
"""

import os

import pytest

SEED = int(os.environ.get("OXIDE_SOAK", "0"))
"""The random seed for the examples."""

SOAK = SEED != 0
"""Whether this is a soak."""

only_in_soak = pytest.mark.skipif(not SOAK, reason="only in `make soak`")
