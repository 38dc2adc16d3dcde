"""Looks up values by dotted path in nested mappings, such as Helm values and machine configs."""

from collections.abc import Mapping
from typing import Any


def value_at(values: Any, path: str) -> Any:
    """Return the value at a dotted path, or None if there is none."""
    at, value = find(values, path) or ("", None)
    return value if at == path else None


def find(values: Mapping[str, Any], path: str) -> tuple[str, Any] | None:
    """
    Look up a dotted path in nested mappings, and return (path, value), or None if a key is missing.

    If the lookup reaches a value that is not a mapping before the path ends, return that value and
    the shorter path to it. Unlike `value_at`, this function distinguishes an explicit null from a
    missing key. The difference matters in a user's Helm values, where null replaces Oxide's value
    with the chart's default.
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


def list_at(values: Any, path: str) -> list[Any]:
    """Return the list at a path, or an empty list if the value is missing or of another type."""
    value = value_at(values, path)
    return value if isinstance(value, list) else []
