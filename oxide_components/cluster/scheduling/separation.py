"""Finds the pods that the drain before a restart would move away from their data."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.drain import running_pods_in
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.scheduling import Place, avoids_replicas
from oxide_components.clients.kubernetes.volumes import PersistentVolume
from oxide_components.cluster.storage.local_data import LocalDisk


@dataclass(frozen=True, kw_only=True)
class Separation:
    """A pod that writes to its node's disk, and whose replacement can start on another node."""

    pod: Pod
    hostname: str
    volumes: Sequence[str]
    has_replicas_elsewhere: bool
    taints: Sequence[str]
    """The keys of its node's taints that its replacement would not tolerate."""
    needs_uncordon: bool


def separation_of(
    api: KubernetesApi,
    pod: Pod,
    disk: LocalDisk,
    volumes: Mapping[str, PersistentVolume],
    targets: Collection[Place],
) -> Separation | None:
    """Return None if the pod has no data on the disk, or can start on none of the `targets`."""
    if pod.names_its_node or not (targets and (written := [*disk.written_volumes(pod, volumes)])):
        return None
    pods = running_pods_in(api, pod.namespace)
    taken = {other.node_name for other in pods if other.controller_uid == pod.controller_uid}
    taken.discard(pod.node_name)
    if avoids_replicas(pod) and all(target.name in taken for target in targets):
        return None
    return Separation(
        pod=pod,
        hostname=disk.place.name,
        volumes=written,
        has_replicas_elsewhere=bool(taken),
        taints=disk.place.lasting_taints_for(pod),
        needs_uncordon=bool(disk.node and disk.node.is_cordoned),
    )
