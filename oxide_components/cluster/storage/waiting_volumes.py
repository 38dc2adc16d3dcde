"""Finds the volumes from before a restore that still wait for their PVC, even after a refresh."""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime

from oxide_components.clients.hetzner.api import LOOKUP_TIMEOUT
from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.cluster.bootstrap.api_gate_props import ApiGateProps
from oxide_components.cluster.bootstrap.fail_over import first_ready
from oxide_components.cluster.bootstrap.restore_label import last_restore, restore_time
from oxide_components.cluster.hetzner.project import Project
from oxide_components.common.formats.paths import value_at

from .lost_objects import SHORTEST_SHORTENED, labelled_claim, unclaimed_volumes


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
    project = Project.of(props.run, props.cluster_name, LOOKUP_TIMEOUT)
    return list(_older_than(restored_at, project, api))


def _older_than(time: datetime, project: Project, api: KubernetesApi) -> Iterator[WaitingVolume]:
    for volume, pv in unclaimed_volumes(project, api, project.servers()):
        if volume.created > time:
            continue
        reference = value_at(pv, "spec.claimRef")
        if reference and not reference.get("uid"):
            claim = f"{reference.get('namespace')}/{reference.get('name')}"
            yield WaitingVolume(id=volume.id, claim=claim, is_reserved=True)
        # `oxide reconnect` learns a longer name only from the PVC, so that has to be created.
        elif pv is None and len(volume.labels["pvc-name"]) < SHORTEST_SHORTENED:
            yield WaitingVolume(id=volume.id, claim=labelled_claim(volume), is_reserved=False)
