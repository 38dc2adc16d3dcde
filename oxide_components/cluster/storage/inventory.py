"""Lists volumes and load balancers in Kubernetes, at Hetzner and in the state."""

from collections import defaultdict
from collections.abc import Mapping
from datetime import timedelta
from functools import cached_property
from typing import Any, Final

from hcloud.servers import BoundServer

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.hetzner.client import by_id
from oxide_components.clients.kubernetes.api import ATTACHMENTS, STORAGE_CLASSES, KubernetesApi
from oxide_components.clients.kubernetes.objects import (
    KubeNode,
    claims_of,
    ephemeral_claims_of,
    qualified_name,
)
from oxide_components.cluster.addons.addon_guard import CSI_DRIVER
from oxide_components.cluster.hetzner.ownership import by_node
from oxide_components.cluster.hetzner.project import Project
from oxide_components.commands.output.streams import allow
from oxide_components.commands.state.deployment import of_type, resources_of, unwrapped
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.commands.survey.cluster import THOROUGH_TIMEOUT
from oxide_components.common.facts.hetzner_limits import SERVICE_LABEL
from oxide_components.common.formats.paths import list_at, value_at
from oxide_components.settings.schema.charts import CsiAddon

Manifest = Mapping[str, Any]

PVS: Final = "/api/v1/persistentvolumes"

_VOLUME: Final = "hcloud:index/volume:Volume"
_ATTACHMENT: Final = "hcloud:index/volumeAttachment:VolumeAttachment"
"""Its ID is that of its volume."""

_LEASE_DURATION: Final = timedelta(seconds=40)


class HetznerInventory:
    """The objects of the whole project, which the constructor fetches."""

    def __init__(self, cluster: RecordedCluster) -> None:
        self._account = cluster.account
        client = hetzner_api.lookup_client(cluster.account, 3 * THOROUGH_TIMEOUT)
        project = Project(cluster.name, client)
        # Volumes come first, so that the server of each one is listed.
        self.volumes = {str(volume.id): volume for volume in project.all("volume")}
        self.servers = {server.id: server for server in project.all("server")}
        self.all_balancers = project.all("load balancer")
        self.balancers = [entry for entry in self.all_balancers if SERVICE_LABEL in entry.labels]
        """The load balancers of cloud controllers."""
        owner = {cluster.name: cluster.identity.get("uid")}
        self.nodes: dict[str, BoundServer] = by_node(
            self.servers.values(), owner, cluster.server_ids
        )
        """The cluster's servers by node name."""
        allow(self.nodes)

    def reload(self, volume_id: str) -> None:
        """Fetch one volume again, and its server unless that is known to run."""
        client = hetzner_api.lookup_client(self._account, 3 * THOROUGH_TIMEOUT)
        with hetzner_api.explained(f"volume {volume_id}"):
            volume = self.volumes[volume_id] = client.volumes.get_by_id(int(volume_id))
            server_id = volume.server.id if volume.server else None
            known = self.servers.get(server_id or 0)
            if (known is None or known.status == "off") and (
                server := by_id(client.servers, server_id)
            ):
                self.servers[server.id] = server


class KubernetesInventory:
    """The constructor fetches what is compared. The rest is fetched on first use."""

    def __init__(self, api: KubernetesApi) -> None:
        self._api = api
        self.services = api.items("/api/v1/services")
        # PVCs come before PVs, so that a new volume has either a pending PVC or a PV.
        claims = api.items("/api/v1/persistentvolumeclaims")
        self.claims = {qualified_name(claim): claim for claim in claims}
        self.pvs = defaultdict[str, list[Manifest]](list)
        """The PVs of Hetzner's driver, by volume ID."""
        self.reclaim_policies: dict[str, str] = {}
        """The policy of every PV, by its name."""
        for pv in api.items(PVS):
            self.reclaim_policies[qualified_name(pv)] = pv["spec"]["persistentVolumeReclaimPolicy"]
            if value_at(pv, "spec.csi.driver") == CSI_DRIVER:
                self.pvs[pv["spec"]["csi"]["volumeHandle"]].append(pv)
        self.attachments = defaultdict[str, list[Manifest]](list)
        """The VolumeAttachments by the name of their PV."""
        for attachment in api.items(ATTACHMENTS):
            pv_name = value_at(attachment, "spec.source.persistentVolumeName")
            self.attachments[pv_name].append(attachment)

    @cached_property
    def volume_ids(self) -> dict[str, str]:
        """The volume ID of each PV, by its name."""
        return {qualified_name(pv): id_ for id_, pvs in self.pvs.items() for pv in pvs}

    @cached_property
    def nodes(self) -> dict[str, KubeNode]:
        nodes = {node.name: node for node in self._api.list_nodes()}
        allow(nodes)
        return nodes

    @cached_property
    def has_current_lease(self) -> dict[str, bool]:
        """By node name. A restored Node has the snapshot's status until its kubelet reports."""
        heartbeats = self._api.heartbeats().items()
        return {name: self._api.now() - time <= _LEASE_DURATION for name, time in heartbeats}

    @cached_property
    def storage_classes(self) -> dict[str, Manifest]:
        """The StorageClasses of Hetzner's driver."""
        classes = self._api.items(STORAGE_CLASSES)
        own = (entry for entry in classes if entry["provisioner"] == CSI_DRIVER)
        return {qualified_name(entry): entry for entry in own}

    @cached_property
    def stateful_sets(self) -> list[dict[str, Any]]:
        return self._api.items("/apis/apps/v1/statefulsets")

    @cached_property
    def consumers(self) -> dict[str, list[Manifest]]:
        """The pods of each PVC, by its `namespace/name`."""
        pods = defaultdict[str, list[Manifest]](list)
        for pod in self._api.items("/api/v1/pods"):
            for claim in claims_of(pod) | ephemeral_claims_of(pod):
                pods["/".join(claim)].append(pod)
        return pods

    def last_warning(self, subject: Manifest, reason: str) -> str | None:
        """Return the message of an object's latest warning event with this reason."""
        key = subject["metadata"]["uid"], reason
        return self._warnings.get(key)

    @cached_property
    def _warnings(self) -> dict[tuple[str, str], str]:
        events = self._api.items("/api/v1/events?fieldSelector=type%3DWarning")
        events.sort(key=lambda event: event.get("lastTimestamp") or "")
        return {
            (event["involvedObject"].get("uid"), event.get("reason", "")): event.get("message", "")
            for event in events
        }


class StateInventory:
    """What the program has declared. A refresh forgets the objects that the cluster has lost."""

    def __init__(self, cluster: RecordedCluster) -> None:
        self._resources = resources_of(cluster.deployment)
        self.claims = self._by_uid("kubernetes:core/v1:PersistentVolumeClaim")
        self.services = self._by_uid("kubernetes:core/v1:Service")
        self.stateful_sets = self._outputs("kubernetes:apps/v1:StatefulSet")
        self.claims_at_restore: dict[str, Manifest] = {
            uid: excerpt
            for gate in cluster.results("ApiGate")
            for uid, excerpt in (gate.get("claims_at_restore") or {}).items()
        }
        """Excerpts of the PVCs and StatefulSets that the state had at a restore, by UID."""
        self.pvs: dict[str, Manifest] = {
            pv["spec"]["csi"]["volumeHandle"]: pv
            for pv in self._outputs("kubernetes:core/v1:PersistentVolume")
            if value_at(pv, "spec.csi.driver") == CSI_DRIVER
        }
        """The static PVs of Hetzner's driver, by volume ID."""
        releases = self._outputs("kubernetes:helm.sh/v3:Release")
        self.class_names = {
            *(
                qualified_name(entry)
                for entry in self._outputs("kubernetes:storage.k8s.io/v1:StorageClass")
                if entry.get("provisioner") == CSI_DRIVER
            ),
            *(
                entry["name"]
                for release in releases
                if release.get("name") == CsiAddon.chart
                for entry in list_at(release, "values.storageClasses")
            ),
        }
        """The StorageClasses of Hetzner's driver, of which the snapshot can lack some."""
        self.volume_ids = self._ids(_VOLUME)
        self.balancer_ids = self._ids(hetzner_api.LOAD_BALANCER)
        self.attached_volume_ids = {
            str(resource.get("id"))
            for resource in of_type(self._resources, _VOLUME, _ATTACHMENT)
            if resource["type"] == _ATTACHMENT or value_at(resource, "inputs.serverId")
        }
        """The volumes that the program attaches, such as Talos' user volumes."""

    def _outputs(self, type_token: str) -> list[Manifest]:
        resources = of_type(self._resources, type_token)
        return [unwrapped(resource.get("outputs") or {}) for resource in resources]

    def _by_uid(self, type_token: str) -> dict[str, Manifest]:
        return {value_at(entry, "metadata.uid"): entry for entry in self._outputs(type_token)}

    def _ids(self, type_token: str) -> set[str]:
        return {str(resource.get("id")) for resource in of_type(self._resources, type_token)}
