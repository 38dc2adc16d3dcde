"""The state of `ApiGate`."""

from collections.abc import Mapping, Sequence
from typing import Any

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.engine.properties import Properties, Secret, record


@record
class ApiGateProps(Properties):
    """The credentials of a cluster's Kubernetes API, and the enabled add-ons."""

    cluster_name: str
    kubeconfig: Secret = ""
    nodes: Sequence[str] = ()
    """Names of all desired nodes. After a restore, other Node objects are deleted."""
    restore_from: str | None = None
    """The etcd snapshot from which the cluster is restored, if any."""
    addons: Sequence[str] = ()
    """The enabled add-ons that cannot be disabled while Kubernetes objects depend on them."""
    control_plane: Endpoint | None = None
    """The current context's control plane, which is queried if the API does not start."""
    talosconfig: Secret = ""
    can_fail_over: bool = False
    """Whether the cluster has several control planes."""
    serving: str | None = None
    """URL of the API server for Pulumi's Kubernetes provider. Empty if none was ready."""
    was_down: bool = False
    """Whether a refresh found that the API server at the `serving` URL was not ready."""
    incomplete_releases: Mapping[str, str] | None = None
    """See `KnowsReleases`. Entries stay, because removing one would change the release again."""
    restores: int | None = None
    """Only 0.12.0 set it: the number of updates with `restore_from`."""
    refreshed_restores: int | None = None
    """See `KnowsReleases`. It lags, because pods roll out only after the workers' reboot."""
    has_unsettled_restore: bool | None = None
    """Whether a refresh found `lost_objects`. It has dropped their PVCs and Services as well."""
    claims_at_restore: Mapping[str, Mapping[str, Any]] | None = None
    """See `declared_claims`. Entries stay, because a volume can be reconnected much later."""

    @property
    def id(self) -> str:
        return KubernetesApi(self.kubeconfig).servers[0]
