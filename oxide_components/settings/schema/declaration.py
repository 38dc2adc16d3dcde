"""Defines how settings are declared: as dataclass fields with `Annotated` metadata."""

import ast
import inspect
import json
import re
import types
from collections.abc import Callable, Mapping
from dataclasses import MISSING, fields, is_dataclass
from functools import cache
from itertools import pairwise
from os import PathLike
from typing import Annotated, Any, Final, NamedTuple, cast, get_args, get_origin, get_type_hints

from oxide_components.errors import ConfigError, OxideError


class Between(NamedTuple):
    """An annotation that gives the inclusive bounds of an integer setting."""

    least: int
    most: int


class Format(NamedTuple):
    """An annotation that gives the format of a setting: a parser and its error message."""

    convert: Callable[[str], str | None]
    """Returns the canonical form of a string, or None if the string is invalid."""
    reason: str = ""
    """The reason in the error message for an invalid value."""
    fix: str = ""
    suggest: Callable[[str], str | None] | None = None
    """
    Takes an invalid string, and returns the value that the user probably meant, or None. If there
    is such a value, the error message includes the command that sets it.
    """
    choices: tuple[str, ...] = ()
    """The canonical values, if they can be listed. Editors offer them."""
    synonyms: tuple[str, ...] = ()
    """Other words that `convert` accepts for a choice."""


SECRET: Final = "secret"
"""
Marks a setting that may be stored as a Pulumi secret. Other settings are rejected as secrets,
because their values appear in resource names, plans and messages.
"""

NEVER_SHOWN: Final = "never shown"
"""Marks a setting whose value never appears in messages, even if it is stored in plain text."""

ANY_TEXT: Final = "any text"
"""Marks a string that is kept exactly as typed, including whitespace and line breaks."""

PATH: Final = "path"
"""Marks a file path, in which `~` and environment variables are expanded."""

ANY_TYPE: Final = "any type"
"""Marks a setting whose `Format` receives the raw value, which need not be a string."""

NUMBER: Final = "number"
"""
Marks a string setting that also accepts an unquoted YAML number.

YAML can drop digits: it reads `1.20` as 1.2. So use this marker only for whole numbers, such as
ports, or if the setting's `Format` rejects the shortened value, as it does for versions.
"""

UNIQUE: Final = "unique"
"""Marks the item type of a list from which duplicate items are silently removed."""

UNSPLIT: Final = "unsplit"
"""Marks the item type of a list that takes a string with commas or whitespace as one item."""

MAY_BE_EMPTY: Final = "may be empty"
"""Marks a string setting for which an empty string is a valid value that overrides the default."""

INPUT: Final = "input"
"""
Marks a setting whose argument may be a Pulumi Output, or contain one. Its value must not decide
which resources exist. Read it with `settings.outputs.input_of`.
"""

PERMANENT: Final = "permanent"
"""Marks a setting that only a new cluster can change. See `settings.permanent`."""

BOOL_OR_MAPPING: Final = "bool or mapping"
"""Marks a mapping that may also be given as `true` or `false`."""

_OUTPUT: Final = "\0output"
"""The key of the mapping that stands for an Output in JSON."""


class Setting(NamedTuple):
    """The declaration of one setting, derived from its type annotation and default."""

    name: str
    """The snake_case name in Python."""
    key: str
    """The camelCase name in a stack file."""
    type: Any
    """The type without `Annotated` metadata and without `| None`."""
    optional: bool
    """
    Whether the setting can be None. If it can, an empty string in the stack file selects the
    default.
    """
    notes: tuple[Any, ...]
    default: Any
    """The default value, or `MISSING` if the setting is required."""

    @property
    def kind(self) -> str:
        """The name of the setting's type in Pulumi, such as `integer` or `array`."""
        origin = get_origin(self.type) or self.type
        kinds = {bool: "boolean", int: "integer", tuple: "array", Mapping: "object"}
        return "object" if is_dataclass(origin) else kinds.get(origin, "string")

    @property
    def entry(self) -> Setting:
        """The declaration of one item of this list or mapping. It has no name and no default."""
        hint = get_args(self.type)[0 if self.kind == "array" else 1]
        return Setting("", "", *unwrapped(hint), MISSING)

    @property
    def members(self) -> tuple[Setting, ...]:
        """The nested settings if this setting is a dataclass, otherwise an empty tuple."""
        return settings_of(cast(Any, self.type)) if is_dataclass(self.type) else ()

    @property
    def choices(self) -> str:
        """
        The advice for an error message that states the allowed values, such as "use 1 to 10" for an
        integer or "use in or out" for an enum.
        """
        if self.type is int:
            return f"use {self.bounds.least} to {self.bounds.most}"
        *first, last = get_args(self.type)
        return f"use {', '.join(first)} or {last}"

    @property
    def form(self) -> Format | None:
        return next((note for note in self.notes if isinstance(note, Format)), None)

    @property
    def bounds(self) -> Between:
        return next((note for note in self.notes if isinstance(note, Between)), Between(0, 2**63))


@cache
def settings_of(kind: type[Any]) -> tuple[Setting, ...]:
    """Return the settings that a dataclass declares, in the order of its fields."""
    hints = get_type_hints(kind, include_extras=True)
    return tuple(
        Setting(
            member.name,
            key_of(member.name),
            *unwrapped(hints[member.name]),
            member.default if member.default_factory is MISSING else member.default_factory(),
        )
        for member in fields(kind)
    )


def unwrapped(hint: Any) -> tuple[Any, bool, tuple[Any, ...]]:
    """Split a type hint into its bare type, whether it allows None, and its annotations."""
    notes: tuple[Any, ...] = ()
    optional = False
    while True:
        if get_origin(hint) is Annotated:
            notes = (*notes, *hint.__metadata__)
            hint = hint.__origin__
        elif types.NoneType in get_args(hint):
            (hint,) = set(get_args(hint)) - {types.NoneType}
            optional = True
        else:
            return hint, optional, notes


def key_of(name: str) -> str:
    """Convert a Python name to a stack key: `worker_pools` becomes `workerPools`."""
    first, *others = name.split("_")
    return first + "".join(map(str.capitalize, others))


def name_of(key: str) -> str:
    """Convert a camelCase key to a Python name: `workerPools` becomes `worker_pools`."""
    return re.sub("[A-Z]", r"_\g<0>", key).lower()


class Unresolved:
    """The placeholder for a Pulumi Output or an awaitable in a component's arguments."""

    def __init__(self, source: Any) -> None:
        self.source = source

    def __repr__(self) -> str:
        return "Output"


def outputs_in(value: Any) -> list[Unresolved]:
    """Return the Outputs in a value that `from_program` has returned."""
    if isinstance(value, Unresolved):
        return [value]
    inner = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
    return [*outputs_in(child) for child in inner]


def from_program(title: str, args: Mapping[str, Any]) -> dict[str, Any]:
    """
    Convert a component's arguments to JSON values with camelCase top-level keys.

    Each `pulumi.Output` becomes an `Unresolved`. Raises ConfigError for other objects that are not
    plain values.
    """
    values: dict[str, Any] = {}
    for name, value in args.items():
        if "." in str(name):
            raise ConfigError([f"{title}:{name}: is a path, not a key; use nested dictionaries"])
        try:
            values[key_of(str(name))] = _as_json(value)
            continue
        except OxideError as error:
            reason = str(error)
        except TypeError:
            reason = "a mapping with a key that is not a string"
        except ValueError, RecursionError:
            reason = "a circular reference, or a value that is too long"
        raise ConfigError([f"{title}:{name}: contains {reason}; use a plain value"])
    # Treat None as not set.
    return {key: value for key, value in values.items() if value is not None}


def _as_json(argument: Any) -> Any:
    outputs: list[Unresolved] = []

    def written(value: Any) -> Any:
        # Pulumi's SDK is slow to import, and the `oxide` command does not need it.
        if type(value).__name__ in ("Output", "Unknown") or inspect.isawaitable(value):
            value = Unresolved(value)
        if not isinstance(value, Unresolved):
            return _written(value)
        outputs.append(value)
        return {_OUTPUT: len(outputs) - 1}

    def restored(mapping: dict[str, Any]) -> Any:
        return outputs[mapping[_OUTPUT]] if outputs and _OUTPUT in mapping else mapping

    return json.loads(json.dumps(argument, default=written), object_hook=restored)


def _written(value: Any) -> Any:
    """
    Convert an object that `json.dumps` does not support to a value that it does support.

    Raises OxideError if the object has no such representation.
    """
    if is_dataclass(value):
        return {name: inner for name, inner in vars(value).items() if inner is not None}
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, set | frozenset):
        # Sort sets, so that each run gets the same order.
        return sorted(value, key=str)
    if isinstance(value, PathLike) or type(value).__module__ == "ipaddress":
        return str(value)
    raise OxideError(f"a value of the unsupported type {type(value).__name__}")


def without_pages(meaning: str) -> str:
    """
    Remove references such as "(docs/scaling.md)" from a setting's description, for places where
    they lead nowhere.
    """
    return re.sub(r" \(docs/[^)]*\)", "", meaning)


@cache
def descriptions(kind: type[Any]) -> dict[str, str]:
    """Return the docstring of each field of a dataclass and its bases, as one line each."""
    texts: dict[str, str] = {}
    for base in filter(is_dataclass, kind.__bases__):
        texts |= descriptions(base)
    (definition,) = ast.parse(inspect.getsource(kind)).body
    body = cast(ast.ClassDef, definition).body
    for field, below in pairwise(body):
        if isinstance(field, ast.AnnAssign) and isinstance(below, ast.Expr):
            text = str(ast.literal_eval(below.value))
            texts[cast(ast.Name, field.target).id] = " ".join(text.split())
    return texts
