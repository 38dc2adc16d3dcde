"""The lists in Oxide's Helm values for the add-ons. A user's list replaces them."""

from collections.abc import Mapping
from typing import Any, Final

from oxide_components.common.facts.kubernetes_labels import CONTROL_PLANE
from oxide_components.common.facts.naming import ENCRYPTION_SECRET

from .schema.charts import ENCRYPTED_VOLUMES, VOLUMES, CsiAddon

TOLERATE_CONTROL_PLANES: Final = {
    "key": CONTROL_PLANE,
    "operator": "Exists",
    "effect": "NoSchedule",
}
TOLERATE_NOT_READY: Final = {
    "key": "node.kubernetes.io/not-ready",
    "operator": "Exists",
    "effect": "NoSchedule",
}
TOLERATE_ALL: Final = {"operator": "Exists"}

ENCRYPTION_PARAMETERS: Final = {
    "csi.storage.k8s.io/node-publish-secret-name": ENCRYPTION_SECRET,
    "csi.storage.k8s.io/node-publish-secret-namespace": "kube-system",
}
"""The driver decrypts a volume in its node-publish step."""


def storage_classes(driver: CsiAddon) -> list[dict[str, Any]]:
    classes = [_storage_class(VOLUMES, driver)]
    if driver.encrypted_storage_class:
        parameters = dict(ENCRYPTION_PARAMETERS)
        classes.append({**_storage_class(ENCRYPTED_VOLUMES, driver), "extraParameters": parameters})
    return classes


def is_encrypted(storage_class: Mapping[str, Any]) -> bool:
    """Return whether a storage class encrypts its volumes. A user's own Secret encrypts too."""
    parameters = storage_class.get("extraParameters")
    return isinstance(parameters, Mapping) and all(map(parameters.get, ENCRYPTION_PARAMETERS))


def _storage_class(name: str, driver: CsiAddon) -> dict[str, Any]:
    is_default = name == driver.default_storage_class
    return {"name": name, "defaultStorageClass": is_default, "reclaimPolicy": "Delete"}


def mappings_in(value: object) -> list[dict[str, Any]]:
    """Return the mappings in a user's list, which may be malformed."""
    entries = value if isinstance(value, list | tuple) else ()
    return [dict(entry) for entry in entries if isinstance(entry, Mapping)]
