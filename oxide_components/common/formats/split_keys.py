"""
Detects keys with dots, such as label names, that `pulumi config set --path` has split into nested
mappings.

Without quotes, the key `example.com/team` becomes `{"example": {"com/team": ...}}`.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from oxide_components.errors import Problem
from oxide_components.messages.config_commands import inside
from oxide_components.messages.redaction import show

_MAPS: Final = {
    r"(?i:annotations|labels|nodeSelector|sysctls|sysfs|parameters|limits|requests|nodeTaints)": (),
    r"(?:patches\.\w+|configPatches)\[\d+\]\.taints": (),
    r"eviction(?:Hard|Soft|SoftGracePeriod|MinimumReclaim)": (),
    r"registries\.mirrors": ("endpoints", "overridePath", "skipFallback"),
    r"registries\.config": ("tls", "auth"),
}
"""
The mappings in Helm values and machine configs whose keys are chosen by users and may contain dots,
such as `labels`.

Each key of this dict is a regex for the end of such a mapping's path. Its value lists the fields
that an entry of the mapping can have, and is empty if the entries are strings.
"""


def split_keys(path: str, values: Any) -> Iterator[Problem]:
    """
    Yield an error for each dotted key in `values` that was split into nested mappings by mistake.

    `values` are Helm values or a machine config document, and `path` is their location in the
    settings.
    """
    if isinstance(values, list):
        for index, entry in enumerate(values):
            yield from split_keys(f"{path}[{index}]", entry)
    if not isinstance(values, Mapping):
        return
    known = next((keys for end, keys in _MAPS.items() if re.search(f"{end}$", path)), None)
    for key, value in values.items():
        if key == "params" and values.get("kind") in ("SysctlConfig", "SysfsConfig"):
            entries = value.items() if isinstance(value, Mapping) else ()
            inner = inside(path, key)
            yield from (split_key(inner, str(a), b) for a, b in entries if not _is_entry(b, ()))
        elif known is None:
            yield from split_keys(inside(path, str(key)), value)
        elif not _is_entry(value, known):
            yield split_key(path, str(key), value, known)


def split_key(path: str, key: str, value: object, known: Collection[str] = ()) -> Problem:
    """
    Return the error for a dotted key that was split into nested mappings by mistake.

    For `labels: {example: {com/team: a}}`, `path` is the location of `labels`, `key` is `example`,
    and `value` is `{com/team: a}`. If the mapping's entries are objects instead of strings, `known`
    lists their fields.
    """
    entries = list(_joined(key, value, known))
    setting = inside(path, key)
    whole, entry = entries[0]
    reason = f"has none of the keys {', '.join(known)}" if known else "is not a string"
    meant = inside(path.rpartition(".")[2], whole)
    correction = None
    if len(entries) == 1 and isinstance(entry, str | int | float):
        correction = inside(path, whole), entry if isinstance(entry, str) else show(entry)
    fix = "a key with dots needs quotes"
    return Problem(
        setting,
        show(value),
        reason,
        f"{fix}: {meant}",
        correction=correction,
        remove=setting,
        fix_without_keys=fix,
    )


def _is_entry(value: Any, known: Collection[str]) -> bool:
    is_nested = isinstance(value, Mapping) and value
    return not is_nested or any(key in value for key in (*known, "$patch"))


def _joined(key: str, value: Any, known: Collection[str]) -> Iterator[tuple[str, object]]:
    """Undo the splitting of a dotted key: yield each original key with its value."""
    if _is_entry(value, known):
        yield key, value
    else:
        for part, inner in value.items():
            yield from _joined(f"{key}.{part}", inner, known)
