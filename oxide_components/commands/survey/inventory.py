"""Lists volumes and load balancers in Kubernetes and at Hetzner, for `oxide diagnose`."""

from collections import defaultdict
from collections.abc import Mapping
from functools import cached_property
from typing import Any

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.kubernetes.api import ATTACHMENTS, KubernetesApi
from oxide_components.clients.kubernetes.objects import KubeNode, claims_of, qualified_name
from oxide_components.commands.state.deployment import of_type, resources_of, unwrapped
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.common.facts.hetzner_limits import SERVICE_LABEL
from oxide_components.common.formats.paths import value_at
from oxide_components.provider.addons.addon_guard import CSI_DRIVER
from oxide_components.provider.hetzner.project import Project

from .cluster import THOROUGH_TIMEOUT

Manifest = Mapping[str, Any]


class HetznerInventory:
    """The objects of the whole project, which the constructor fetches."""

    def __init__(self, cluster: RecordedCluster) -> None:
        client = hetzner_api.lookup_client(cluster.account, 3 * THOROUGH_TIMEOUT)
        project = Project(cluster.name, client)
        self.servers = {server.id: server for server in project.all("server")}
        self.volumes = {str(volume.id): volume for volume in project.all("volume")}
        self.balancers = project.all("load balancer", SERVICE_LABEL)


class KubernetesInventory:
    """The constructor fetches what is compared. What only advice needs is fetched on first use."""

    def __init__(self, api: KubernetesApi) -> None:
        self._api = api
        self.services = api.items("/api/v1/services")
        # PVCs come before PVs, so that a new volume has either a pending PVC or a PV.
        claims = api.items("/api/v1/persistentvolumeclaims")
        self.claims = {qualified_name(claim): claim for claim in claims}
        self.pvs = defaultdict[str, list[Manifest]](list)
        """The PVs of Hetzner's driver, by volume ID."""
        for pv in api.items("/api/v1/persistentvolumes"):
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
        return {node.name: node for node in self._api.list_nodes()}

    @cached_property
    def storage_classes(self) -> dict[str, Manifest]:
        """The StorageClasses of Hetzner's driver."""
        classes = self._api.items("/apis/storage.k8s.io/v1/storageclasses")
        own = (entry for entry in classes if entry["provisioner"] == CSI_DRIVER)
        return {qualified_name(entry): entry for entry in own}

    @cached_property
    def consumers(self) -> dict[str, list[str]]:
        """The names of the pods of each PVC, by its `namespace/name`."""
        names = defaultdict[str, list[str]](list)
        for pod in self._api.items("/api/v1/pods"):
            for namespace, claim in claims_of(pod):
                names[f"{namespace}/{claim}"].append(pod["metadata"]["name"])
        return names


def recorded_objects(cluster: RecordedCluster, kind: str) -> dict[str, Manifest]:
    """Return the program's objects of a core kind by UID. A refresh forgets the lost ones."""
    resources = of_type(resources_of(cluster.deployment), f"kubernetes:core/v1:{kind}")
    manifests = (unwrapped(resource.get("outputs") or {}) for resource in resources)
    return {value_at(manifest, "metadata.uid"): manifest for manifest in manifests}


def recorded_ids(cluster: RecordedCluster, type_token: str) -> set[str]:
    resources = of_type(resources_of(cluster.deployment), type_token)
    return {str(resource.get("id")) for resource in resources}
