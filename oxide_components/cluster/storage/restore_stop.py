"""
The rule for restores: no update runs while the restore has lost a volume or a load balancer.

An update would create its PVC or Service again, with an empty volume or a new IP address. `ApiGate`
and the hook of `kubernetes_options` stop for `restore_refusal`, and `oxide reconnect` ends that.
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import Final

from oxide_components.clients.hetzner.api import LOOKUP_TIMEOUT
from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.cluster.bootstrap.api_gate_props import ApiGateProps
from oxide_components.cluster.bootstrap.fail_over import first_ready
from oxide_components.cluster.bootstrap.restore_label import RecordedRestores
from oxide_components.cluster.hetzner.project import Project, add_label
from oxide_components.common.facts.naming import LABEL_RECONNECTED
from oxide_components.errors import OxideError, listed

from .balancers import lost_balancers
from .bindings import reservable_losses
from .comparison import Comparison, gate_comparison
from .labels import labelled_claim
from .volumes import cluster_volumes

_UNSETTLED: Final = (
    "etcd was restored from a snapshot that lacks the PVC or Service of these objects: {lost}. An "
    "update would give such a PVC an empty volume, and such a Service a new IP address. Run "
    "`oxide reconnect --after-restore`, do what it lists, and then run `pulumi up --refresh`. If a "
    "PVC should start empty, first run `hcloud volume remove-label ID pvc-name` with the ID of its "
    "volume, which keeps that volume (docs/restore.md#after-a-restore)"
)


@dataclass(frozen=True)
class LostObject:
    subject: str
    """Its kind and ID."""
    claim: str | None = None

    def __str__(self) -> str:
        return f"{self.subject} of PVC {self.claim}" if self.claim else self.subject


def lost_objects(comparison: Comparison) -> Iterator[LostObject]:
    """Yield what stops the updates. The answer is the same in the provider and the command."""
    restore = comparison.last_restore
    if restore is None or not comparison.is_after_restore:
        return
    servers = comparison.hetzner.own_servers.values()
    if any(server.labels.get(LABEL_RECONNECTED) == str(restore) for server in servers):
        return
    # The provider has no state. What the state would explain stops it too, until `settle_restore`.
    comparison = comparison.without_state()
    for entry in cluster_volumes(comparison):
        if entry.is_lost:
            yield LostObject(f"volume {entry.id}", labelled_claim(entry.volume))
    for balancer, _ in lost_balancers(comparison):
        yield LostObject(f"load balancer {balancer.id}")


def restore_refusal(gate: ApiGateProps) -> str | None:
    """Return why no PVC or Service may be created yet. While the API is down, none can be."""
    api = KubernetesApi(gate.kubeconfig, QUICK_API_TIMEOUT)
    if not first_ready(api, api.servers):
        return None
    try:
        servers = Project.of(gate.run, gate.cluster_name, LOOKUP_TIMEOUT).servers()
        if not RecordedRestores.of(gate).is_refresh_due(servers):
            return None
        lost = [*map(str, lost_objects(gate_comparison(gate, api)))]
    except OxideError as error:
        return f"could not check whether the restore of etcd has lost volumes: {error}. Try again"
    return _UNSETTLED.format(lost=listed(lost)) if lost else None


def settle_restore(comparison: Comparison, control_planes: Collection[str]) -> None:
    """
    Let updates continue, unless a volume can still be reserved.

    The rest needs an update, which creates a StorageClass or gives a Service its annotation.
    `waiting_volumes` still stops that update before it creates the PVC.
    """
    can_reserve = any(not unbound.obstacle for unbound in reservable_losses(comparison))
    if can_reserve or not any(lost_objects(comparison)):
        return
    restore = str(comparison.last_restore)
    servers = comparison.hetzner.current().nodes
    add_label(filter(None, map(servers.get, control_planes)), LABEL_RECONNECTED, restore)
