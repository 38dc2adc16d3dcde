"""Properties of Oxide's own resources as types, and the one way between them and what Pulumi records."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields, is_dataclass
from functools import cache
from types import UnionType
from typing import (
    Annotated,
    Any,
    Final,
    TypeVar,
    Union,
    cast,
    dataclass_transform,
    get_args,
    get_origin,
    get_type_hints,
    overload,
)

import pulumi
from pulumi.output import Unknown
from pulumi.runtime.rpc import UNKNOWN

from .run import Run

_T = TypeVar("_T")

SECRET: Final = "secret"
"""Note of a property that Pulumi keeps encrypted."""

Secret = Annotated[str, SECRET]
"""A text that Pulumi keeps encrypted."""

_FLAT: Final = "flat"


@dataclass_transform(kw_only_default=True, frozen_default=True, field_specifiers=(field,))
def record(kind: type[_T]) -> type[_T]:
    """Make a dataclass of properties. It has no repr, which would show credentials."""
    return dataclass(frozen=True, kw_only=True, repr=False)(kind)


@record
class Properties:
    """
    Base of the properties of one type of resource. Names are those that states hold.

    What older states lack has a default. In a check and a comparison, a value may be one that a preview does not know yet: see `is_known`.
    """

    urn: str | None = field(default=None, compare=False)
    """Resource beside which messages stand. Never recorded."""
    run: Run = field(default_factory=Run, compare=False)
    """The run that handles the resource. Never recorded."""

    @property
    def id(self) -> str:
        """Id of a new resource."""
        return type(self).__name__


@overload
def later(value: pulumi.Output[_T]) -> _T: ...


@overload
def later(value: pulumi.Input[_T]) -> _T: ...


def later(value: Any) -> Any:
    """A value for properties that is yet to be known: when a life cycle gets it, it is what the type says."""
    return value


def is_known(value: object) -> bool:
    """Whether a value is one already, and not only announced by a preview."""
    return not isinstance(value, Unknown) and value != UNKNOWN


def flattened() -> Any:
    """A mapping whose entries are properties of their own, `<name>_<key>`, so that the engine tells which of them are unknown."""
    return field(default_factory=dict, metadata={_FLAT: True})


def inputs_of(properties: Properties) -> dict[str, Any]:
    """Properties as a program declares them: those with secrets are secret from here on."""
    values: dict[str, Any] = dump(properties)
    for name in _secrets(cast(Any, type(properties))):
        values[name] = None if values[name] in (None, "") else pulumi.Output.secret(values[name])
    return values


def dump(value: object) -> Any:
    """
    A value as it is recorded. Outputs, and what a preview does not know, stay what they are.

    Inside of a property, what has its default is left out.
    """
    if value is None or isinstance(value, str | int | float):
        return value
    if isinstance(value, Mapping):
        return {key: dump(entry) for key, entry in value.items()}
    if isinstance(value, list | tuple):
        return [dump(entry) for entry in value]
    if not is_dataclass(value):
        return value
    return dict(_entries(value))


def load(kind: type[_T], recorded: Mapping[str, Any] | _T) -> _T:
    """What is recorded as a dataclass: numbers are whole again, and what is missing or None has its default."""
    if isinstance(recorded, kind):
        return recorded
    given, found = cast(Mapping[str, Any], recorded), {}
    for name, hint, is_flat in _declarations(cast(Any, kind)):
        if is_flat:
            prefix, inner = f"{name}_", get_args(hint)[1]
            found[name] = {
                key.removeprefix(prefix): _loaded(inner, value)
                for key, value in given.items()
                if key.startswith(prefix)
            }
        elif (value := given.get(name)) is not None:
            found[name] = _loaded(hint, value)
    return kind(**found)


def _entries(value: Any) -> Iterator[tuple[str, Any]]:
    for one in fields(value):
        inner = dump(getattr(value, one.name))
        if _FLAT in one.metadata:
            yield from ((f"{one.name}_{key}", entry) for key, entry in inner.items())
        elif one.name not in ("urn", "run") and (
            isinstance(value, Properties) or inner not in (one.default, [], {})
        ):
            yield one.name, inner


@cache
def _secrets(kind: Any) -> Sequence[str]:
    """Names of the properties that have the note, also inside of `| None`."""
    return [
        name
        for name, hint in get_type_hints(kind, include_extras=True).items()
        if any(SECRET in getattr(one, "__metadata__", ()) for one in (hint, *get_args(hint)))
    ]


@cache
def _declarations(kind: Any) -> Sequence[tuple[str, Any, bool]]:
    hints = get_type_hints(kind)
    return [(one.name, hints[one.name], _FLAT in one.metadata) for one in fields(kind)]


@cache
def _parts(hint: Any) -> tuple[Any, tuple[Any, ...], bool]:
    return get_origin(hint), get_args(hint), is_dataclass(hint)


def _loaded(hint: Any, value: Any) -> Any:
    if hint is str or hint is bool or isinstance(value, Unknown | pulumi.Output):
        return value
    origin, inner, is_record = _parts(hint)
    if origin in (Union, UnionType):
        return _loaded(inner[0], value)
    if is_record and isinstance(value, Mapping):
        return load(cast(type, hint), value)
    if origin is not None and isinstance(value, Mapping):
        return {key: _loaded(inner[1], entry) for key, entry in value.items()}
    if origin is not None and isinstance(value, list | tuple):
        return tuple(_loaded(inner[0], entry) for entry in value)
    # The engine's numbers are all floats.
    return int(value) if hint is int else value
