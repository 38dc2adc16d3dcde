"""
The shape of a stack's Oxide resources and outputs: property names and types, without values.

`helpers/released_state.py` captures it for a release, and `released.py` locates the files.
"""

import json
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

_SECRET: Final = "4dabf18193072939515e22adb298388d"
"""How Pulumi marks secrets in an exported state."""

_KINDS: Final = {str: "string", bool: "boolean", int: "number", float: "number", type(None): "null"}


def cluster(gateway_api: Path) -> dict[str, Any]:
    """
    Arguments of a small cluster that has a resource of every type.

    Args:
        gateway_api: File with the Gateway API CRDs.
    """
    charts = "./lab/charts"
    return {
        "control_planes": 1,
        "workers": 1,
        "worker_pools": [{"name": "burst", "autoscale": {"max": 2}}],
        "admin_cidrs": ["127.0.0.0/8"],
        "deletion_protection": False,
        "api": {"load_balancer": "public", "allow_public": True},
        "cilium": {
            "chart": f"{charts}/cilium",
            "encryption": "ipsec",
            "gateway_api": True,
            "gateway_api_manifest": str(gateway_api),
        },
        "addons": {
            "cloud_controller": {"chart": f"{charts}/hcloud-cloud-controller-manager"},
            "csi": {"chart": f"{charts}/hcloud-csi", "encrypted_storage_class": True},
        },
        "backup": {"directory": "./snapshots"},
    }


def shape(value: Any) -> Any:
    """Replace values with their types. A list becomes one entry that merges all its entries."""
    if isinstance(value, Mapping):
        return {key: shape(entry) for key, entry in sorted(value.items())}
    if isinstance(value, list | tuple):
        return [merged(map(shape, value))] if value else []
    return _KINDS[type(value)]


def merged(shapes: Iterable[Any]) -> Any:
    """Merge several shapes into one. A property with several types gets their union."""
    union: Any = None
    for other in shapes:
        if union is None:
            union = other
        elif isinstance(union, dict) and isinstance(other, dict):
            keys = sorted({*union, *other})
            union = {
                key: merged(side[key] for side in (union, other) if key in side) for key in keys
            }
        elif isinstance(union, list) and isinstance(other, list):
            union = [merged([*union, *other])] if union or other else []
        elif isinstance(union, str) and isinstance(other, str):
            union = "|".join(sorted({*union.split("|"), *other.split("|")}))
        elif other != "null":
            # A value that may be missing.
            union = other if union == "null" else union
    return union


def incompatible_properties(released: Any, current: Any, prefix: str = "") -> list[str]:
    """List the properties that were removed or changed type. Additions are allowed."""
    if isinstance(released, dict) and isinstance(current, dict):
        removed = [f"{prefix}{key}" for key in released if key not in current]
        common_keys = [key for key in released if key in current]
        return removed + [
            path
            for key in common_keys
            for path in incompatible_properties(released[key], current[key], f"{prefix}{key}.")
        ]
    if isinstance(released, list) and isinstance(current, list):
        return (
            incompatible_properties(released[0], current[0], prefix) if released and current else []
        )
    if "null" in (released, current):
        return []
    if isinstance(released, str) and isinstance(current, str):
        common_types = {*released.split("|")} & {*current.split("|")}
        return [] if common_types else [f"{prefix}: {released}, and now {current}"]
    return [f"{prefix}: {type(released).__name__}, and now {type(current).__name__}"]


def unwrap_secrets(value: Any) -> Any:
    """A value of an exported state with its secrets in plain text."""
    if isinstance(value, dict):
        if _SECRET in value:
            return unwrap_secrets(json.loads(value["plaintext"]))
        return {key: unwrap_secrets(entry) for key, entry in value.items()}
    return [unwrap_secrets(entry) for entry in value] if isinstance(value, list) else value


def shape_of_state(state: str) -> dict[str, Any]:
    """The shape of a decrypted state export, by resource type, and of the stack's outputs."""
    resources = json.loads(state)["deployment"]["resources"]
    shapes_by_type: dict[str, Any] = {}
    for resource in resources:
        if resource["type"].startswith("oxide:index:") and resource["custom"]:
            shapes_by_type.setdefault(resource["type"], []).append(_resource_shape(resource))
        elif resource["type"] == "pulumi:pulumi:Stack":
            shapes_by_type["outputs"] = [_resource_shape(resource)]
    return {kind: merged(shapes) for kind, shapes in sorted(shapes_by_type.items())}


def _resource_shape(resource: Mapping[str, Any]) -> dict[str, Any]:
    sides = {side: resource.get(side) or {} for side in ("inputs", "outputs")}
    return {side: shape(unwrap_secrets(values)) for side, values in sides.items() if values} | {
        "secrets": {
            key: "string"
            for values in sides.values()
            for key, value in values.items()
            if isinstance(value, dict) and _SECRET in value
        }
    }
