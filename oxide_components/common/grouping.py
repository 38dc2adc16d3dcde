"""Groups entries by a key. Unlike `itertools.groupby`, it needs no sorted input."""

from collections.abc import Callable, Iterable


def grouped[T, K](entries: Iterable[T], key: Callable[[T], K]) -> dict[K, list[T]]:
    groups: dict[K, list[T]] = {}
    for entry in entries:
        groups.setdefault(key(entry), []).append(entry)
    return groups
