"""Finds the volumes from before a restore that still wait for their PVC, even after a refresh."""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.cluster.bootstrap.api_gate_props import ApiGateProps
from oxide_components.cluster.bootstrap.fail_over import first_ready
from oxide_components.cluster.bootstrap.restore_label import last_restore, restore_time

from .comparison import Comparison, gate_comparison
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
    return list(_older_than(restored_at, gate_comparison(props, api)))


def _older_than(time: datetime, comparison: Comparison) -> Iterator[WaitingVolume]:
    for entry in cluster_volumes(comparison):
        volume, pv = entry.volume, entry.pv
        if volume.created > time or not entry.is_for_claim or entry.is_replaced:
            continue
        if pv and pv.claim_name and not pv.claim_uid:
            yield WaitingVolume(id=volume.id, claim=pv.claim_name, is_reserved=True)
        # `oxide reconnect` learns a longer name only from the PVC, so that has to be created.
        elif pv is None and not may_be_shortened(volume):
            yield WaitingVolume(id=volume.id, claim=labelled_claim(volume), is_reserved=False)
