"""Raw stack values as the engine passes them: strings unchanged, everything else as JSON."""

import json
from collections.abc import Mapping
from typing import Any


def raw(settings: Mapping[str, Any]) -> dict[str, str]:
    """
    Settings as Pulumi stores them.

    A key may be a path, `cilium.version`, or `cilium__version` where it has to be a name in Python.
    """
    nested: dict[str, Any] = {}
    for key, value in settings.items():
        *groups, name = key.replace("__", ".").split(".")
        mapping = nested
        for group in groups:
            mapping = mapping.setdefault(group, {})
        mapping[name] = _as_pulumi_reads(value) if groups else value
    return {
        key: value if isinstance(value, str) else json.dumps(value, separators=(",", ":"))
        for key, value in nested.items()
    }


def _as_pulumi_reads(value: Any) -> Any:
    """Convert numbers, true and false, as `pulumi config set --path` does."""
    if value in ("true", "false"):
        return value == "true"
    return int(value) if isinstance(value, str) and value.isdecimal() else value


def pool(**keys: Any) -> dict[str, Any]:
    """One valid entry of workerPools, changed by `keys`; None removes a key."""
    entry = {"name": "extra", "count": 1, **keys}
    return {key: value for key, value in entry.items() if value is not None}
