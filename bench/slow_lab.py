"""A lab whose servers take about as long as Hetzner's."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from lab.instance import Lab, running
from tests.vault import vault

BOOT_SECONDS = 40
"""Time that a server takes to boot: about what a cloud server with Talos needs. LAB_BOOT_SECONDS sets another."""

ACTION_SECONDS = 15
"""
Time that making a server takes. At Hetzner it is about a minute from a snapshot; more of that would only make every ratio
look better. LAB_ACTION_SECONDS sets another.
"""


_TIMES = {"LAB_BOOT_SECONDS": BOOT_SECONDS, "LAB_ACTION_SECONDS": ACTION_SECONDS}


@contextmanager
def slow_lab(directory: Path) -> Iterator[Lab]:
    """A running lab with these times, unless the environment sets others, and with a place for the keys of its stacks."""
    before = dict(os.environ)
    times = {key: str(seconds) for key, seconds in _TIMES.items()}
    try:
        with vault() as variables:
            os.environ.update({**times, **before, **variables})
            # Each run starts four Python processes: without compiled modules they take most of its time.
            os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
            with running(directory / "state") as lab:
                yield lab
    finally:
        os.environ.clear()
        os.environ.update(before)


def times() -> str:
    """The times of the lab, for the report."""
    boot, action = (os.environ.get(key, seconds) for key, seconds in _TIMES.items())
    return f"servers created in {action} s, booting in {boot} s"
