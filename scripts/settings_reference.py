"""
Generates files from the declared settings.

It writes `config:` in Pulumi.yaml, the table rows in docs/configuration.md, and the argument types
of `Cluster`:

    .venv/bin/python -m scripts.settings_reference

For a new setting, first add a row with only its name to a table in docs/configuration.md:

    | `network.ipv6` | |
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

_NO_DEFAULT_PROVIDER = {"pulumi:disable-default-providers": {"value": ["kubernetes"]}}
"""An object without a provider would go to the cluster of the shell's kubeconfig."""

_ROW = re.compile(r"^\| (?:<a .*></a>)?`([\w\[\].]+)` \| .*\|$", re.MULTILINE)

_LATER = re.compile(
    r" (?:(?P<never>Fixed|Cannot be changed later)|A change (?P<does>(?:may )?\w+ (?:the nodes|Cilium)|cannot be undone)|For (?P<only>new \w+ only))\.$"
)
"""
Matches a description's last sentence, which states the effect of a change on a running cluster.
Without that sentence, no pod restarts.
"""


def project_with_settings(text: str) -> str:
    """Return Pulumi.yaml with its last section regenerated from the declared settings."""
    declared = {
        setting.key: _declaration(setting, meaning)
        for path, setting, meaning in declared_settings(Settings)
        if path == setting.key
    }
    config = {**_NO_DEFAULT_PROVIDER, **declared}
    head = text.partition("\nconfig:\n")[0]
    return f"{head}\n{yaml.safe_dump({'config': config}, sort_keys=False, width=1000)}"


def document_with_settings(text: str) -> str:
    """Return docs/configuration.md with every row regenerated from its setting."""
    rows = {path: _row(path, *rest) for path, *rest in declared_settings(Settings)}
    return _ROW.sub(lambda match: rows.get(match[1], ""), text)


def declared_settings(kind: type[Any], prefix: str = "") -> Iterator[tuple[str, Setting, str]]:
    """
    Yield the path, declaration and description of each setting. Nested settings follow their
    parent.
    """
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
    """Return the cell about changes to a running cluster. It is empty for groups."""
    if match := _LATER.search(meaning):
        return f" {'never' if match['never'] else match['does'] or match['only']} "
    return " " if setting.members else " yes "


def _declaration(setting: Setting, meaning: str) -> dict[str, Any]:
    """
    Declare a setting without a type. With a type, Pulumi would reject values that Oxide accepts,
    such as `yes` or a single value in place of a list.
    """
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
