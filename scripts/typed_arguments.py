"""Writes the types of the arguments of `Cluster`, which follow from the declared settings; `scripts.settings_reference` calls it."""

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import MISSING, is_dataclass
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Any, Literal, cast, get_args, get_origin

from oxide_components.settings.schema.charts import Chart
from oxide_components.settings.schema.declaration import (
    BOOL_OR_MAPPING,
    Setting,
    meanings,
    settings_of,
    unwrapped,
    without_pages,
)
from oxide_components.settings.schema.kinds import ImageReference, Patch, PortRange
from oxide_components.settings.schema.settings import Settings

MODULE = Path(__file__).parents[1] / "oxide_components" / "cluster" / "typed_arguments.py"

_HEAD = '''"""Types of the arguments of `Cluster`, which reads more forms than these. Written by `python -m scripts.settings_reference`."""

from collections.abc import Mapping, Sequence
from typing import Any, Literal, Required, TypedDict
'''


def typed_arguments() -> str:
    """The module, with what a type needs before it."""
    written: dict[str, str] = {}
    _declare(Settings, written)
    return "\n\n".join((_HEAD, *written.values()))


def _name(kind: Any) -> str:
    name = re.sub("(Settings|Config|Addon)$", "", kind.__name__)
    return f"{name or 'Cluster'}Dict"


def _declare(kind: Any, written: dict[str, str]) -> str:
    name = _name(kind)
    if name not in written:
        texts = meanings(kind)
        base, inherited = "TypedDict", {}
        if Chart in kind.__bases__:
            base, inherited = _declare(Chart, written), meanings(Chart)
        lines = [
            line
            for setting in settings_of(kind)
            # An inherited field is repeated only to say something else about it.
            if inherited.get(setting.name) != texts[setting.name]
            for line in _field(setting, texts[setting.name], written)
        ]
        about = (kind.__doc__ or "").strip().partition("\n")[0]
        head = (f"class {name}({base}, total=False):", f'    """{about}"""')
        written[name] = "\n".join((*head, *(("", *lines) if lines else ()), ""))
    return name


def _field(setting: Setting, meaning: str, written: dict[str, str]) -> Iterator[str]:
    hint = _type(setting.type, written, setting)
    is_required = setting.default is MISSING or re.match(r"Required(\.| and)", meaning)
    yield f"    {setting.name}: {f'Required[{hint}]' if is_required else f'{hint} | None'}"
    default = default_text(setting)
    if default and "Default" not in meaning:
        meaning += f" Default: `{default}`."
    yield f'    """{_in_python(meaning, get_args(setting.type))}"""'


def _in_python(meaning: str, choices: Collection[Any]) -> str:
    """A meaning with the names that settings have in a program, and without pages that no package has."""

    def name(found: re.Match[str]) -> str:
        return found[0] if found[1] in choices else re.sub("[A-Z]", r"_\g<0>", found[0]).lower()

    return re.sub(r"`([a-z][\w\[\].]*)`", name, without_pages(meaning))


def default_text(setting: Setting) -> str:
    """The default as people write it; empty where there is none to show."""
    default = setting.default
    if default in (MISSING, None, "", ()) or isinstance(default, dict) or is_dataclass(default):
        return ""
    if isinstance(default, bool):
        return str(default).lower()
    return str(list(default) if isinstance(default, tuple) else default)


def _type(hint: Any, written: dict[str, str], setting: Setting | None = None) -> str:
    kind, _, notes = unwrapped(hint)
    if setting:
        notes = (*notes, *setting.notes)
    if _is(Patch, notes):
        return "str | Mapping[str, Any]"
    if _is(PortRange, notes) or _is(ImageReference, notes):
        return "str | int"
    if is_dataclass(kind):
        return f"{'bool | ' if BOOL_OR_MAPPING in notes else ''}{_declare(kind, written)}"
    inner = get_args(kind)
    if get_origin(kind) is Literal:
        return f"Literal[{', '.join(map(repr, inner))}]".replace("'", '"')
    if get_origin(kind) is tuple:
        return f"Sequence[{_type(inner[0], written)}]"
    if get_origin(kind) is Mapping:
        return f"Mapping[str, {'Any' if inner[1] is Any else 'str'}]"
    return "str" if kind in (IPv4Address, IPv4Network) else cast(type, kind).__name__


def _is(named: Any, notes: tuple[Any, ...]) -> bool:
    """Whether notes are those of a type that has a name."""
    return named.__metadata__[0] in notes
