"""The state of `ApiGate`."""

from collections.abc import Mapping, Sequence

from oxide_components.engine.properties import Properties, Secret, record
from oxide_components.facts.nodes import Endpoint
from oxide_components.kubernetes.api import KubernetesApi


@record
class ApiGateProps(Properties):
    """The credentials of a cluster's Kubernetes API, and the enabled add-ons."""

    cluster_name: str
    kubeconfig: Secret = ""
    nodes: Sequence[str] = ()
    """
    Names of all desired nodes. After an etcd snapshot is restored, Node objects with any other name
    are deleted.
    """
    restore_from: str | None = None
    """The etcd snapshot from which the cluster is restored, if any."""
    addons: Sequence[str] = ()
    """
    Names of the enabled add-ons that other Kubernetes objects can depend on. Disabling one of these
    add-ons is rejected while such objects exist.
    """
    control_plane: Endpoint | None = None
    """
    The control plane that the kubeconfig's current context points to. If the Kubernetes API does
    not start, Oxide asks this node's Talos API for the cause.
    """
    talosconfig: Secret = ""
    can_fail_over: bool = False
    """Whether the cluster has several control planes."""
    serving: str | None = None
    """
    URL of the API server that Pulumi's Kubernetes provider connects to. Empty if no API server was
    ready.
    """
    was_down: bool = False
    """Whether a refresh found that the API server at the `serving` URL was not ready."""
    incomplete_releases: Mapping[str, str] | None = None
    """
    See `KnowsReleases`. Entries are never removed, because that would change the release again.
    """

    @property
    def id(self) -> str:
        return KubernetesApi(self.kubeconfig).servers[0]
