"""Detects dotted keys, such as labels, that `pulumi config set --path` split into mappings."""

import re
from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from oxide_components.errors import Problem, inside, show

_MAPS: Final = {
    r"(?i:annotations|labels|nodeSelector|sysctls|sysfs|parameters|limits|requests|nodeTaints)": (),
    r"eviction(?:Hard|Soft|SoftGracePeriod|MinimumReclaim)": (),
    r"registries\.mirrors": ("endpoints", "overridePath", "skipFallback"),
    r"registries\.config": ("tls", "auth"),
}
"""
Patterns for the end of the path of each map whose keys users choose, such as `labels`. Each has the
field names of the map's entries, or an empty tuple if the entries are strings.
"""


def split_keys(path: str, values: Any) -> Iterator[Problem]:
    """Yield an error for each split key in the Helm values or machine config at `path`."""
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
    """Build the error for one split key of the map at `path`."""
    entries = list(_joined(key, value, known))
    setting, (whole, entry) = inside(path, key), entries[0]
    reason = f"has none of the keys {', '.join(known)}" if known else "is not a string"
    meant = inside(path.rpartition(".")[2], whole)
    correction = None
    if len(entries) == 1 and isinstance(entry, str | int | float):
        correction = inside(path, whole), entry if isinstance(entry, str) else show(entry)
    fix = f"a key with dots needs quotes: {meant}"
    return Problem(setting, show(value), reason, fix, correction, remove=setting)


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
