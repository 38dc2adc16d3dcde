"""The traces that an unfinished update leaves in the state."""

from collections.abc import Sequence
from typing import Any

from oxide_components.clients.pulumi_errors import is_cancellation
from oxide_components.engine.life_cycle import INTERRUPTED

from .deployment import TYPE_PREFIX, Resource, of_type, unwrapped


class LastUpdate:
    """Resources are named after their nodes, if they have one."""

    def __init__(self, resources: Sequence[Resource], operations: Sequence[Resource]) -> None:
        self._resources = resources
        self.pending = [_name(operation["resource"]) for operation in operations]
        """The resources that a running or killed update has begun to change."""
        stopped = [resource for resource in resources if resource.get("initErrors")]
        self.interrupted = sorted(map(_name, filter(_is_interrupted, stopped)))
        """The resources whose change was stopped with Ctrl-C."""
        self.errors = {
            _name(resource): _error(resource)
            for resource in stopped
            if not _is_interrupted(resource)
        }

    @property
    def is_unfinished(self) -> bool:
        # An update records a node's `NodeConfig` first, and its `Node` last.
        new_nodes = self._inputs("NodeConfig", "node_name") - self._inputs("Node", "node_name")
        return bool(self.pending or self.interrupted or self.errors or new_nodes)

    @property
    def lacks_versions(self) -> bool:
        """Whether new versions have not reached the resources that install them."""
        talos = self._inputs("ClusterIdentity", "talos_version")
        kubernetes = self._inputs("ClusterIdentity", "kubernetes_version")
        old_talos = self._inputs("Node", "talos_version") - talos
        old_kubernetes = self._inputs("KubernetesVersion", "version") - kubernetes
        return bool((talos and old_talos) or (kubernetes and old_kubernetes))

    def _inputs(self, kind: str, key: str) -> set[Any]:
        values = (
            unwrapped(resource["inputs"].get(key)) for resource in of_type(self._resources, kind)
        )
        return set(filter(None, values))


def _is_interrupted(resource: Resource) -> bool:
    if resource["type"].startswith(TYPE_PREFIX):
        return bool((resource.get("outputs") or {}).get(INTERRUPTED))
    return is_cancellation(_error(resource))


def _error(resource: Resource) -> str:
    return " ".join(str(resource["initErrors"][0]).split())


def _name(resource: Resource) -> str:
    node = (resource.get("inputs") or {}).get("node_name")
    return str(node or resource["urn"].rpartition("::")[2])
