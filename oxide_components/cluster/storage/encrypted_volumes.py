"""Find the volumes that would be lost with the passphrase of the encrypted StorageClass."""

from collections.abc import Sequence
from contextlib import suppress

from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.volumes import PersistentVolume
from oxide_components.cluster.addons.addon_guard import uses_passphrase
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.state.stack_objects import read_stack_state
from oxide_components.errors import OxideError

from .kept_volumes import passphrase_refusal


def passphrase_loss(project: Project, kubeconfig: str, urn: str | None) -> str | None:
    """Report before an update what the deletion of `Passphrase` would refuse at its end."""
    links = (link for server in project.servers() for link in server.private_net or ())
    network_ids = {link.network.id for link in links}
    volumes = [*project.volumes(network_id) for network_id in network_ids]
    kept = dependent_volumes(volumes, kubeconfig)
    return passphrase_refusal(kept, project.cluster, read_stack_state(urn)) if kept else None


def dependent_volumes(volumes: Sequence[BoundVolume], kubeconfig: str) -> list[BoundVolume]:
    """Omit the volumes whose PersistentVolumes do not use the passphrase."""
    independent = _independent_volumes(kubeconfig) if volumes else set()
    return [volume for volume in volumes if str(volume.id) not in independent]


def _independent_volumes(kubeconfig: str) -> set[str]:
    with suppress(OxideError):
        volumes = KubernetesApi(kubeconfig).all(PersistentVolume)
        return {volume.volume_handle for volume in volumes if not uses_passphrase(volume)}
    return set()
