"""The properties of the `AutoscaledPool` resource."""

from collections.abc import Sequence
from typing import Annotated

from hcloud.servers import BoundServer

from oxide_components.cluster.hetzner.custom_labels import Labels
from oxide_components.cluster.hetzner.project import (
    REMOVAL_TIMEOUT,
    Project,
    autoscaled,
)
from oxide_components.cluster.nodes.inputs import ChangeInputs
from oxide_components.common.facts import naming
from oxide_components.common.facts.naming import NODE_GROUP_LABEL
from oxide_components.engine.properties import SECRET, record

from .expected_node import ExpectedNode

INTERRUPTED_CONFIG = ""
"""A `config` that never equals the desired value, so that the next run updates the pool."""


@record
class AutoscaledPoolProps(ChangeInputs):
    pool: str
    config: str
    """Hash of machine config, server type, location and generation: the server label `config`."""
    held: str = ""
    """The setting or obstacle that pauses the replacement of outdated nodes, if any."""
    option: str = ""
    """The pool's value of the autoscaler's `--nodes` flag: `min:max:type:location:group`."""
    fallback_options: Sequence[str] = ()
    """An `option` for each fallback server type, whose node group's name starts with `id`."""
    expected: Annotated[ExpectedNode | None, SECRET] = None
    """The labels and taints that a new node of the pool will have."""
    hetzner_labels: Labels | None = None
    """The custom labels of the pool's servers. They are applied in place."""
    homeless: Sequence[str] = ()
    """UIDs of controllers whose evicted pods have no working node. The next drain waits."""

    @property
    def id(self) -> str:
        return naming.node_group(self.cluster_name, self.pool)

    @property
    def most(self) -> int:
        """The maximum number of nodes in the pool."""
        return int(self.option.split(":")[1])

    @property
    def groups(self) -> dict[str, str]:
        """The `--nodes` value of each of the pool's node groups, by group name."""
        fallbacks = {option.rpartition(":")[2]: option for option in self.fallback_options}
        return {self.id: self.option, **fallbacks}

    def is_outdated(self, server: BoundServer) -> bool:
        """
        Return whether a server has an old config or a fallback type that is no longer listed.

        If a preview does not know the new config yet, all servers count as outdated.
        """
        group = server.labels[NODE_GROUP_LABEL]
        is_unlisted = group.startswith(f"{self.id}-") and group not in self.groups
        return is_unlisted or bool(server.labels.get(naming.LABEL_CONFIG) != self.config)

    def servers(self, timeout: float = REMOVAL_TIMEOUT) -> list[BoundServer]:
        """Return the pool's servers that are in the same private network as the control planes."""
        servers = Project.of(self.run, self.cluster_name, timeout).servers()
        addresses = {node.name: node.private_address for node in self.control_planes}
        networks = (
            link.network.id
            for server in servers
            for link in server.private_net
            if link.ip == addresses.get(naming.node_name(server.name, server.labels))
        )
        of_pool = [
            server for server in servers if server.labels.get(naming.LABEL_POOL) == self.pool
        ]
        return autoscaled(of_pool, next(networks, None))
