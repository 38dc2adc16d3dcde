"""Finds the volumes from before a restore that still wait for their PVC, even after a refresh."""

from dataclasses import dataclass

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.cluster.bootstrap.api_gate_props import ApiGateProps
from oxide_components.cluster.bootstrap.fail_over import first_ready
from oxide_components.cluster.bootstrap.restore_label import last_restore, restore_time

from .comparison import gate_comparison
from .labels import labelled_claim, may_be_shortened
from .volumes import cluster_volumes


@dataclass(frozen=True, kw_only=True)
class WaitingVolume:
    id: int
    claim: str
    """The `namespace/name` of its PVC."""
    is_reserved: bool


def waiting_volumes(props: ApiGateProps) -> list[WaitingVolume]:
    """Return none while the API is down, because no PVC can be created then."""
    restored_at = restore_time([last_restore(props) or 0])
    api = KubernetesApi(props.kubeconfig, QUICK_API_TIMEOUT)
    if restored_at is None or not first_ready(api, api.servers):
        return []
    volumes = cluster_volumes(gate_comparison(props, api))
    return [
        WaitingVolume(
            id=entry.volume.id,
            claim=entry.pv.claim_name if entry.pv else labelled_claim(entry.volume),
            is_reserved=entry.pv is not None,
        )
        for entry in volumes
        if entry.waits_since_restore
        # `oxide reconnect` learns a longer name only from the PVC, so that has to be created.
        if entry.pv or not may_be_shortened(entry.volume)
    ]
