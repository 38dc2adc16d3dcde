"""Looks up values by dotted path in nested mappings, such as Helm values and machine configs."""

from collections.abc import Mapping
from typing import Any


def value_at(values: Any, path: str) -> Any:
    """Return the value at a dotted path, or None if there is none."""
    at, value = find(values, path) or ("", None)
    return value if at == path else None


def find(values: Mapping[str, Any], path: str) -> tuple[str, Any] | None:
    """
    Return the path and value at a dotted path, or None if a key is missing.

    If a parent is not a mapping, return the parent's path and value. An explicit null counts as a
    value: Helm replaces Oxide's value with the chart's default.
    """
    value: Any = values
    at: list[str] = []
    for part in path.split("."):
        if not isinstance(value, Mapping):
            break
        if part not in value:
            return None
        value = value[part]
        at.append(part)
    return ".".join(at), value


def as_text(value: object) -> str:
    """Return a value as a lowercase string, so that `True` and `"true"` compare equal."""
    return str(value).lower()
