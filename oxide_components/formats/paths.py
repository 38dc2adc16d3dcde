"""What stands in mappings that others read: Helm values, and machine configs of Talos."""

from collections.abc import Mapping
from typing import Any


def value_at(values: Any, path: str) -> Any:
    """The value at a path; None where there is none."""
    at, value = find(values, path) or ("", None)
    return value if at == path else None


def find(values: Mapping[str, Any], path: str) -> tuple[str, Any] | None:
    """The value at a path, or what stands in place of a mapping above it, with its own path; None where the user says nothing.

    Null says something: to Helm it is the chart's default, in place of whatever Oxide sets.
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
    """Text under which a reader takes two values for one: true and "true"."""
    return str(value).lower()
