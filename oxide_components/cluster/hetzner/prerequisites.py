"""Finds the objects that a new server needs, and that a user has deleted at Hetzner."""

import threading
from collections.abc import Iterator, Sequence

from oxide_components.clients.hetzner import api
from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.hetzner.client import by_id
from oxide_components.errors import OxideError

type _Objects = Sequence[tuple[api.Kind, int]]


class Prerequisites:
    """Asks Hetzner only once for all servers that need the same objects."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._checked = set[object]()
        self._has_failed = False

    def newly_missing(self, account: Account, subnet_id: str, objects: _Objects) -> list[str]:
        key = (subnet_id, *objects)
        with self._lock:
            if self._has_failed or key in self._checked:
                return []
            self._checked.add(key)
            try:
                with api.explained("the objects that new servers need"):
                    return list(_missing(account, subnet_id, objects))
            except OxideError:
                self._has_failed = True
                return []


def _missing(account: Account, subnet_id: str, objects: _Objects) -> Iterator[str]:
    client = api.lookup_client(account)
    network_id, _, cidr = subnet_id.partition("-")
    network = by_id(client.networks, network_id) if network_id.isdigit() else None
    if network is None:
        # The token may belong to a different project.
        return
    if all(subnet.ip_range != cidr for subnet in network.subnets):
        yield f"the subnet {cidr}"
    for kind, id_ in objects:
        if by_id(api.listing(client, kind), id_) is None:
            yield f"the {kind} {id_}"
