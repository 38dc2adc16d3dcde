"""
Gives a cluster that was restored into a new stack the volumes of its predecessor.

Oxide knows a cluster's volumes by their labels. The restored PVs show the old labels, and those
find the volumes that are newer than the snapshot too.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from hcloud.servers import BoundServer
from hcloud.volumes import BoundVolume

from oxide_components.clients.hetzner.api import explained
from oxide_components.common.facts.naming import LABEL_CLUSTER
from oxide_components.common.process.progress import log_progress, stop_if_interrupted
from oxide_components.errors import OxideError, listed

from .comparison import Comparison
from .inventory import HetznerInventory
from .labels import OwnerLabels, labelled_pv


@dataclass(frozen=True, kw_only=True)
class Inheritance:
    """The volumes that have the labels of one other cluster."""

    owner: OwnerLabels
    restored: Sequence[BoundVolume]
    """Those whose original PV is in this cluster."""
    others: Sequence[BoundVolume]
    running: Sequence[BoundServer]
    """The servers that show that the other cluster may still need its volumes."""

    @property
    def volumes(self) -> list[BoundVolume]:
        """In this order, an interrupted run leaves a volume that leads the next one to the rest."""
        return [*self.others, *self.restored]


def inheritances(comparison: Comparison) -> list[Inheritance]:
    hetzner = comparison.hetzner
    volumes = [volume for volume in hetzner.volumes.values() if labelled_pv(volume)]
    restored = {volume.id: volume for volume in volumes if _has_original_pv(comparison, volume)}
    owners = {*filter(None, map(OwnerLabels.of, restored.values()))} - comparison.owners
    found = []
    for owner in sorted(owners):
        labelled = [volume for volume in volumes if OwnerLabels.of(volume) == owner]
        inheritance = Inheritance(
            owner=owner,
            restored=[volume for volume in labelled if volume.id in restored],
            others=[volume for volume in labelled if volume.id not in restored],
            running=_running_servers(hetzner, owner, labelled),
        )
        found.append(inheritance)
    return found


def relabel(comparison: Comparison, agreed: Inheritance) -> None:
    """Give the volumes this cluster's labels. Raise if the other cluster has started meanwhile."""
    hetzner = comparison.hetzner.current()
    volumes = [*filter(None, (hetzner.volumes.get(str(volume.id)) for volume in agreed.volumes))]
    if running := _running_servers(hetzner, agreed.owner, volumes):
        raise OxideError(
            f"the volumes of cluster {agreed.owner.cluster} were not relabelled, because "
            f"{listed([server.name for server in running])} has started and may use them"
        )
    (own,) = comparison.owners
    for volume_id in (str(volume.id) for volume in volumes):
        stop_if_interrupted(f"relabelling volume {volume_id}")
        # An update replaces all labels, so it must start from the current ones.
        volume = hetzner.reload(volume_id)
        if OwnerLabels.of(volume) == agreed.owner:
            log_progress(None, f"volume {volume_id}: relabelling it for cluster {own.cluster}")
            with explained(f"volume {volume_id}"):
                volume.update(labels={**volume.labels, **own.labels})


def _has_original_pv(comparison: Comparison, volume: BoundVolume) -> bool:
    """A PV with another name was written by hand. A released one matters only to a restore."""
    return any(
        pv.name == labelled_pv(volume) and (pv.phase != "Released" or comparison.is_after_restore)
        for pv in comparison.kubernetes.pvs_of(volume)
    )


def _running_servers(
    hetzner: HetznerInventory, owner: OwnerLabels, volumes: Sequence[BoundVolume]
) -> list[BoundServer]:
    """Return those of the other cluster, and any foreign one that has one of its volumes."""
    holders = {volume.server.id for volume in volumes if volume.server} - hetzner.own_servers.keys()

    def is_of_owner(server: BoundServer) -> bool:
        is_inside = any(str(link.network.id) == owner.network_id for link in server.private_net)
        return is_inside and server.labels.get(LABEL_CLUSTER) == owner.cluster

    running = (server for server in hetzner.servers.values() if server.status != "off")
    return [server for server in running if server.id in holders or is_of_owner(server)]
