"""Lists volumes and load balancers at Hetzner, in Kubernetes and in the state."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from functools import cached_property
from typing import Final, Self

from hcloud.servers import BoundServer
from hcloud.volumes import BoundVolume

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.hetzner.client import by_id
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.kinds import Event
from oxide_components.clients.kubernetes.kube_object import KubeObject
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.services import Service
from oxide_components.clients.kubernetes.volumes import (
    PersistentVolume,
    PersistentVolumeClaim,
    StorageClass,
    VolumeAttachment,
)
from oxide_components.clients.kubernetes.workloads import StatefulSet
from oxide_components.cluster.addons.addon_guard import CSI_DRIVER
from oxide_components.cluster.hetzner.cluster_network import ClusterNetwork
from oxide_components.cluster.hetzner.ownership import by_node
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.state.records import (
    ApiGateRecord,
    CleanupRecord,
    HelmReleaseRecord,
    LoadBalancerRecord,
    VolumeRecord,
)
from oxide_components.cluster.state.state import State
from oxide_components.common.formats.paths import list_at
from oxide_components.common.grouping import grouped
from oxide_components.errors import OxideError
from oxide_components.settings.schema.charts import CsiAddon

from .labels import is_of_driver, labelled_claim

_TIMEOUT: Final = 30.0
"""Seconds for all requests of one look at Hetzner."""

_LEASE_DURATION: Final = timedelta(seconds=40)

_ATTACHMENT: Final = "hcloud:index/volumeAttachment:VolumeAttachment"
"""Its ID is that of its volume."""


class HetznerInventory:
    """The objects of the whole project, which the constructor fetches."""

    def __init__(
        self, project: Project, account: Account, server_ids: Mapping[str, str] = frozendict()
    ) -> None:
        """`server_ids` are those in the state, by node name."""
        self.cluster = project.cluster
        self.account = account
        self._uid = project.uid
        self._server_ids = server_ids
        # Volumes come first, so that the server of each one is listed.
        self.volumes = {str(volume.id): volume for volume in project.all("volume")}
        self.servers = {server.id: server for server in project.all("server")}
        self.balancers = project.all("load balancer")
        self.nodes = by_node(self.servers.values(), {self.cluster: self._uid}, server_ids)
        """The cluster's servers by node name."""
        self.node_names = {server.id: name for name, server in self.nodes.items()}
        self.own_servers = {
            server.id: server
            for server in self.servers.values()
            if server.id in self.node_names or project.owns(server)
        }
        """Unlike `nodes`, it has both servers if two have the same node name."""
        self.other_servers = [
            server for server in self.servers.values() if server.id not in self.own_servers
        ]
        self._subnets: dict[str, list[str]] = {}

    @classmethod
    def of(
        cls, account: Account, cluster: str, uid: str | None, server_ids: Mapping[str, str]
    ) -> Self:
        """With the token of another project, every server and volume would seem to be deleted."""
        project = Project(cluster, hetzner_api.lookup_client(account, _TIMEOUT), uid)
        inventory = cls(project, account, server_ids)
        if {*map(str, inventory.servers)}.isdisjoint(server_ids.values()):
            raise OxideError("the token's Hetzner project has none of the cluster's servers")
        return inventory

    def current(self) -> Self:
        return self.of(self.account, self.cluster, self._uid, self._server_ids)

    def reload(self, volume_id: str) -> BoundVolume:
        """Fetch one volume again, and its server unless that is known to run."""
        client = hetzner_api.lookup_client(self.account, _TIMEOUT)
        with hetzner_api.explained(f"volume {volume_id}"):
            volume = self.volumes[volume_id] = client.volumes.get_by_id(int(volume_id))
            known = self.server_of(volume)
            may_have_started = known is None or known.status == "off"
            server_id = volume.server.id if volume.server and may_have_started else None
            if server := by_id(client.servers, server_id):
                self.servers[server.id] = server
        return volume

    def server_of(self, volume: BoundVolume) -> BoundServer | None:
        return self.servers.get(volume.server.id or 0) if volume.server else None

    def node_of(self, volume: BoundVolume) -> str | None:
        """Name the cluster's node to which the volume is attached."""
        return self.node_names.get(volume.server.id or 0) if volume.server else None

    def subnets_of(self, network_id: str) -> list[str]:
        if network_id not in self._subnets:
            client = hetzner_api.lookup_client(self.account, _TIMEOUT)
            with hetzner_api.explained(f"network {network_id}"):
                subnets = client.networks.get_by_id(int(network_id)).subnets
            self._subnets[network_id] = [subnet.ip_range for subnet in subnets or ()]
        return self._subnets[network_id]

    @cached_property
    def by_labelled_claim(self) -> Mapping[str, Sequence[BoundVolume]]:
        volumes = filter(is_of_driver, self.volumes.values())
        return grouped(volumes, labelled_claim)


class KubernetesInventory:
    """
    The constructor fetches what is compared. The rest is fetched on first use.

    A decision about one volume uses the methods, which `SecondLook` also has.
    """

    def __init__(self, api: KubernetesApi) -> None:
        self.api = api
        self.services = api.all(Service)
        # PVCs come before PVs, so that a new volume has either a pending PVC or a PV.
        self.claims = {claim.qualified_name: claim for claim in api.all(PersistentVolumeClaim)}
        self._all_pvs = {pv.name: pv for pv in api.all(PersistentVolume)}
        self.driver_pvs = [pv for pv in self._all_pvs.values() if pv.driver == CSI_DRIVER]
        """The PVs of Hetzner's driver."""
        self._pvs = grouped(self.driver_pvs, lambda pv: pv.volume_handle)
        self._attachments = grouped(api.all(VolumeAttachment), lambda entry: entry.volume_name)

    def claim(self, name: str) -> PersistentVolumeClaim | None:
        """Return the PVC `namespace/name`."""
        return self.claims.get(name)

    def pv(self, name: str) -> PersistentVolume | None:
        return self._all_pvs.get(name)

    def pvs_of(self, volume: BoundVolume) -> Sequence[PersistentVolume]:
        return self._pvs.get(str(volume.id), ())

    def attachments_of(self, pv: PersistentVolume) -> Sequence[VolumeAttachment]:
        return self._attachments.get(pv.name, ())

    def consumers(self, claim: str) -> Sequence[Pod]:
        """Return the pods of the PVC `namespace/name`."""
        return self._consumers.get(claim, ())

    def node(self, name: str) -> KubeNode | None:
        return self.nodes.get(name)

    def heartbeat(self, node: str) -> datetime | None:
        """Return when the node's kubelet last renewed its lease."""
        return self._heartbeats.get(node)

    def is_recent(self, heartbeat: datetime) -> bool:
        """A restored Node has the snapshot's status until its kubelet reports."""
        return self.api.now() - heartbeat <= _LEASE_DURATION

    def last_warning(self, subject: KubeObject, reason: str) -> str | None:
        """Return the message of an object's latest warning event with this reason."""
        return self._warnings.get((subject.uid, reason))

    @cached_property
    def by_claim(self) -> Mapping[str, Sequence[PersistentVolume]]:
        """The driver's PVs by their `claim_name`."""
        return grouped(self.driver_pvs, lambda pv: pv.claim_name)

    @cached_property
    def claims_by_pv(self) -> Mapping[str, Sequence[PersistentVolumeClaim]]:
        """The PVCs by the name of the PV that they have or ask for."""
        claims = (claim for claim in self.claims.values() if claim.volume_name)
        return grouped(claims, lambda claim: claim.volume_name)

    @cached_property
    def nodes(self) -> dict[str, KubeNode]:
        return {node.name: node for node in self.api.list_nodes()}

    @cached_property
    def all_classes(self) -> dict[str, StorageClass]:
        return {entry.name: entry for entry in self.api.all(StorageClass)}

    @cached_property
    def storage_classes(self) -> dict[str, StorageClass]:
        """The StorageClasses of Hetzner's driver."""
        classes = self.all_classes.values()
        return {entry.name: entry for entry in classes if entry.provisioner == CSI_DRIVER}

    @cached_property
    def stateful_sets(self) -> list[StatefulSet]:
        return self.api.all(StatefulSet)

    @cached_property
    def _heartbeats(self) -> dict[str, datetime]:
        return self.api.heartbeats()

    @cached_property
    def _consumers(self) -> Mapping[str, Sequence[Pod]]:
        pods = defaultdict[str, list[Pod]](list)
        for pod in self.api.all(Pod):
            for claim in pod.claims | pod.ephemeral_claims:
                pods[claim].append(pod)
        return pods

    @cached_property
    def _warnings(self) -> dict[tuple[str, str], str]:
        events = self.api.all(Event, fields="type=Warning")
        events.sort(key=lambda event: event.last_seen_at)
        return {(event.subject.uid, event.reason): event.message for event in events}


class StateInventory:
    """
    What the program has declared. A refresh forgets the objects that the cluster has lost.

    Without arguments it is empty, as for the provider and the program.
    """

    def __init__(
        self,
        state: State | None = None,
        cluster: str = "",
        machine_configs: Mapping[str, str] = frozendict(),
    ) -> None:
        """`machine_configs` are the desired ones, by node name."""
        self._state = state = state or State()
        self.machine_configs = machine_configs
        cleanup = state.first(CleanupRecord, cluster=cluster)
        self.network = cleanup.props(ClusterNetwork) if cleanup else None
        claims = self._objects("core/v1", PersistentVolumeClaim)
        self.claims = {claim.uid: claim for claim in claims}
        """By UID."""
        self.claim_names = {claim.qualified_name for claim in claims}
        self.services = {service.uid: service for service in self._objects("core/v1", Service)}
        """By UID."""
        self.stateful_sets = self._objects("apps/v1", StatefulSet)
        gates = state.of(ApiGateRecord, cluster=cluster)
        self.at_restore = {**gate.claims_at_restore for gate in gates}
        """Excerpts of the PVCs and StatefulSets that the state had at a restore, by UID."""
        pvs = self._objects("core/v1", PersistentVolume)
        self.pvs = {pv.volume_handle: pv for pv in pvs if pv.driver == CSI_DRIVER}
        """The static PVs of Hetzner's driver, by volume ID."""
        volumes = state.of(VolumeRecord)
        self.volume_ids = {volume.id for volume in volumes}
        self.attached_volume_ids = {volume.id for volume in volumes if volume.server_id}
        """The volumes that the program attaches, such as Talos' user volumes."""
        self.attached_volume_ids.update(attachment.id for attachment in state.of(_ATTACHMENT))
        self.balancer_ids = {balancer.id for balancer in state.of(LoadBalancerRecord)}

    @cached_property
    def class_names(self) -> set[str]:
        """The StorageClasses of Hetzner's driver, of which the snapshot can lack some."""
        classes = self._objects("storage.k8s.io/v1", StorageClass)
        names = {entry.name for entry in classes if entry.provisioner == CSI_DRIVER}
        for release in self._state.of(HelmReleaseRecord):
            if release.installed_name == CsiAddon.chart:
                values = list_at(release.installed_values, "storageClasses")
                names.update(entry["name"] for entry in values)
        return names

    def _objects[T: KubeObject](self, group: str, kind: type[T]) -> list[T]:
        resources = self._state.of(f"kubernetes:{group}:{kind.__name__}")
        return [kind(resource.manifest) for resource in resources]
