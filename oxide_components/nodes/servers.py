"""A run's cache of the Hetzner servers. Hetzner allows a project only 3,600 requests an hour."""

from contextlib import suppress

from hcloud.servers import BoundServer

from oxide_components.errors import OxideError
from oxide_components.hetzner import ownership
from oxide_components.hetzner.api import LOOKUP_TIMEOUT, REQUEST_TIMEOUT, explained
from oxide_components.hetzner.project import Project
from oxide_components.hetzner_client.client import by_id
from oxide_components.talos.cluster_access import ClusterAccess

from . import journal


class Servers:
    def __init__(self, cluster: ClusterAccess) -> None:
        self._cluster, self._name = cluster, cluster.cluster_name
        self._run = cluster.run.cluster(self._name)

    def listed(self, timeout: float = REQUEST_TIMEOUT) -> dict[str, BoundServer]:
        """List the servers again, and return the cluster's by node name."""
        found = Project.of(self._cluster.run, self._name, timeout).all("server")
        self._run.servers = {str(one.id): one for one in found}
        return self.by_node()

    def by_node(self) -> dict[str, BoundServer]:
        return ownership.by_node(self.by_id().values(), {self._name: self._run.uid}, {})

    def by_id(self) -> dict[str, BoundServer]:
        """Return the cached servers. There are none if Hetzner did not answer the first request."""
        with self._run.lookup:
            if self._run.servers is None:
                self._run.servers = {}
                with suppress(OxideError):
                    found = Project.of(self._cluster.run, self._name, LOOKUP_TIMEOUT).all("server")
                    self._run.servers = {str(one.id): one for one in found}
        return dict(self._run.servers)

    def fetched(self, node: str, server_id: str) -> BoundServer | None:
        """Fetch one server again. Return None if it does not exist."""
        with explained(node):
            client = Project.of(self._cluster.run, self._name).client
            found: BoundServer | None = by_id(client.servers, server_id or None)
        self.keep(server_id, found)
        return found

    def close_journal(self, node: str, server_id: str) -> None:
        """Remove a server's entry. Call this once the state records what the node runs."""
        if journal.entry_of(self.by_id().get(server_id)) and (
            server := self.fetched(node, server_id)
        ):
            self.keep(server_id, journal.write(server, None))

    def keep(self, server_id: str, server: BoundServer | None) -> None:
        others = self.by_id()
        with self._run.lookup:
            known = {**(self._run.servers or others), server_id: server}
            self._run.servers = {key: one for key, one in known.items() if one is not None}
