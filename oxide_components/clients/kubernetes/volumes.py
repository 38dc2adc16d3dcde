"""The PersistentVolume, PersistentVolumeClaim, VolumeAttachment and StorageClass."""

from typing import Any, Final

from .fields import flag, json_list, part, text, text_map, texts
from .kube_object import KubeObject, Reference

_STORAGE_API: Final = "/apis/storage.k8s.io/v1"

_BINDING_PREFIXES: Final = (
    "pv.kubernetes.io/",
    "volume.kubernetes.io/",
    "volume.beta.kubernetes.io/",
)
_KEPT_METADATA: Final = ("name", "namespace", "uid", "labels", "ownerReferences", "managedFields")


class PersistentVolume(KubeObject):
    plural = "persistentvolumes"

    phase = text("status.phase", "Pending")
    claim = part("spec.claimRef", Reference)
    """Its PVC. The UID is empty if the volume is only reserved for a PVC of that name."""
    claim_uid = text("spec.claimRef.uid")
    reclaim_policy = text("spec.persistentVolumeReclaimPolicy")
    storage_class = text("spec.storageClassName")
    capacity = text("spec.capacity.storage", "0")
    access_modes = texts("spec.accessModes")
    volume_mode = text("spec.volumeMode")
    driver = text("spec.csi.driver")
    """The name of its CSI driver. Empty for other kinds of volumes."""
    volume_handle = text("spec.csi.volumeHandle")
    publish_secret = part("spec.csi.nodePublishSecretRef", Reference)
    node_terms = json_list("spec.nodeAffinity.required.nodeSelectorTerms")
    """The terms of its node affinity. Empty if any node can use it."""
    _local_path = text("spec.local.path")
    _host_path = text("spec.hostPath.path")

    @property
    def claim_name(self) -> str:
        """The `namespace/name` of the PVC that it is bound to or reserved for, or ""."""
        return self.claim.qualified_name if self.claim else ""

    @property
    def is_retained(self) -> bool:
        return self.reclaim_policy == "Retain"

    @property
    def directory(self) -> str:
        """The path of a `local` or `hostPath` volume. Empty for others."""
        return self._local_path or self._host_path


class PersistentVolumeClaim(KubeObject):
    plural = "persistentvolumeclaims"

    volume_name = text("spec.volumeName")
    storage_class = text("spec.storageClassName")
    request = text("spec.resources.requests.storage", "0")
    access_modes = texts("spec.accessModes")
    volume_mode = text("spec.volumeMode")
    _data_source = flag("spec.dataSource")
    _data_source_ref = flag("spec.dataSourceRef")

    @property
    def names_its_data(self) -> bool:
        """Whether it asks for a certain PV or for a copy, instead of an empty volume."""
        return bool(self.volume_name) or self._data_source or self._data_source_ref

    def unbound_copy(self, storage_class: str) -> dict[str, Any]:
        """Return what is needed to create it again for another PV, and its present UID."""
        kept = self.raw["metadata"].items()
        metadata = {key: value for key, value in kept if key in _KEPT_METADATA}
        metadata["annotations"] = {
            key: value
            for key, value in self.annotations.items()
            if not key.startswith(_BINDING_PREFIXES)
        }
        spec = {key: value for key, value in self.raw["spec"].items() if key != "volumeName"}
        return {"metadata": metadata, "spec": {**spec, "storageClassName": storage_class}}

    def metadata_patch(self) -> dict[str, Any]:
        """Return the patch that gives its successor the same metadata."""
        metadata = self.raw["metadata"].items()
        return {"metadata": {key: value for key, value in metadata if key != "uid"}}

    def manifest(self) -> dict[str, Any]:
        header = {"apiVersion": "v1", "kind": self.kind}
        return {**header, **self.metadata_patch(), "spec": self.raw["spec"]}


class VolumeAttachment(KubeObject):
    api_root = _STORAGE_API
    plural = "volumeattachments"

    node_name = text("spec.nodeName")
    volume_name = text("spec.source.persistentVolumeName")
    is_attached = flag("status.attached")


class StorageClass(KubeObject):
    api_root = _STORAGE_API
    plural = "storageclasses"

    provisioner = text("provisioner")
    reclaim_policy = text("reclaimPolicy")
    parameters = text_map("parameters")
    mount_options = texts("mountOptions")

    @property
    def is_default(self) -> bool:
        return self.annotations.get("storageclass.kubernetes.io/is-default-class") == "true"
