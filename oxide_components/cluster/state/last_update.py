"""The traces that an unfinished update leaves in the state."""

from oxide_components.clients.pulumi_errors import is_cancellation

from .records import (
    IdentityRecord,
    KubernetesVersionRecord,
    NodeConfigRecord,
    NodeRecord,
    OxideRecord,
)
from .resource import RecordedResource
from .resource_types import TYPE_PREFIX
from .state import State


class LastUpdate:
    """Resources are named after their nodes, if they have one."""

    def __init__(self, state: State) -> None:
        self._state = state
        self.pending = [*map(_name, state.pending)]
        """The resources that a running or killed update has begun to change."""
        stopped = [resource for resource in state.resources if resource.errors]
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
        configured = {config.node_name for config in self._state.of(NodeConfigRecord)}
        new_nodes = configured - {node.node_name for node in self._state.of(NodeRecord)}
        return bool(self.pending or self.interrupted or self.errors or new_nodes)

    @property
    def lacks_versions(self) -> bool:
        """Whether new versions have not reached the resources that install them."""
        identity = self._state.first(IdentityRecord)
        if identity is None:
            return False
        talos = {node.talos_version for node in self._state.of(NodeRecord)}
        kubernetes = {upgrade.version for upgrade in self._state.of(KubernetesVersionRecord)}
        return _lacks(identity.wanted_talos_version, talos) or _lacks(
            identity.wanted_kubernetes_version, kubernetes
        )


def _lacks(wanted: str, recorded: set[str]) -> bool:
    return bool(wanted and recorded - {wanted, ""})


def _is_interrupted(resource: RecordedResource) -> bool:
    if resource.type.startswith(TYPE_PREFIX):
        return resource.read_as(OxideRecord).was_interrupted
    return is_cancellation(_error(resource))


def _error(resource: RecordedResource) -> str:
    return " ".join(resource.errors[0].split())


def _name(resource: RecordedResource) -> str:
    return str(resource.node_name or resource.name)
