"""Splits a patch into smaller patches, because Talos reports only the first mistake in each."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from oxide_components.common.formats import go_yaml

from .newer_documents import is_deletion

_HEADER: Final = ("apiVersion", "kind", "name")


def parts_of(patch: str) -> list[str]:
    """
    Return the documents of a patch. For a single document, return each deletion and the remainder.

    The result is empty if the patch cannot be split.
    """
    parts: list[Any] = []
    with suppress(go_yaml.YAMLError):
        parts = [document for document in go_yaml.load_all(patch) if document is not None]
    if len(parts) == 1 and isinstance(document := parts[0], Mapping):
        header = {key: document[key] for key in _HEADER if key in document}
        deletions, rest = _split({key: document[key] for key in document if key not in header})
        parts = [{**header, **part} for part in (*deletions, rest) if part]
    return [go_yaml.dump(part) for part in parts] if len(parts) > 1 else []


def _split(value: Any) -> tuple[list[Any], Any]:
    """Return a copy of `value` for each deletion in it, and a copy without the deletions."""
    if is_deletion(value):
        return [value], None
    if isinstance(value, list):
        entries = [entry for entry in value if not is_deletion(entry)]
        return [[entry] for entry in value if is_deletion(entry)], entries
    if not isinstance(value, Mapping):
        return [], value
    deletions = []
    rest = {}
    for key, entry in value.items():
        inner, remainder = _split(entry)
        deletions += [{key: deletion} for deletion in inner]
        if remainder or not inner:
            rest[key] = remainder
    return deletions, rest
