"""The lists in Oxide's Helm values for the add-ons. A user's list replaces them."""

from collections.abc import Collection, Mapping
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

ALL_CLASSES: Final = "*"
"""Stands for every storage class in a list of their names."""

ENCRYPTION_PARAMETERS: Final = {
    "csi.storage.k8s.io/node-publish-secret-name": ENCRYPTION_SECRET,
    "csi.storage.k8s.io/node-publish-secret-namespace": "kube-system",
}
"""The driver decrypts a volume in its node-publish step."""


def storage_classes(
    driver: CsiAddon, encrypted_parameters: Mapping[str, str] | None = None
) -> list[dict[str, Any]]:
    """`driver` must have its defaults, which `safe_defaults` fills in."""
    classes = [_storage_class(VOLUMES, driver)]
    if driver.encrypted_storage_class:
        parameters = dict(encrypted_parameters or ENCRYPTION_PARAMETERS)
        classes.append({**_storage_class(ENCRYPTED_VOLUMES, driver), "extraParameters": parameters})
    return classes


def is_encrypted(storage_class: Mapping[str, Any]) -> bool:
    """Return whether a storage class encrypts its volumes. A user's own Secret encrypts too."""
    parameters = storage_class.get("extraParameters")
    return isinstance(parameters, Mapping) and all(map(parameters.get, ENCRYPTION_PARAMETERS))


def uses_own_passphrase(storage_class: Mapping[str, Any]) -> bool:
    """Return whether a storage class names the Secret with Oxide's passphrase."""
    parameters = storage_class.get("extraParameters")
    return isinstance(parameters, Mapping) and ENCRYPTION_PARAMETERS.items() <= parameters.items()


def _storage_class(name: str, driver: CsiAddon) -> dict[str, Any]:
    is_default = name == driver.default_storage_class
    return {"name": name, "defaultStorageClass": is_default}


def with_reclaim_policies(
    values: Mapping[str, Any], driver: CsiAddon, deleting: Collection[str]
) -> Mapping[str, Any]:
    """
    Give each storage class in the driver's merged Helm values a policy, unless it has one.

    `deleting` names the classes that the cluster already has with the policy `Delete`.
    """
    classes = values.get("storageClasses")
    if not isinstance(classes, list | tuple):
        return values

    def with_policy(entry: Any) -> Any:
        if not isinstance(entry, Mapping) or entry.get("reclaimPolicy"):
            return entry
        deletes = entry.get("name") in deleting or ALL_CLASSES in deleting
        default = "Delete" if deletes else "Retain"
        return {**entry, "reclaimPolicy": driver.reclaim_policy or default}

    return {**values, "storageClasses": list(map(with_policy, classes))}


def mappings_in(value: object) -> list[dict[str, Any]]:
    """Return the mappings in a user's list, which may be malformed."""
    entries = value if isinstance(value, list | tuple) else ()
    return [dict(entry) for entry in entries if isinstance(entry, Mapping)]
