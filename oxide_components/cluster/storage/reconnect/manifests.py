"""The PVs and PVCs that `oxide reconnect` writes."""

import json
from typing import Any, Final

from oxide_components.clients.kubernetes.scheduling import LOCATION
from oxide_components.cluster.addons.addon_guard import CSI_DRIVER
from oxide_components.cluster.storage.inventory import Manifest
from oxide_components.cluster.storage.volumes import EXCHANGE, UnboundVolume
from oxide_components.common.formats.paths import value_at

RETAIN: Final = {"spec": {"persistentVolumeReclaimPolicy": "Retain"}}

_SECRET_PARAMETER: Final = "csi.storage.k8s.io/node-publish-secret-"
_BINDING_PREFIXES: Final = (
    "pv.kubernetes.io/",
    "volume.kubernetes.io/",
    "volume.beta.kubernetes.io/",
)
_KEPT_METADATA: Final = ("name", "namespace", "labels", "ownerReferences", "managedFields")


def reservation(unbound: UnboundVolume, class_name: str) -> dict[str, Any]:
    """Return a patch that makes a PV wait for the PVC. In an exchange, it also saves the PVC."""
    namespace, _, name = str(unbound.claim).partition("/")
    reference = {"namespace": namespace, "name": name, "uid": None, "resourceVersion": None}
    annotations = {}
    if unbound.other_pv and unbound.live_claim:
        annotations[EXCHANGE] = json.dumps(_claim_copy(unbound.live_claim, class_name))
    # An existing PVC is bound only to a PV with its size and modes.
    modes = value_at(unbound.live_claim, "spec") or unbound.spec
    spec = {
        **RETAIN["spec"],
        "claimRef": reference,
        "capacity": {"storage": f"{unbound.volume.size}Gi"},
        "accessModes": modes.get("accessModes", ["ReadWriteOnce"]),
    }
    return {"metadata": {"annotations": annotations}, "spec": spec}


def new_pv(unbound: UnboundVolume, class_name: str) -> Manifest:
    volume = unbound.volume
    storage_class = unbound.comparison.kubernetes.storage_classes[class_name]
    namespace, _, name = str(unbound.claim).partition("/")
    modes = value_at(unbound.live_claim, "spec") or unbound.spec
    location = {"key": LOCATION, "operator": "In", "values": [volume.location.name]}
    reserved = reservation(unbound, class_name)
    annotations = reserved["metadata"]["annotations"]
    annotations["pv.kubernetes.io/provisioned-by"] = CSI_DRIVER
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": unbound.pv_name, "annotations": annotations},
        "spec": {
            **reserved["spec"],
            "claimRef": {"namespace": namespace, "name": name},
            "storageClassName": class_name,
            "volumeMode": modes.get("volumeMode", "Filesystem"),
            "mountOptions": storage_class.get("mountOptions", []),
            "csi": _csi_source(unbound, storage_class.get("parameters") or {}),
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [location]}]}},
        },
    }


def new_claim(saved: Manifest) -> Manifest:
    header = {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
    return {**header, **claim_metadata(saved), "spec": saved["spec"]}


def claim_metadata(saved: Manifest) -> Manifest:
    return {"metadata": {key: value for key, value in saved["metadata"].items() if key != "uid"}}


def _claim_copy(claim: Manifest, class_name: str) -> Manifest:
    metadata = {key: value for key, value in claim["metadata"].items() if key in _KEPT_METADATA}
    annotations = claim["metadata"].get("annotations") or {}
    metadata["annotations"] = {
        key: value for key, value in annotations.items() if not key.startswith(_BINDING_PREFIXES)
    }
    metadata["uid"] = claim["metadata"]["uid"]
    spec = {key: value for key, value in claim["spec"].items() if key != "volumeName"}
    return {"metadata": metadata, "spec": {**spec, "storageClassName": class_name}}


def _csi_source(unbound: UnboundVolume, parameters: Manifest) -> Manifest:
    source: dict[str, Any] = {
        "driver": CSI_DRIVER,
        "volumeHandle": unbound.id,
        "fsType": parameters.get("csi.storage.k8s.io/fstype") or parameters.get("fsType", "ext4"),
    }
    if f"{_SECRET_PARAMETER}name" in parameters:
        source["nodePublishSecretRef"] = {
            key: _expanded(parameters.get(_SECRET_PARAMETER + key, ""), unbound)
            for key in ("namespace", "name")
        }
    return source


def _expanded(template: str, unbound: UnboundVolume) -> str:
    """A StorageClass can name a different Secret for each PVC."""
    namespace, _, name = str(unbound.claim).partition("/")
    text = template.replace("${pvc.namespace}", namespace).replace("${pvc.name}", name)
    return text.replace("${pv.name}", unbound.pv_name)
