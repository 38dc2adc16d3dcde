"""
Lists the public names that users' programs, stacks and scripts depend on.

`tests/support/released.py` locates the list of each release.
"""

import contextlib
import inspect
import io
import json
import re
import sys
import typing
from collections.abc import Mapping
from typing import Any

import oxide_components
from oxide_components.commands.__main__ import main as oxide
from oxide_components.programs.languages import package_schema
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY
from tests.support import ROOT
from tests.support.released import VERSIONS, golden

_LAST_RECORDED = [one for one in VERSIONS if golden(one, "surface").exists()][-1]


def surface() -> dict[str, Any]:
    """
    Exported names with their signatures, settings, commands with their flags, and make targets.
    """
    makefile = (ROOT / "Makefile").read_text()
    commands = sorted(re.findall(r"^    ([a-z][a-z-]*) ", _help(), re.MULTILINE))
    schema = package_schema("0")
    return {
        "names": {
            name: _names_of(getattr(oxide_components, name)) for name in oxide_components.__all__
        },
        "other languages": {
            name: {
                "required": sorted(one.get("requiredInputs", one.get("required", ()))),
                "takes": sorted(one.get("inputProperties", one.get("properties", ()))),
                "gives": sorted(one.get("properties", ())),
            }
            for name, one in {**schema["resources"], **schema["types"]}.items()
        },
        "settings": sorted(SETTINGS_BY_KEY),
        "commands": {"oxide": _taken(), **{name: _taken(name) for name in commands}},
        "make": re.findall(r"^([a-z][a-z-]*):", makefile, re.MULTILINE),
    }


def missing(then: Any, now: Any, place: str = "") -> list[str]:
    """
    List the entries that were removed or have become required. Optional additions are allowed.
    """
    if isinstance(then, Mapping):
        found = [f"{place}{name}" for name in then if name not in now]
        for name in then.keys() & now.keys():
            found += missing(then[name], now[name], f"{place}{name}: ")
        return sorted(found)
    if place.endswith("required: "):
        return [f"{place}{name} is new" for name in now if name not in then]
    if place.endswith("parameters: "):
        # Programs may pass them positionally.
        kept = [one for one in now[len(then) :] if not one.endswith("=")]
        return [f"{place}{then} -> {now}"] if now[: len(then)] != then or kept else []
    return [f"{place}{name}" for name in then if name not in now]


def written(value: Mapping[str, Any]) -> str:
    """Format JSON with one line per entry, for readable diffs."""
    parts = []
    for name, part in value.items():
        pairs = part.items() if isinstance(part, Mapping) else ((None, one) for one in part)
        lines = [
            f"{'' if key is None else json.dumps(key) + ': '}{json.dumps(one)}"
            for key, one in pairs
        ]
        begin, end = "{}" if isinstance(part, Mapping) else "[]"
        parts.append(f"{json.dumps(name)}: {begin}\n  " + ",\n  ".join(lines) + f"\n {end}")
    return "{\n " + ",\n ".join(parts) + "\n}\n"


def _names_of(thing: Any) -> dict[str, list[str]]:
    if typing.is_typeddict(thing):
        takes = thing.__required_keys__ | thing.__optional_keys__
        return {"required": sorted(thing.__required_keys__), "takes": sorted(takes)}
    found = {"parameters": _parameters(thing)}
    if inspect.isclass(thing):
        own = [one for one in thing.__mro__ if one.__module__.startswith("oxide_components")]
        gives = {name for one in own for name in (*vars(one), *inspect.get_annotations(one))}
        found["gives"] = sorted(name for name in gives if not name.startswith("_"))
    return found


def _parameters(thing: Any) -> list[str]:
    """
    Names in their order; those with a default end in =.

    If all are keyword-only, they have no order. Then those of the last release come first.
    """
    try:
        found = inspect.signature(thing).parameters
    except ValueError:
        # Exceptions have Python's built-in signature.
        return []
    names = [f"{name}{'' if one.default is one.empty else '='}" for name, one in found.items()]
    if any(one.kind != one.KEYWORD_ONLY for one in found.values()):
        return names
    released = json.loads(golden(_LAST_RECORDED, "surface").read_text())["names"]
    before = released.get(thing.__name__, {}).get("parameters", [])
    return [*(one for one in before if one in names), *(one for one in names if one not in before)]


def _taken(*command: str) -> list[str]:
    """Arguments and flags of a command, including the flag prefixes that argparse accepts."""
    found = re.findall(r"^  (?:-\w, )?(--[\w-]+|\w+)\b", _help(*command), re.MULTILINE)
    return sorted({one[: end.start()] for one in found for end in re.finditer(r"\b(-|$)", one)})


def _help(*command: str) -> str:
    with contextlib.redirect_stdout(io.StringIO()) as said, contextlib.suppress(SystemExit):
        oxide([*command, "--help"])
    return said.getvalue()


if __name__ == "__main__":
    golden(sys.argv[1], "surface").write_text(written(surface()))
