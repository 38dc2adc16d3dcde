"""The PVs that `oxide reconnect` writes."""

import json
from collections.abc import Mapping
from typing import Any, Final

from oxide_components.clients.kubernetes.scheduling import LOCATION
from oxide_components.cluster.addons.addon_guard import CSI_DRIVER
from oxide_components.cluster.storage.bindings import EXCHANGE, UnboundVolume

RETAIN: Final = {"persistentVolumeReclaimPolicy": "Retain"}

_SECRET_PARAMETER: Final = "csi.storage.k8s.io/node-publish-secret-"


def reservation(unbound: UnboundVolume, class_name: str) -> dict[str, Any]:
    """Return a patch that makes a PV wait for the PVC."""
    reference = {**_claim_reference(unbound), "uid": None, "resourceVersion": None}
    return {
        "metadata": {"annotations": _exchange(unbound, class_name)},
        "spec": {**_reserving_spec(unbound), "claimRef": reference},
    }


def new_pv(unbound: UnboundVolume, class_name: str) -> dict[str, Any]:
    storage_class = unbound.comparison.kubernetes.storage_classes[class_name]
    model = unbound.live_claim or unbound.model
    location = {"key": LOCATION, "operator": "In", "values": [unbound.volume.location.name]}
    annotations = {**_exchange(unbound, class_name), "pv.kubernetes.io/provisioned-by": CSI_DRIVER}
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": unbound.pv_name, "annotations": annotations},
        "spec": {
            **_reserving_spec(unbound),
            "claimRef": _claim_reference(unbound),
            "storageClassName": class_name,
            "volumeMode": (model and model.volume_mode) or "Filesystem",
            "mountOptions": [*storage_class.mount_options],
            "csi": _csi_source(unbound, storage_class.parameters),
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [location]}]}},
        },
    }


def _reserving_spec(unbound: UnboundVolume) -> dict[str, Any]:
    # An existing PVC is bound only to a PV with its size and modes.
    model = unbound.live_claim or unbound.model
    return {
        **RETAIN,
        "capacity": {"storage": f"{unbound.volume.size}Gi"},
        "accessModes": (model and model.access_modes) or ["ReadWriteOnce"],
    }


def _claim_reference(unbound: UnboundVolume) -> dict[str, str]:
    namespace, _, name = str(unbound.claim).partition("/")
    return {"namespace": namespace, "name": name}


def _exchange(unbound: UnboundVolume, class_name: str) -> dict[str, str]:
    """Return the annotation that saves a PVC which has another volume."""
    if unbound.other_pv and unbound.live_claim:
        return {EXCHANGE: json.dumps(unbound.live_claim.unbound_copy(class_name))}
    return {}


def _csi_source(unbound: UnboundVolume, parameters: Mapping[str, str]) -> dict[str, Any]:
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
