"""Converts between the typed properties of Oxide's resources and the values in Pulumi's state."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields, is_dataclass
from functools import cache
from types import UnionType
from typing import (
    Annotated,
    Any,
    Final,
    Self,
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

SECRET: Final = "secret"
"""Marks a property that Pulumi stores as a secret."""

Secret = Annotated[str, SECRET]
"""A string property that Pulumi stores as a secret."""

_FLAT: Final = "flat"


@dataclass_transform(kw_only_default=True, frozen_default=True, field_specifiers=(field,))
def record[T](kind: type[T]) -> type[T]:
    """
    A class decorator that creates a frozen, keyword-only dataclass for resource properties. It
    generates no `__repr__`, which could leak secrets.
    """
    return dataclass(frozen=True, kw_only=True, repr=False)(kind)


@record
class Properties:
    """
    The base class of a resource's properties. The field names are the keys in the Pulumi state.

    A new field needs a default value, because states written by older versions of Oxide lack it. In
    a preview, `LifeCycle.check` and `LifeCycle.diff` can receive unknown values: see `is_known`.
    """

    urn: str | None = field(default=None, compare=False)
    """The URN of the resource, to attach log messages to. Not saved in the state."""
    run: Run = field(default_factory=Run, compare=False)
    """The data that resources share during the current run. Not saved in the state."""

    @property
    def id(self) -> str:
        """The Pulumi ID that the resource gets when it is created."""
        return type(self).__name__

    def with_access_of(self, _newer: Self) -> Self:
        """Return these recorded properties, with the way into the cluster that newer ones have."""
        return self


@overload
def cast_input[T](value: pulumi.Output[T]) -> T: ...


@overload
def cast_input[T](value: pulumi.Input[T]) -> T: ...


def cast_input(value: Any) -> Any:
    """Type an input as its value, which the engine resolves before a life cycle receives it."""
    return value


def is_known(value: object) -> bool:
    """Return whether a value is resolved, and not the placeholder for unknowns in a preview."""
    return not isinstance(value, Unknown) and value != UNKNOWN


def is_fully_known(value: object) -> bool:
    """Return whether a value is resolved, and so is everything inside it."""
    if isinstance(value, Mapping):
        return all(map(is_fully_known, value.values()))
    if isinstance(value, list | tuple):
        return all(map(is_fully_known, value))
    return is_known(value)


def flattened() -> Any:
    """
    Declare a mapping field whose entries are stored as separate properties named
    `<field name>_<key>`.

    In a preview, the engine can then mark a single entry as unknown instead of the whole mapping.
    """
    return field(default_factory=dict, metadata={_FLAT: True})


def inputs_of(properties: Properties) -> dict[str, Any]:
    """Convert properties to the inputs of a Pulumi resource, and mark the secret ones."""
    values: dict[str, Any] = dump(properties)
    for name in _secrets(cast(Any, type(properties))):
        values[name] = None if values[name] in (None, "") else pulumi.Output.secret(values[name])
    return values


def dump(value: object) -> Any:
    """
    Convert a value to its form in the state. Outputs and unknown values are unchanged.

    In nested dataclasses, fields that have their default value are omitted.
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


def load[T](kind: type[T], recorded: Mapping[str, Any] | T) -> T:
    """
    Convert a resource's properties, as the engine or the state has them, to the dataclass `kind`.

    Floats become integers where the field is an `int`. A field whose value is missing or None gets
    its default.
    """
    if isinstance(recorded, kind):
        return recorded
    given = cast(Mapping[str, Any], recorded)
    arguments = {}
    for name, hint, is_flat in _declarations(cast(Any, kind)):
        if is_flat:
            prefix = f"{name}_"
            inner = get_args(hint)[1]
            arguments[name] = {
                key.removeprefix(prefix): _loaded(inner, value)
                for key, value in given.items()
                if key.startswith(prefix)
            }
        elif (value := given.get(name)) is not None:
            arguments[name] = _loaded(hint, value)
    return kind(**arguments)


def _entries(value: Any) -> Iterator[tuple[str, Any]]:
    for member in fields(value):
        # Skip these before reading them: `run` is large, and other threads change it.
        if member.name in ("urn", "run"):
            continue
        inner = dump(getattr(value, member.name))
        if _FLAT in member.metadata:
            yield from ((f"{member.name}_{key}", entry) for key, entry in inner.items())
        elif isinstance(value, Properties) or inner not in (member.default, [], {}):
            yield member.name, inner


@cache
def _secrets(kind: Any) -> Sequence[str]:
    """Return the names of the fields that are annotated as secret, including optional ones."""
    return [
        name
        for name, hint in get_type_hints(kind, include_extras=True).items()
        if any(SECRET in getattr(part, "__metadata__", ()) for part in (hint, *get_args(hint)))
    ]


@cache
def _declarations(kind: Any) -> Sequence[tuple[str, Any, bool]]:
    hints = get_type_hints(kind)
    return [(member.name, hints[member.name], _FLAT in member.metadata) for member in fields(kind)]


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
