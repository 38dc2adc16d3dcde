"""The values that a stack's configuration stores as secrets."""

import json
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from oxide_components.formats.patch_text import patch_text
from oxide_components.talos.dry_run import strings_in

from .stack import PulumiCli


@dataclass(frozen=True, repr=False)
class StackSecrets:
    """The string values of those config keys that contain at least one secret."""

    encrypted: frozenset[str]
    plain: frozenset[str]
    """
    The unencrypted strings under those keys. A program cannot tell them from the encrypted ones,
    because Pulumi marks only whole keys as secret.
    """

    def with_marked(self, marked: Iterable[str]) -> frozenset[str]:
        """
        Return the encrypted strings, plus the strings in `marked` that are not stored in plain
        text.

        `marked` are the strings that the program treats as secret.
        """
        plain = {*self.plain, *map(patch_text, self.plain)}
        return self.encrypted.union(one for one in marked if one not in plain)


def stack_secrets(pulumi: PulumiCli) -> StackSecrets:
    """Read and decrypt the stack's configuration."""
    entries = json.loads(pulumi.read("config", "--show-secrets", "--json"))
    secret = {key: entry for key, entry in entries.items() if entry.get("secret")}
    objects = {key: entry["objectValue"] for key, entry in secret.items() if "objectValue" in entry}
    encrypted = {entry["value"] for key, entry in secret.items() if key not in objects}
    # The JSON form does not say which values of an object are encrypted. The table masks them.
    table = pulumi.read("config") if objects else ""
    for key, value in objects.items():
        encrypted.update(_differing(value, _row(table, key)))
    return StackSecrets(frozenset(encrypted), frozenset(strings_in(objects)) - encrypted)


def _row(table: str, key: str) -> Any:
    """Parse an object from the `pulumi config` table, where its secrets are masked.

    Return None if it is not found. All its values are then treated as secret.
    """
    # The table leaves out the namespace of the project.
    for name in (key, key.partition(":")[2]):
        if row := re.search(rf"^{re.escape(name)} +(.*)$", table, re.MULTILINE):
            with suppress(ValueError):
                return json.loads(row[1])
    return None


def _differing(plain: Any, masked: Any) -> Iterator[str]:
    if isinstance(plain, dict) and isinstance(masked, dict):
        for key, value in plain.items():
            yield from _differing(value, masked.get(key))
    elif isinstance(plain, list) and isinstance(masked, list) and len(plain) == len(masked):
        for value, shown in zip(plain, masked, strict=True):
            yield from _differing(value, shown)
    elif plain != masked:
        yield from strings_in(plain)
