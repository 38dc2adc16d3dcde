"""How a setting is declared: a field of a dataclass, its annotation with notes, and its default."""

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
    """Note of a setting: the bounds of its number."""

    least: int
    most: int


class Form(NamedTuple):
    """Note of a value with a form of its own: what reads the text that people type."""

    convert: Callable[[str], str | None]
    """Gives the one form of it, or None for what is none."""
    reason: str = ""
    """What a message says about one that is none."""
    fix: str = ""
    suggest: Callable[[str], str | None] | None = None
    """Gives the value that is most likely meant by one that is none, so that a message has the whole command; None for none."""


SECRET: Final = "secret"
"""Note of a setting that a stack may store encrypted; all others appear in names, plans and messages."""

NEVER_SHOWN: Final = "never shown"
"""Note of a value that no message shows, however the stack stores it."""

ANY_TEXT: Final = "any text"
"""Note of a text that stays as it is typed, blanks and line ends included."""

PATH: Final = "path"
"""Note of a text that is a path, which means what a shell makes of it."""

ANY_TYPE: Final = "any type"
"""Note of a value that `Form` reads whatever its type is."""

NUMBER: Final = "number"
"""Note of a text in whose place a number may stand, because it loses nothing as one or is checked later."""

UNIQUE: Final = "unique"
"""Note of entries that mean the same when they are listed twice."""

MAY_BE_EMPTY: Final = "may be empty"
"""Note of a text with a default, where emptiness means something else."""

BOOL_OR_MAPPING: Final = "bool or mapping"
"""Note of a mapping in whose place true and false may stand."""


class Setting(NamedTuple):
    """One declared value, as its annotation and default describe it."""

    name: str
    """Name in Python."""
    key: str
    """Name in a stack."""
    type: Any
    """Type without notes and None."""
    optional: bool
    """Whether it may be None, which is what an empty text means."""
    notes: tuple[Any, ...]
    default: Any
    """MISSING where it is required."""

    @property
    def kind(self) -> str:
        """Its type as Pulumi names it."""
        origin = get_origin(self.type) or self.type
        kinds = {bool: "boolean", int: "integer", tuple: "array", Mapping: "object"}
        return "object" if is_dataclass(origin) else kinds.get(origin, "string")

    @property
    def entry(self) -> "Setting":
        """An entry of its list or its mapping, which has neither a name nor a default."""
        hint = get_args(self.type)[0 if self.kind == "array" else 1]
        return Setting("", "", *unwrapped(hint), MISSING)

    @property
    def members(self) -> tuple["Setting", ...]:
        """The settings inside of it, where its type is a class of settings."""
        return settings_of(cast(Any, self.type)) if is_dataclass(self.type) else ()

    @property
    def choices(self) -> str:
        """The fix for a number or a choice."""
        if self.type is int:
            return f"use {self.bounds.least} to {self.bounds.most}"
        *first, last = get_args(self.type)
        return f"use {', '.join(first)} or {last}"

    @property
    def form(self) -> Form | None:
        return next((note for note in self.notes if isinstance(note, Form)), None)

    @property
    def bounds(self) -> Between:
        return next((note for note in self.notes if isinstance(note, Between)), Between(0, 2**63))


@cache
def settings_of(kind: type[Any]) -> tuple[Setting, ...]:
    """What a class of settings declares, in order."""
    hints = get_type_hints(kind, include_extras=True)
    return tuple(
        Setting(
            one.name,
            key_of(one.name),
            *unwrapped(hints[one.name]),
            one.default if one.default_factory is MISSING else one.default_factory(),
        )
        for one in fields(kind)
    )


def unwrapped(hint: Any) -> tuple[Any, bool, tuple[Any, ...]]:
    """An annotation without its notes and None, whether it had None, and the notes."""
    notes: tuple[Any, ...] = ()
    optional = False
    while True:
        if get_origin(hint) is Annotated:
            hint, notes = hint.__origin__, (*notes, *hint.__metadata__)
        elif types.NoneType in get_args(hint):
            (hint,), optional = set(get_args(hint)) - {types.NoneType}, True
        else:
            return hint, optional, notes


def key_of(name: str) -> str:
    """The name that a setting has in a stack: `worker_pools` is workerPools there."""
    first, *others = name.split("_")
    return first + "".join(map(str.capitalize, others))


def from_program(title: str, args: Mapping[str, Any]) -> dict[str, Any]:
    """Settings that a program gives, as a stack would have them but for names inside of structures.

    Raises ConfigError for an output, or another object that stands for no value.
    """
    found: dict[str, Any] = {}
    for name, value in args.items():
        try:
            found[key_of(name)] = json.loads(json.dumps(value, default=_written))
            continue
        except OxideError as error:
            reason = str(error)
        except TypeError:
            reason = "a mapping with a key that is no text"
        except (ValueError, RecursionError):
            reason = "a value that contains itself, or is too long"
        raise ConfigError([f"{title}:{name}: holds {reason}; give a plain value"])
    # None is what many programs have where nothing is set.
    return {key: value for key, value in found.items() if value is not None}


def _written(value: Any) -> Any:
    """What JSON has for an object. Raises OxideError for what stands for no value."""
    if is_dataclass(value):
        return {name: inner for name, inner in vars(value).items() if inner is not None}
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, set | frozenset):
        # In the same order in each run.
        return sorted(value, key=str)
    if isinstance(value, PathLike) or type(value).__module__ == "ipaddress":
        return str(value)
    if (name := type(value).__name__) == "Output":
        raise OxideError("an output, and settings have to be known before resources are made")
    raise OxideError(f"a value of type {name}, which no setting takes")


def without_pages(meaning: str) -> str:
    """A meaning for editors: an installed package has no docs/."""
    return re.sub(r" \(docs/[^)]*\)", "", meaning)


@cache
def meanings(kind: type[Any]) -> dict[str, str]:
    """The docstring below each field, those of its base classes included."""
    found: dict[str, str] = {}
    for base in filter(is_dataclass, kind.__bases__):
        found |= meanings(base)
    (definition,) = ast.parse(inspect.getsource(kind)).body
    body = cast(ast.ClassDef, definition).body
    for field, below in pairwise(body):
        if isinstance(field, ast.AnnAssign) and isinstance(below, ast.Expr):
            found[cast(ast.Name, field.target).id] = str(ast.literal_eval(below.value))
    return found
