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
from oxide_components.commands.__main__ import main
from oxide_components.programs.languages import package_schema
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY
from tests.support import ROOT
from tests.support.released import VERSIONS, golden

_LAST_RECORDED = [version for version in VERSIONS if golden(version, "surface").exists()][-1]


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
                "required": sorted(spec.get("requiredInputs", spec.get("required", ()))),
                "takes": sorted(spec.get("inputProperties", spec.get("properties", ()))),
                "gives": sorted(spec.get("properties", ())),
            }
            for name, spec in {**schema["resources"], **schema["types"]}.items()
        },
        "settings": sorted(SETTINGS_BY_KEY),
        "commands": {"oxide": _arguments_of(), **{name: _arguments_of(name) for name in commands}},
        "make": re.findall(r"^([a-z][a-z-]*):", makefile, re.MULTILINE),
    }


def breaking_changes(released: Any, current: Any, prefix: str = "") -> list[str]:
    """
    List the entries that were removed or have become required. Optional additions are allowed.
    """
    if isinstance(released, Mapping):
        breaking = [f"{prefix}{name}" for name in released if name not in current]
        for name in released.keys() & current.keys():
            breaking += breaking_changes(released[name], current[name], f"{prefix}{name}: ")
        return sorted(breaking)
    if prefix.endswith("required: "):
        return [f"{prefix}{name} is new" for name in current if name not in released]
    if prefix.endswith("parameters: "):
        # Programs may pass them positionally.
        new_required = [name for name in current[len(released) :] if not name.endswith("=")]
        return (
            [f"{prefix}{released} -> {current}"]
            if current[: len(released)] != released or new_required
            else []
        )
    return [f"{prefix}{name}" for name in released if name not in current]


def format_json(value: Mapping[str, Any]) -> str:
    """Format JSON with one line per entry, for readable diffs."""
    parts = []
    for name, part in value.items():
        pairs = part.items() if isinstance(part, Mapping) else ((None, member) for member in part)
        lines = [
            f"{'' if key is None else json.dumps(key) + ': '}{json.dumps(member)}"
            for key, member in pairs
        ]
        begin, end = "{}" if isinstance(part, Mapping) else "[]"
        parts.append(f"{json.dumps(name)}: {begin}\n  " + ",\n  ".join(lines) + f"\n {end}")
    return "{\n " + ",\n ".join(parts) + "\n}\n"


def _names_of(export: Any) -> dict[str, list[str]]:
    if typing.is_typeddict(export):
        keys = export.__required_keys__ | export.__optional_keys__
        return {"required": sorted(export.__required_keys__), "takes": sorted(keys)}
    names = {"parameters": _parameters(export)}
    if inspect.isclass(export):
        oxide_bases = [
            base for base in export.__mro__ if base.__module__.startswith("oxide_components")
        ]
        attributes = {
            name for base in oxide_bases for name in (*vars(base), *inspect.get_annotations(base))
        }
        names["gives"] = sorted(name for name in attributes if not name.startswith("_"))
    return names


def _parameters(export: Any) -> list[str]:
    """
    Names in their order; those with a default end in =.

    If all are keyword-only, they have no order. Then those of the last release come first.
    """
    try:
        parameters = inspect.signature(export).parameters
    except ValueError:
        # Exceptions have Python's built-in signature.
        return []
    names = [
        f"{name}{'' if parameter.default is parameter.empty else '='}"
        for name, parameter in parameters.items()
    ]
    if any(parameter.kind != parameter.KEYWORD_ONLY for parameter in parameters.values()):
        return names
    released = json.loads(golden(_LAST_RECORDED, "surface").read_text())["names"]
    before = released.get(export.__name__, {}).get("parameters", [])
    return [
        *(name for name in before if name in names),
        *(name for name in names if name not in before),
    ]


def _arguments_of(*command: str) -> list[str]:
    """Arguments and flags of a command, including the flag prefixes that argparse accepts."""
    arguments = re.findall(r"^  (?:-\w, )?(--[\w-]+|\w+)\b", _help(*command), re.MULTILINE)
    return sorted(
        {name[: end.start()] for name in arguments for end in re.finditer(r"\b(-|$)", name)}
    )


def _help(*command: str) -> str:
    with contextlib.redirect_stdout(io.StringIO()) as stdout, contextlib.suppress(SystemExit):
        main([*command, "--help"])
    return stdout.getvalue()


if __name__ == "__main__":
    golden(sys.argv[1], "surface").write_text(format_json(surface()))
