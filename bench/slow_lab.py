"""A lab whose servers take about as long as Hetzner's."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from lab.instance import Lab, running
from tests.support.fakes.servers.vault import vault

BOOT_SECONDS = 40
"""Boot time of a server, close to that of Talos in a cloud. LAB_BOOT_SECONDS overrides it."""

ACTION_SECONDS = 15
"""
Time to create a server. LAB_ACTION_SECONDS overrides it. Hetzner takes about a minute from a
snapshot, but a longer time would only make every ratio look better.
"""


_TIMES = {"LAB_BOOT_SECONDS": BOOT_SECONDS, "LAB_ACTION_SECONDS": ACTION_SECONDS}


@contextmanager
def slow_lab(directory: Path) -> Iterator[Lab]:
    """
    Run a lab with these delays and a vault for its stacks' keys. The environment overrides both
    delays.
    """
    before = dict(os.environ)
    times = {key: str(seconds) for key, seconds in _TIMES.items()}
    try:
        with vault() as variables:
            os.environ.update({**times, **before, **variables})
            # Each run starts four Python processes, which take most of the time without cached
            # bytecode.
            os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
            with running(directory / "state") as lab:
                yield lab
    finally:
        os.environ.clear()
        os.environ.update(before)


def describe_delays() -> str:
    """Describe the lab's delays for the report."""
    boot, action = (os.environ.get(key, seconds) for key, seconds in _TIMES.items())
    return f"servers created in {action} s, booting in {boot} s"
