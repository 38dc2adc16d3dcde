"""
Writes what follows from the declared settings: `config:` of Pulumi.yaml, the rows of docs/configuration.md's tables, and the types of
the arguments of `Cluster`.

    .venv/bin/python -m scripts.settings_reference

A new setting first gets a row in its table of docs/configuration.md, with nothing but its name: | `network.ipv6` | |
"""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from oxide_components.settings.schema.declaration import Setting, descriptions, settings_of
from oxide_components.settings.schema.settings import Settings
from scripts import spec_types, typed_arguments

ROOT = Path(__file__).parents[1]
PROJECT = ROOT / "Pulumi.yaml"
DOCUMENT = ROOT / "docs" / "configuration.md"

_ROW = re.compile(r"^\| (?:<a .*></a>)?`([\w\[\].]+)` \| .*\|$", re.MULTILINE)

_LATER = re.compile(
    r" (?:(?P<never>Fixed|Cannot be changed later)|A change (?P<does>(?:may )?\w+ (?:the nodes|Cilium))|For (?P<only>new \w+ only))\.$"
)
"""What a change does to a running cluster: the last sentence of a meaning. Without one, nothing restarts."""


def project_with_settings(text: str) -> str:
    """Pulumi.yaml with the settings as they are declared; they are its last section."""
    declared = {
        setting.key: _declaration(setting, meaning)
        for path, setting, meaning in declared_settings(Settings)
        if path == setting.key
    }
    head = text.partition("\nconfig:\n")[0]
    return f"{head}\n{yaml.safe_dump({'config': declared}, sort_keys=False, width=1000)}"


def document_with_settings(text: str) -> str:
    """docs/configuration.md with every row as the setting is declared."""
    rows = {path: _row(path, *rest) for path, *rest in declared_settings(Settings)}
    return _ROW.sub(lambda match: rows.get(match[1], ""), text)


def declared_settings(kind: type[Any], prefix: str = "") -> Iterator[tuple[str, Setting, str]]:
    """Path, declaration and meaning of each setting, those inside of structures after them."""
    for setting in settings_of(kind):
        path = f"{prefix}{setting.key}"
        yield path, setting, descriptions(kind)[setting.name]
        inner, mark = (setting.entry, "[].") if setting.kind == "array" else (setting, ".")
        if inner.members:
            yield from declared_settings(inner.type, f"{path}{mark}")


def _row(path: str, setting: Setting, meaning: str) -> str:
    default = typed_arguments.default_text(setting)
    shown = f" `{default}` " if default else " "
    linked = re.sub(r"docs/([\w-]+)\.md", r"[\1](\1.md)", _LATER.sub("", meaning))
    anchor = f'<a id="{path.replace("[]", "")}"></a>'
    return f"| {anchor}`{path}` | {setting.kind} |{shown}|{_later(setting, meaning)}| {linked} |"


def _later(setting: Setting, meaning: str) -> str:
    """The cell about changes in a running cluster. Groups have none, because their settings have."""
    if found := _LATER.search(meaning):
        return f" {'never' if found['never'] else found['does'] or found['only']} "
    return " " if setting.members else " yes "


def _declaration(setting: Setting, meaning: str) -> dict[str, Any]:
    """Without a type: Pulumi would refuse what the program reads, such as `yes` and one value in place of a list."""
    default = setting.default
    if setting.kind == "object":
        default = {}
    elif isinstance(default, tuple):
        default = list(default)
    elif not isinstance(default, bool | int):
        default = "" if default is None else str(default)
    description = meaning.replace("`", "")
    if keys := ", ".join(inner.key for inner in setting.members):
        description = f"{description} Its keys: {keys}."
    return {"default": default, "description": description}


if __name__ == "__main__":
    PROJECT.write_text(project_with_settings(PROJECT.read_text()))
    DOCUMENT.write_text(document_with_settings(DOCUMENT.read_text()))
    typed_arguments.MODULE.write_text(typed_arguments.typed_arguments())
    spec_types.MODULE.write_text(spec_types.spec_types())
