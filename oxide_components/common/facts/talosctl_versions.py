"""Which talosctl version a cluster needs."""

import re
from typing import Final

from .versions import TALOS_RELEASES, Minor, version_of

TALOSCTL_PAGE: Final = "https://www.talos.dev/latest/talos-guides/install/talosctl/"

_TALOSCTL: Final = re.compile(r"v(\d{1,9})\.(\d{1,9})\.\d")

MINIMUM_TALOSCTL: Final = Minor(1, 14)
"""The oldest talosctl that supports `talosctl upgrade --no-reboot`."""


def talosctl_problem(client: str, wanted: str) -> str | None:
    """
    Return an error message if talosctl is too old to install a Talos version, else None.

    talosctl knows the compatibility tables only of its own and older minor versions.
    """
    match = _TALOSCTL.match(client)
    if match is None:
        raise ValueError(f"{client} is not a Talos version")
    needed = max(version_of(wanted, "v").series, MINIMUM_TALOSCTL)
    if Minor(int(match[1]), int(match[2])) >= needed:
        return None
    return (
        f"talosctl {client} is older than {needed}; install talosctl {talosctl_for(wanted)} "
        f"({TALOSCTL_PAGE}) and run `pulumi up` again"
    )


def talosctl_for(talos_version: str) -> str:
    """Return the talosctl version to install for a cluster with this Talos version."""
    known = TALOS_RELEASES.get(max(version_of(talos_version, "v").series, MINIMUM_TALOSCTL))
    return f"v{known}" if known else talos_version
