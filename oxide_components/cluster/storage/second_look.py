"""Fetches the Kubernetes objects of one volume again, just before an action on it."""

from collections.abc import Sequence
from datetime import datetime
from typing import Any

from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.kinds import Lease
from oxide_components.clients.kubernetes.kube_object import KubeObject
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.volumes import (
    PersistentVolume,
    PersistentVolumeClaim,
    VolumeAttachment,
)

from .inventory import KubernetesInventory
from .labels import labelled_pv


class SecondLook:
    """
    Answers as `KubernetesInventory` does, but fetches each object by its name, on first use.

    Kubernetes cannot select the PVs of a volume or the pods of a PVC, so the names come from the
    last listing. A newer PV is found only if it has the name in the volume's label.
    """

    def __init__(self, listing: KubernetesInventory, node: str | None) -> None:
        """`node` is the one to which the volume is attached."""
        self._listing = listing
        self._api = listing.api
        self._node = node
        self._fetched: dict[tuple[type[KubeObject], str], Any] = {}
        self._consumers: dict[str, list[Pod]] = {}

    def claim(self, name: str) -> PersistentVolumeClaim | None:
        return self._get(PersistentVolumeClaim, name)

    def pv(self, name: str) -> PersistentVolume | None:
        return self._get(PersistentVolume, name)

    def pvs_of(self, volume: BoundVolume) -> Sequence[PersistentVolume]:
        names = [*(pv.name for pv in self._listing.pvs_of(volume)), labelled_pv(volume)]
        pvs = map(self.pv, dict.fromkeys(names))
        return [pv for pv in pvs if pv is not None and pv.volume_handle == str(volume.id)]

    def attachments_of(self, pv: PersistentVolume) -> Sequence[VolumeAttachment]:
        listed = self._listing.attachments_of(pv)
        attachments = (self._get(VolumeAttachment, entry.name) for entry in listed)
        return [attachment for attachment in attachments if attachment is not None]

    def consumers(self, claim: str) -> Sequence[Pod]:
        if claim not in self._consumers:
            pods = {pod.qualified_name: pod for pod in self._possible_consumers(claim)}.values()
            self._consumers[claim] = [
                pod for pod in pods if claim in pod.claims | pod.ephemeral_claims
            ]
        return self._consumers[claim]

    def node(self, name: str) -> KubeNode | None:
        return self._get(KubeNode, name)

    def heartbeat(self, node: str) -> datetime | None:
        lease = self._get(Lease, f"kube-node-lease/{node}")
        return datetime.fromisoformat(lease.renew_time) if lease and lease.renew_time else None

    def _possible_consumers(self, claim: str) -> list[Pod]:
        namespace = claim.partition("/")[0]
        listed = self._listing.consumers(claim)
        pods = [*filter(None, (self._get(Pod, pod.qualified_name) for pod in listed))]
        if len(pods) < len(listed):
            # The successor of a deleted pod can have any name and node.
            return self._api.all(Pod, namespace)
        if self._node:
            # A new pod can mount the volume only on its node. One without a node may get there.
            pods += self._api.all(Pod, namespace, fields="spec.nodeName=")
            pods += self._api.all(Pod, fields=f"spec.nodeName={self._node}")
        return pods

    def _get[T: KubeObject](self, kind: type[T], qualified_name: str) -> T | None:
        namespace, _, name = qualified_name.rpartition("/")
        key = kind, qualified_name
        if name and key not in self._fetched:
            self._fetched[key] = self._api.get(kind, name, namespace)
        return self._fetched.get(key)
