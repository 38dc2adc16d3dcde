"""
Finds the volumes and load balancers that a restore has left without their PVC or Service.

An update would create that PVC or Service again, with an empty volume or a new IP address.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from hcloud.load_balancers import BoundLoadBalancer
from hcloud.servers import BoundServer
from hcloud.volumes import BoundVolume

from oxide_components.clients.hetzner.api import explained
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.hetzner.verify_objects import is_test_balancer, is_test_volume
from oxide_components.common.facts.hetzner_limits import BALANCER_NAME, SERVICE_LABEL
from oxide_components.common.facts.naming import LABEL_CLUSTER, LABEL_NETWORK, LABEL_RECONNECTED
from oxide_components.common.formats.paths import value_at

GENERATED_SUFFIX: Final = "-[0-9a-f]{8}"
"""The pattern of what Pulumi appends to a resource's name to name its object."""

SHORTEST_SHORTENED: Final = 61
"""The driver labels a volume with the last 63 characters of a name, without leading dashes."""

_PVS: Final = "/api/v1/persistentvolumes"
_DRIVER_LABELS: Final = frozenset({"pv-name", "pvc-name", "pvc-namespace"})


def lost_objects(
    project: Project, api: KubernetesApi, servers: Collection[BoundServer], restore: int
) -> list[str]:
    """
    Name what the restore with this number has lost, until `oxide reconnect` has settled it.

    `servers` are those of the cluster.
    """
    if any(server.labels.get(LABEL_RECONNECTED) == str(restore) for server in servers):
        return []
    return [
        *_lost_volumes(project, api, servers),
        *_lost_balancers(project, api, _networks(servers), _nodes(servers)),
    ]


def record_settlement(servers: Iterable[BoundServer], restore: int) -> None:
    """End the stop for what only an update can reconnect, such as a Service's load balancer."""
    with explained(f"label {LABEL_RECONNECTED}"):
        for server in servers:
            server.update(labels={**server.labels, LABEL_RECONNECTED: str(restore)})


def is_of_driver(volume: BoundVolume) -> bool:
    return volume.labels.keys() >= _DRIVER_LABELS and not is_test_volume(volume)


def names_cluster(volume: BoundVolume) -> bool:
    """Only Oxide's driver adds the network's ID. A user's own can also add a label `cluster`."""
    return LABEL_CLUSTER in volume.labels and volume.labels.get(LABEL_NETWORK, "").isdigit()


def is_of_cluster(
    volume: BoundVolume, cluster: str, networks: Collection[str], nodes: Collection[int]
) -> bool:
    """Without labels that name a cluster, only an attachment to one of the `nodes` shows that."""
    if not names_cluster(volume):
        return _is_on(volume, nodes)
    return volume.labels[LABEL_CLUSTER] == cluster and volume.labels[LABEL_NETWORK] in networks


def labelled_claim(volume: BoundVolume) -> str:
    return f"{volume.labels['pvc-namespace']}/{volume.labels['pvc-name']}"


def without_service(
    balancers: Sequence[BoundLoadBalancer], services: Sequence[Mapping[str, Any]]
) -> Iterator[BoundLoadBalancer]:
    """Yield those of the cloud controller's load balancers that none of the `services` has."""
    uids = {service["metadata"]["uid"] for service in services}
    # Up to version 1.35, the controller keeps the old UID on a load balancer that it finds by name.
    served = {balancer.labels[SERVICE_LABEL] for balancer in balancers}
    names = {_wanted_name(entry) for entry in services if entry["metadata"]["uid"] not in served}
    for balancer in balancers:
        if balancer.labels[SERVICE_LABEL] not in uids and balancer.name not in names:
            yield balancer


def unclaimed_volumes(
    project: Project, api: KubernetesApi, servers: Collection[BoundServer]
) -> Iterator[tuple[BoundVolume, Mapping[str, Any] | None]]:
    """Yield the cluster's volumes whose PVC is not bound, each with its PV."""
    volumes = filter(is_of_driver, project.all("volume"))
    claims = api.items("/api/v1/persistentvolumeclaims")
    bound = {qualified_name(claim) for claim in claims if claim["spec"].get("volumeName")}
    pvs = {value_at(pv, "spec.csi.volumeHandle"): pv for pv in api.items(_PVS)}
    for volume in volumes:
        is_own = is_of_cluster(volume, project.cluster, _networks(servers), _nodes(servers))
        if is_own and labelled_claim(volume) not in bound:
            yield volume, pvs.get(str(volume.id))


def _lost_volumes(
    project: Project, api: KubernetesApi, servers: Collection[BoundServer]
) -> Iterator[str]:
    for volume, pv in unclaimed_volumes(project, api, servers):
        # A released volume is detached, unless it was bound again after the snapshot.
        is_reused = value_at(pv, "status.phase") == "Released" and _is_on(volume, _nodes(servers))
        if pv is None or is_reused:
            yield f"volume {volume.id} of PVC {labelled_claim(volume)}"


def _lost_balancers(
    project: Project, api: KubernetesApi, networks: Collection[str], nodes: Collection[int]
) -> Iterator[str]:
    balancers = project.all("load balancer", SERVICE_LABEL)
    for balancer in without_service(balancers, api.items("/api/v1/services")):
        is_inside = any(str(link.network.id) in networks for link in balancer.private_net)
        targets = {target.server.id for target in balancer.targets or () if target.server}
        is_test = any(is_test_balancer(balancer, project.cluster, id_) for id_ in networks)
        # Another cluster can share the network.
        if is_inside and targets.issubset(nodes) and not is_test:
            yield f"load balancer {balancer.id}"


def _networks(servers: Iterable[BoundServer]) -> set[str]:
    return {str(link.network.id) for server in servers for link in server.private_net}


def _nodes(servers: Iterable[BoundServer]) -> set[int]:
    return {server.id for server in servers}


def _is_on(volume: BoundVolume, nodes: Collection[int]) -> bool:
    return volume.server is not None and volume.server.id in nodes


def _wanted_name(service: Mapping[str, Any]) -> str | None:
    annotations: dict[str, str] = service["metadata"].get("annotations") or {}
    return annotations.get(BALANCER_NAME)
