"""Find and delete the objects of `oxide verify`, also those of a run that was killed."""

import time
from typing import Final

from hcloud import Client

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.hetzner.api import HetznerObject
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.kinds import Namespace
from oxide_components.clients.kubernetes.volumes import PersistentVolume
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.hetzner.verify_objects import NAME, is_test_balancer, is_test_volume
from oxide_components.cluster.state.records import CleanupRecord
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.common.process.progress import log_progress
from oxide_components.errors import OxideError

LABEL: Final = "oxide/verify"
NAMESPACE_PATH: Final = f"/api/v1/namespaces/{NAME}"
TIMEOUT: Final = 180.0


def network_id(cluster: RecordedCluster) -> str:
    """Return the ID of the cluster's network, or "" if another stack owns the cluster."""
    cleanup = cluster.own.first(CleanupRecord)
    return cleanup.network_id if cleanup else ""


def in_kubernetes(api: KubernetesApi) -> list[str]:
    """Name the namespace of a run, if it exists. A namespace without the label is a user's."""
    namespace = api.get(Namespace, NAME)
    return [f"namespace {NAME}"] if namespace and LABEL in namespace.labels else []


def at_hetzner(cluster: RecordedCluster, client: Client) -> list[str]:
    return [f"{kind} {leftover.name} (billed)" for kind, leftover in _billed(cluster, client)]


def remove(cluster: RecordedCluster, api: KubernetesApi) -> None:
    """
    Delete the namespace, and wait until Hetzner's controllers have deleted what belongs to it.

    It does not use `wait_until`, because it has to finish after Ctrl-C.
    """
    if in_kubernetes(api):
        api.call("DELETE", NAMESPACE_PATH)
    end = time.monotonic() + TIMEOUT
    while left := in_kubernetes(api) + _release_volumes(api):
        log_progress(None, f"deleting {' and '.join(left)}")
        if time.monotonic() > end:
            billed = at_hetzner(cluster, hetzner_api.lookup_client(cluster.account))
            raise OxideError(
                f"not deleted after {TIMEOUT:.0f} s: {', '.join(left + billed)}. Run `oxide "
                "diagnose` to check the add-ons that delete them, then `oxide verify` again"
            )
        time.sleep(1)
    # Kubernetes no longer knows these objects, for example after a restore of etcd.
    for kind, leftover in _billed(cluster, hetzner_api.cleanup_client(cluster.account, 60)):
        with (
            hetzner_api.explained(f"{kind} {leftover.name} is still billed"),
            hetzner_api.unless_gone(),
        ):
            if kind == "volume" and leftover.server:
                leftover.detach().wait_until_finished()
            leftover.delete()


def _release_volumes(api: KubernetesApi) -> list[str]:
    """Name the PersistentVolumes of the PVC, and override a StorageClass that retains them."""
    names = []
    for volume in api.all(PersistentVolume):
        if volume.claim_name == f"{NAME}/{NAME}":
            names.append(f"PersistentVolume {volume.name}")
            if volume.reclaim_policy != "Delete":
                api.patch(volume, {"spec": {"persistentVolumeReclaimPolicy": "Delete"}})
    return names


def _billed(cluster: RecordedCluster, client: Client) -> list[HetznerObject]:
    if not (network := network_id(cluster)):
        return []
    project = Project(cluster.name, client)
    balancers: list[HetznerObject] = [
        ("load balancer", balancer)
        for balancer in project.all("load balancer")
        if is_test_balancer(balancer, cluster.name, network)
    ]
    return balancers + [
        ("volume", volume) for volume in project.volumes(int(network)) if is_test_volume(volume)
    ]
