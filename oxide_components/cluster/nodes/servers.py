"""A run's cache of the Hetzner servers. Hetzner allows a project only 3,600 requests an hour."""

from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import LOOKUP_TIMEOUT, REQUEST_TIMEOUT, explained
from oxide_components.clients.hetzner.client import by_id
from oxide_components.cluster.access import ClusterAccess
from oxide_components.cluster.hetzner import ownership
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.run_data.caches import HetznerCache, Outages
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.process.progress import log_warning
from oxide_components.errors import OxideError

from . import journal

_UNKNOWN_JOURNAL = "Oxide cannot check the Hetzner servers for unfinished changes"
_IF_UNFINISHED = (
    "The update checks again, and may restart any node that has one. If an earlier run has wiped a "
    "node that you still want, its server will be rebuilt"
)


class Servers:
    def __init__(self, cluster: ClusterAccess) -> None:
        self._cluster = cluster
        self._name = cluster.cluster_name
        self._cache = HetznerCache.of(cluster)

    def listed(self, timeout: float = REQUEST_TIMEOUT) -> dict[str, BoundServer]:
        """List the servers again, and return the cluster's by node name."""
        self._list(timeout)
        return self.by_node()

    def by_node(self) -> dict[str, BoundServer]:
        uid = Handovers.of(self._cluster).uid()
        return ownership.by_node(self.by_id().values(), {self._name: uid}, {})

    def by_id(self) -> dict[str, BoundServer]:
        """Return the cached servers, or list them. Raise if Hetzner does not answer."""
        with self._cache.lock:
            if self._cache.servers is None:
                self._list(REQUEST_TIMEOUT)
            return dict(self._cache.servers or {})

    def are_known(self) -> bool:
        """List the servers for a preview, which only warns, once, if Hetzner does not answer."""
        outages = Outages.of(self._cluster)
        with self._cache.lock:
            if self._cache.servers is None and not outages.is_hetzner_silent:
                try:
                    self._list(LOOKUP_TIMEOUT)
                except OxideError as error:
                    outages.is_hetzner_silent = True
                    log_warning(self._cluster.urn, f"{_UNKNOWN_JOURNAL}: {error}. {_IF_UNFINISHED}")
            return self._cache.servers is not None

    def _list(self, timeout: float) -> None:
        servers = Project.of(self._cluster.run, self._name, timeout).all("server")
        self._cache.servers = {str(server.id): server for server in servers}

    def fetched(self, node: str, server_id: str) -> BoundServer | None:
        """Fetch one server again. Return None if it does not exist."""
        with explained(node):
            client = Project.of(self._cluster.run, self._name).client
            server: BoundServer | None = by_id(client.servers, server_id or None)
        self.keep(server_id, server)
        return server

    def close_journal(self, node: str, server_id: str) -> None:
        """Remove a server's entry. Call this once the state records what the node runs."""
        if journal.entry_of(self.by_id().get(server_id)) and (
            server := self.fetched(node, server_id)
        ):
            self.keep(server_id, journal.write(server, None))

    def keep(self, server_id: str, server: BoundServer | None) -> None:
        others = self.by_id()
        with self._cache.lock:
            known = {**(self._cache.servers or others), server_id: server}
            self._cache.servers = {
                key: cached for key, cached in known.items() if cached is not None
            }
