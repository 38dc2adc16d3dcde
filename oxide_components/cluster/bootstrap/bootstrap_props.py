"""The properties of the `Bootstrap` resource."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property

from hcloud.servers import BoundServer

from oxide_components.cluster.access import ClusterAccess
from oxide_components.cluster.hetzner.ownership import by_node
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.run_data.handovers import Handovers, ServerListing
from oxide_components.common.facts.naming import LABEL_CLUSTER
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.engine.properties import flattened, record
from oxide_components.errors import OxideError

ANSWER_TIMEOUT = 5.0
"""Seconds for a Hetzner or Talos request. A timeout never proves that a server was deleted."""

Servers = Mapping[str, BoundServer]
"""The cluster's Hetzner servers, by node name."""


@dataclass(frozen=True, kw_only=True)
class BootstrapNode(Endpoint):
    """A desired control plane, with its addresses and its server."""

    server_id: str = ""

    def has_server_in(self, servers: Servers) -> bool:
        return self.name in servers and str(servers[self.name].id) == self.server_id


@dataclass(frozen=True, kw_only=True)
class Addresses:
    """The IP addresses of a control plane."""

    private_address: str
    public_address: str
    has_private_access: bool = False


@record
class BootstrapProps(ClusterAccess):
    """The control planes to bootstrap, and the snapshot to restore, if any."""

    control_planes: Sequence[BootstrapNode] = ()
    server_of: Mapping[str, str] = flattened()
    """Server IDs by node name. Flattened, so that `diff` sees only a replaced server as unknown."""
    way_to: Mapping[str, Addresses] = flattened()
    """IP addresses by node name, for `diff`: before a replacement, `control_planes` is unknown."""
    subnet_id: str = ""
    outside: Sequence[str] = ()
    """Names of the control planes whose servers are not attached to the subnet."""
    restore_from: str | None = None
    """The etcd snapshot to restore if no control plane has data."""
    used_snapshot: str | None = None
    """Takes the place of `restore_from` once an update has finished with it."""
    request: str | None = None
    """Identifies the value of `backup.restoreFrom`, and the content of its file."""
    earlier_label: str | None = None
    """The servers' label of a restore, as the last update without that setting saw it."""
    moved_from: Sequence[str] | None = None
    """In a migration, the addresses of the old control planes, which must be off for a restore."""
    contact: str | None = None
    """The control plane from which the kubeconfig is fetched. None means the first one."""

    def list_servers(self) -> Servers | None:
        """Return the cluster's servers by node name, or None if Hetzner is unreachable."""
        if self._project_servers is None:
            return None
        recorded_ids = {node.name: node.server_id for node in self.control_planes}
        uid = Handovers.of(self).uid()
        return by_node(self._project_servers, {self.cluster_name: uid}, recorded_ids)

    def server_listing(self) -> ServerListing | None:
        """Return the same servers as `Node` needs them, or None if Hetzner is unreachable."""
        servers = self.list_servers()
        if servers is None or self._project_servers is None:
            return None
        ids = {str(server.id) for server in self._project_servers}
        return ServerListing(ids=ids, nodes=set(servers))

    @cached_property
    def _project_servers(self) -> Sequence[BoundServer] | None:
        with suppress(OxideError):
            return Project.of(self.run, self.cluster_name, ANSWER_TIMEOUT).all("server")
        return None

    def has_leftovers(self) -> bool:
        """
        Return whether the cluster's primary IPs or placement groups exist; True if unknown.

        If they exist, the token belongs to the right project even though the servers are gone.
        """
        addresses = {node.public_address for node in self.control_planes if node.is_public}
        with suppress(OxideError):
            project = Project.of(self.run, self.cluster_name, ANSWER_TIMEOUT)
            # Prefer primary IPs, because an IP address identifies this cluster exactly. If the
            # cluster has none, look for placement groups with its label.
            if addresses:
                return any(primary.ip in addresses for primary in project.all("primary IP"))
            return bool(project.all("placement group", f"{LABEL_CLUSTER}={self.cluster_name}"))
        return True
