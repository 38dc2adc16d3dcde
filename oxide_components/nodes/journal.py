"""
The Hetzner label `unfinished`, which records an action on a server before the action begins.

It is written only where no API can show later that Oxide is the reason why a server is down.
"""

from enum import StrEnum
from typing import Final

from hcloud.servers import BoundServer

from oxide_components.hetzner.api import explained

LABEL: Final = "unfinished"


class Action(StrEnum):
    """A value of the label."""

    BOOTSTRAP = "bootstrap"
    """The server is a control plane of a new cluster, and the bootstrap waits for it to boot."""
    TYPE_CHANGE = "type-change"
    """The cluster's only control plane has not been healthy since its server type was changed."""
    REMOVAL = "removal"
    """The node is drained, and may have been removed from etcd, wiped and powered off."""


def unfinished(server: BoundServer | None) -> str | None:
    """Return the `Action` that the server's label records, if any."""
    return server.labels.get(LABEL) if server else None


def record(server: BoundServer | None, action: Action | None) -> None:
    """Set the label, or remove it. Pass a fresh `server`: Hetzner replaces all labels at once."""
    if server is None or unfinished(server) == action:
        return
    labels = {key: value for key, value in server.labels.items() if key != LABEL}
    with explained(f"label {LABEL} of {server.name}"):
        server.update(labels={**labels, LABEL: action.value} if action else labels)
