"""Undoes the changes that Pulumi's protocol makes to a value."""

from typing import Any, Final

SECRET_SIGNATURE: Final = {"4dabf18193072939515e22adb298388d": "1b47061264138c4ac30d75fd1eb44270"}
"""Marks a secret value in Pulumi's protocol and in an exported state."""


def with_integers(value: Any) -> Any:
    """Convert whole numbers back to integers. The protocol has only floats."""
    if isinstance(value, dict):
        return {key: with_integers(entry) for key, entry in value.items()}
    if isinstance(value, list):
        return [with_integers(entry) for entry in value]
    return int(value) if isinstance(value, float) and value.is_integer() else value


def with_sorted_keys(value: Any) -> Any:
    """Sort all mappings. Their order differs in each run, and so would the text of a patch."""
    if isinstance(value, dict):
        return {key: with_sorted_keys(value[key]) for key in sorted(value, key=str)}
    if isinstance(value, list):
        return [with_sorted_keys(entry) for entry in value]
    return value
