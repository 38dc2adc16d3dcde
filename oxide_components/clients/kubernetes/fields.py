"""
Declare the fields of Kubernetes objects by their JSON paths, as in `phase = text("status.phase")`.

A field is read on first use and then cached. Kubernetes omits zero values, so a missing field has
the zero value of its type.
"""

from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from functools import cached_property
from typing import Any, Final

from oxide_components.common.formats.paths import value_at

type Json = Mapping[str, Any]

_EMPTY: Final[Json] = frozendict()


class Fields:
    """A snapshot of an object, or of a part of one. Only `clients` may read `raw`."""

    def __init__(self, raw: Json) -> None:
        self.raw = raw


def field[T](path: str, convert: Callable[[Any], T]) -> cached_property[T]:
    """`convert` gets None if the field is missing."""
    return cached_property(lambda fields: convert(value_at(fields.raw, path)))


def text(path: str, default: str = "") -> cached_property[str]:
    return field(path, lambda value: value or default)


def number(path: str, default: int = 0) -> cached_property[int]:
    return field(path, lambda value: default if value is None else value)


def flag(path: str) -> cached_property[bool]:
    return field(path, bool)


def is_present(path: str) -> cached_property[bool]:
    """Unlike `flag`, this is also true for an empty value, such as `emptyDir: {}`."""
    return field(path, lambda value: value is not None)


def timestamp(path: str) -> cached_property[datetime | None]:
    return field(path, lambda value: datetime.fromisoformat(value) if value else None)


def texts(path: str) -> cached_property[Sequence[str]]:
    return field(path, lambda value: value or ())


def text_map(path: str) -> cached_property[Mapping[str, str]]:
    return field(path, lambda value: value or _EMPTY)


def json_object(path: str) -> cached_property[Json]:
    return field(path, lambda value: value or _EMPTY)


def json_list(path: str) -> cached_property[Sequence[Json]]:
    return field(path, lambda value: value or ())


def part[T: Fields](path: str, kind: type[T]) -> cached_property[T | None]:
    return field(path, lambda value: None if value is None else kind(value))


def parts[T: Fields](path: str, kind: type[T]) -> cached_property[Sequence[T]]:
    return field(path, lambda value: [*map(kind, value or ())])
