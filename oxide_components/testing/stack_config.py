"""Reads the config of a stack from its project's files, without Pulumi and without decrypting."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import pulumi

from oxide_components.common.formats import go_yaml
from oxide_components.settings.parsing.stack_file import project_default

_SECRET: Final = "mock-secret"


@dataclass(frozen=True)
class StackConfig:
    """The config as the engine passes it to a program: strings, by keys with a namespace."""

    project: str
    values: dict[str, str]
    secret_keys: list[str]


def stack_config(folder: Path | None, stack: str | None, given: Mapping[str, Any]) -> StackConfig:
    """Combine `given`, the file of `stack` and the defaults in Pulumi.yaml, in this precedence."""
    project = _read(folder / "Pulumi.yaml") if folder else {}
    name = project.get("name", "project")
    stored: dict[str, Any] = {}
    if folder and stack:
        file = folder / project.get("stackConfigDir", "") / f"Pulumi.{stack}.yaml"
        if not file.exists():
            raise pulumi.RunError(
                f"stack: {stack} has no file {file}; name a stack of this project, or omit "
                "`stack` to run without a file"
            )
        stored = _read(file).get("config") or {}

    def qualified(config: Mapping[str, Any]) -> dict[str, Any]:
        return {key if ":" in key else f"{name}:{key}": value for key, value in config.items()}

    merged = qualified(stored) | qualified(given)
    values = {key: _decrypted(value) for key, value in merged.items() if value is not None}
    secret_keys = [key for key in values if values[key] != merged[key] or key == "hcloud:token"]
    for key, entry in qualified(project.get("config") or {}).items():
        if (default := project_default(entry)) is not None:
            _set_default(values, key, default)
    texts = {
        key: value if isinstance(value, str) else json.dumps(value) for key, value in values.items()
    }
    return StackConfig(name, texts, secret_keys)


def _read(file: Path) -> dict[str, Any]:
    return (go_yaml.load(file.read_bytes()) if file.exists() else None) or {}


def _set_default(values: dict[str, Any], key: str, default: Any) -> None:
    """In Pulumi.yaml, unlike in a stack's file, a key with dots is a path."""
    first, _, rest = key.partition(".")
    value = values.setdefault(first, {} if rest else default)
    if rest and isinstance(value, dict):
        _set_default(value, rest, default)


def _decrypted(value: Any) -> Any:
    if isinstance(value, Mapping):
        is_secret = [*value] == ["secure"]
        return _SECRET if is_secret else {key: _decrypted(entry) for key, entry in value.items()}
    return [_decrypted(entry) for entry in value] if isinstance(value, list) else value
