"""Estimates how far the builds of an installation are, and how long they still take."""

import time
from collections.abc import Collection

PACKAGES = {
    "tools": 2980,
    "lab-programs": 60,
    "etcd": 130,
    "kubernetes-plugin": 300,
    "talos-plugin": 100,
}
"""The Go packages that each tool adds to the build cache, by `go list -deps` and the build logs."""

SHARED_PACKAGES = 1500
"""The libraries of Kubernetes and Talos, which the first build compiles for all others."""

_USUAL_SPEED = 540
"""Packages per minute on two cores, including the downloads of modules and the linking."""

_WARM_UP = 800
"""Packages that say little about this machine's speed: they are small, and wait for downloads."""

_SAMPLE = 400
"""Packages needed after the warm-up to measure the speed."""

_LINKING = 150
"""Linking the programs, which comes late, takes as long as compiling this many packages."""


class Forecast:
    """Counts the compiled packages of the builds, which run one at a time."""

    def __init__(self, tools: Collection[str]) -> None:
        self._compiled = {name: 0 for name in tools if name in PACKAGES}
        self._finished: set[str] = set()
        self._warm_up_end = time.monotonic()
        self._warm_up_packages = 0

    def finish(self, tool: str) -> None:
        """Records that a tool is installed, whether it was built or not."""
        self._finished.add(tool)

    def update(self, tool: str, compiled: int) -> str:
        """Records the packages that the build of `tool` has compiled, and describes the total."""
        if tool not in self._compiled:
            return f"{compiled} packages compiled"
        self._compiled[tool] = compiled
        now = time.monotonic()
        total_compiled = sum(self._compiled.values())
        if self._warm_up_packages < _WARM_UP:
            self._warm_up_end = now
            self._warm_up_packages = total_compiled
        measured = total_compiled - self._warm_up_packages
        left = self._packages_left(tool)
        percent = 100 * total_compiled // (total_compiled + left)
        if measured < _SAMPLE:
            minutes = round(left / _USUAL_SPEED)
        else:
            minutes = round((left + _LINKING) / measured * (now - self._warm_up_end) / 60)
        rest = f"about {minutes} min" if minutes else "less than a minute"
        return f"{percent} % of the build ({total_compiled} of about {total_compiled + left} packages), {rest} left"

    def _packages_left(self, tool: str) -> int:
        others = self._compiled.keys() - {tool}
        is_first = not any(self._compiled[name] for name in others)
        expected = PACKAGES[tool] + (SHARED_PACKAGES if is_first else 0)
        waiting = sum(PACKAGES[name] for name in others - self._finished)
        # A build that has compiled all its packages still has to link them.
        return max(expected - self._compiled[tool], 1) + waiting
