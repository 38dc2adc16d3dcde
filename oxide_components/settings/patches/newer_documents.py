"""
Handles machine config documents that are too new for Pulumi's Talos provider.

The provider cannot read document kinds and keys that are newer than the Talos library it is built
with. Oxide takes such documents out of the patches, and merges them into the config that the
provider generates.

Oxide does not use talosctl for this merge, because talosctl's output differs between versions. Any
change in the text of an autoscaled pool's config replaces the pool's nodes, so a different talosctl
version could replace them.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final

from oxide_components.common.facts.document_kinds import (
    CONFLICTING_KINDS,
    NEWER_KEYS,
    NEWER_KINDS,
    NEWER_TALOS,
    PROVIDER_KINDS,
    REPLACED_FIELDS,
)
from oxide_components.common.facts.versions import Version, parse_talos
from oxide_components.common.formats import go_yaml

_MARKER: Final = re.compile(r"^(?=---(?:\s|$))", re.MULTILINE)
_PATCH: Final = "$patch"
DELETION: Final = {_PATCH: "delete"}

type _Identity = tuple[str, str]

_GENERATED: Final = (("HostnameConfig", ""),)
"""The documents that the provider generates besides the main document."""


@dataclass(frozen=True)
class NewerPart:
    name: str
    """The document's kind if the kind itself is new, and `kind.key` if only a key is new."""
    since: Version
    """The first Talos release that reads it. An unknown kind is assumed to be of `NEWER_TALOS`."""

    @property
    def talos(self) -> str:
        """`since` for a message, such as 1.14 or 1.15.1."""
        return str(self.since if self.since.patch else self.since.series)

    def is_too_new_for(self, talos: Version) -> bool:
        return talos.numbers < self.since.numbers


def newer_part(document: Mapping[str, Any]) -> NewerPart | None:
    """
    Return the newest part of a config document, or None if Talos 1.13 reads all of it.

    Kinds in `CONFLICTING_KINDS` are not reported.
    """
    kind = document.get("kind")
    if not isinstance(kind, str) or kind in CONFLICTING_KINDS:
        return None
    for since, keys in reversed([*NEWER_KEYS.items()]):
        for entry in keys.get(kind, ()):
            path, _, value = entry.partition("=")
            if any(not value or actual == value for actual in _values(document, path.split("."))):
                return NewerPart(f"{kind}.{entry}", since)
    if kind in PROVIDER_KINDS:
        return None
    return NewerPart(kind, NEWER_KINDS.get(kind, Version(NEWER_TALOS.major, NEWER_TALOS.minor, 0)))


def newer_parts(config: str) -> list[NewerPart]:
    """Return the newest part of each document that is too new for Talos 1.13, without repeats."""
    parts = (_classified(text)[1] for text in document_texts(config))
    return list(dict.fromkeys(filter(None, parts)))


def unreadable_parts(config: str, talos_version: str | None) -> list[str]:
    """Return the kinds and keys in a machine config that this Talos version is too old to read."""
    if (version := parse_talos(talos_version or "")) is None:
        return []
    return [part.name for part in newer_parts(config) if part.is_too_new_for(version)]


def split_patches(patches: Sequence[str]) -> tuple[list[str], list[str]]:
    """
    Take the documents that are too new for Pulumi's Talos provider out of config patches.

    Return two lists: the remaining patches, which the provider can read, and the documents that
    were taken out. Apply the second list to the provider's generated config with `with_documents`.

    Deletions in a document that does not exist are dropped, as Talos 1.14 does, because they crash
    the provider.
    """
    for_provider: list[str] = []
    newer: list[str] = []
    moved: set[_Identity | None] = set()
    existing: set[_Identity | None] = set(_GENERATED)
    for patch in patches:
        kept = []
        for text in (texts := document_texts(patch)):
            identity, part = _classified(text)
            # Once a document is in `newer`, later patches of it go there too, to keep their order.
            if part or identity in moved:
                moved.add(identity)
                newer.append(text)
            elif identity and _PATCH in text:
                kept += _without_crash(text, existing)
            else:
                existing.add(identity)
                kept.append(text)
        if kept == texts:
            for_provider.append(patch)
        elif not all(map(is_empty, kept)):
            for_provider.append("".join(text for text in kept if not is_empty(text)))
    return for_provider, newer


def _without_crash(text: str, existing: set[_Identity | None]) -> list[str]:
    """Return what the provider gets of a document with deletions, and update `existing`."""
    document = go_yaml.load(text)
    identity = _identity(document)
    exists = identity in existing
    if is_deletion(document):
        existing.discard(identity)
        return [text] if exists else []
    existing.add(identity)
    remainder = merged({}, document)
    return [text if exists or remainder == document else f"---\n{go_yaml.dump(remainder)}"]


def with_documents(config: str, documents: Sequence[str]) -> str:
    """
    Apply YAML documents to a machine config as strategic merge patches, and return the new config.

    A document that needs no merging is copied verbatim, because parsing and serializing it could
    change its meaning. For example, Talos reads an unquoted `1.10` in a string field as "1.10", but
    it would be serialized as `1.1`.
    """
    if not documents:
        return config
    main, *others = document_texts(config)
    texts = {_classified(text)[0] or index: text for index, text in enumerate(others)}
    for text in documents:
        identity = _identity(patch := go_yaml.load(text))
        if is_deletion(patch):
            texts.pop(identity, None)
        elif identity in texts or _PATCH in text:
            before = go_yaml.load(texts.get(identity, "{}"))
            replaced = REPLACED_FIELDS.get(identity[0], ())
            texts[identity] = go_yaml.dump(merged(before, patch, replaced))
        else:
            texts[identity] = text
    marked = (text if _MARKER.match(text) else f"---\n{text}" for text in texts.values())
    return "".join(text if text.endswith("\n") else f"{text}\n" for text in (main, *marked))


def merged(old: Any, patch: Any, replaced: Sequence[str] = (), path: str = "") -> Any:
    """Merge two values as Talos does: mappings by key, and lists by appending."""
    if isinstance(patch, Mapping):
        result = dict(old) if isinstance(old, Mapping) and path not in replaced else {}
        for key, value in patch.items():
            if is_deletion(value):
                result.pop(key, None)
            elif key not in result or value not in (None, ""):
                result[key] = merged(result.get(key), value, replaced, f"{path}.{key}".lstrip("."))
        return result
    if not isinstance(patch, list):
        return patch
    entries = list(old) if isinstance(old, list) and path not in replaced else []
    for deletion in filter(is_deletion, patch):
        # For a `$patch: delete` entry, Talos deletes the first list entry that has the same value
        # for the deletion's first key.
        key, value = next((pair for pair in deletion.items() if pair[0] != _PATCH), (None, None))
        matches = [
            entry for entry in entries if isinstance(entry, Mapping) and entry.get(key) == value
        ]
        if matches:
            entries.remove(matches[0])
    return entries + [entry for entry in patch if not is_deletion(entry)]


def _identity(document: Mapping[str, Any]) -> _Identity:
    return str(document["kind"]), str(document.get("name", ""))


def is_deletion(value: object) -> bool:
    return isinstance(value, Mapping) and value.get(_PATCH) == "delete"


def _values(value: Any, path: Sequence[str]) -> Iterator[Any]:
    if not path:
        yield value
    elif isinstance(value, list):
        for entry in value:
            yield from _values(entry, path)
    elif isinstance(value, Mapping) and path[0] in value:
        yield from _values(value[path[0]], path[1:])


def document_texts(text: str) -> list[str]:
    """
    Split a YAML string into the texts of its documents. No parser is needed, because `---` at the
    start of a line always starts a document.
    """
    return [part for part in _MARKER.split(text) if part]


def is_empty(text: str) -> bool:
    return not re.sub(r"(?m)^---|#.*", "", text).strip()


def _classified(text: str) -> tuple[_Identity | None, NewerPart | None]:
    """
    Parse one config document, and return a pair.

    The first element is the document's (kind, name). The second is the result of `newer_part`: the
    kind or key that is too new for Talos 1.13, or None. Both are None for the main (v1alpha1)
    document.
    """
    # Shortcut: every preview calls this for every node, and the main document is the slowest to
    # parse.
    if "kind" not in text or text.startswith("version: v1alpha1\n"):
        return None, None
    return _parsed(text)


@lru_cache(maxsize=512)
def _parsed(text: str) -> tuple[_Identity | None, NewerPart | None]:
    # Ignore invalid YAML here: it is passed on to the Talos provider, which reports the error.
    with suppress(go_yaml.YAMLError):
        if isinstance(document := go_yaml.load(text), Mapping) and "kind" in document:
            return _identity(document), newer_part(document)
    return None, None
