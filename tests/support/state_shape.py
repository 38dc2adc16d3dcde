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
    found: Any = None
    for one in shapes:
        if found is None:
            found = one
        elif isinstance(found, dict) and isinstance(one, dict):
            both = sorted({*found, *one})
            found = {key: merged(x[key] for x in (found, one) if key in x) for key in both}
        elif isinstance(found, list) and isinstance(one, list):
            found = [merged([*found, *one])] if found or one else []
        elif isinstance(found, str) and isinstance(one, str):
            found = "|".join(sorted({*found.split("|"), *one.split("|")}))
        elif one != "null":
            # A value that may be missing.
            found = one if found == "null" else found
    return found


def missing(then: Any, now: Any, place: str = "") -> list[str]:
    """List the properties that were removed or changed type. Additions are allowed."""
    if isinstance(then, dict) and isinstance(now, dict):
        gone = [f"{place}{key}" for key in then if key not in now]
        both = [key for key in then if key in now]
        return gone + [
            one for key in both for one in missing(then[key], now[key], f"{place}{key}.")
        ]
    if isinstance(then, list) and isinstance(now, list):
        return missing(then[0], now[0], place) if then and now else []
    if "null" in (then, now):
        return []
    if isinstance(then, str) and isinstance(now, str):
        same = {*then.split("|")} & {*now.split("|")}
        return [] if same else [f"{place}: {then}, and now {now}"]
    return [f"{place}: {type(then).__name__}, and now {type(now).__name__}"]


def opened(value: Any) -> Any:
    """A value of an exported state with its secrets in plain text."""
    if isinstance(value, dict):
        if _SECRET in value:
            return opened(json.loads(value["plaintext"]))
        return {key: opened(entry) for key, entry in value.items()}
    return [opened(entry) for entry in value] if isinstance(value, list) else value


def of_state(state: str) -> dict[str, Any]:
    """The shape of a decrypted state export, by resource type, and of the stack's outputs."""
    resources = json.loads(state)["deployment"]["resources"]
    found: dict[str, Any] = {}
    for one in resources:
        if one["type"].startswith("oxide:index:") and one["custom"]:
            found.setdefault(one["type"], []).append(_of_resource(one))
        elif one["type"] == "pulumi:pulumi:Stack":
            found["outputs"] = [_of_resource(one)]
    return {kind: merged(shapes) for kind, shapes in sorted(found.items())}


def _of_resource(resource: Mapping[str, Any]) -> dict[str, Any]:
    sides = {side: resource.get(side) or {} for side in ("inputs", "outputs")}
    return {side: shape(opened(values)) for side, values in sides.items() if values} | {
        "secrets": {
            key: "string"
            for values in sides.values()
            for key, value in values.items()
            if isinstance(value, dict) and _SECRET in value
        }
    }
