"""Finds and reads a Pulumi project's file, which is usually Pulumi.yaml."""

from collections.abc import Collection
from pathlib import Path
from typing import Any, Final

from oxide_components.errors import OxideError

from . import go_yaml
from .paths import value_at

_NAMES: Final = ("Pulumi.json", "Pulumi.yaml", "Pulumi.yml")
"""In the order in which Pulumi tries them."""

DISABLED_PROVIDERS: Final = "pulumi:disable-default-providers"


def find_project_file(directory: Path) -> Path | None:
    """Return the file of the project in `directory` or above it."""
    files = (folder / name for folder in (directory, *directory.parents) for name in _NAMES)
    return next(filter(Path.is_file, files), None)


def read_project(file: Path) -> dict[str, Any]:
    """Return the file's first document, as Pulumi does."""
    try:
        project = next(iter(go_yaml.load_ignoring_tags(file.read_bytes())), None)
    except go_yaml.YAMLError as error:
        reason = " ".join(str(error).replace('"<byte string>", ', "").split())
        raise OxideError(f"{file} is not valid YAML; correct it: {reason}") from None
    if not isinstance(project, dict) or not isinstance(project.get("name"), str | int):
        raise OxideError(f"{file} does not name the project; add a line such as `name: prod`")
    return project


def always_refreshes(directory: Path) -> bool:
    """Return False for a file that Oxide cannot read, because Pulumi may accept it."""
    file = find_project_file(directory)
    try:
        return file is not None and value_at(read_project(file), "options.refresh") == "always"
    except OSError, OxideError:
        return False


def oxide_entry(project: dict[str, Any]) -> dict[str, Any] | None:
    """Return Oxide's entry in `plugins.providers`."""
    match project:
        case {"plugins": {"providers": [*providers]}}:
            entries = (entry for entry in providers if isinstance(entry, dict))
            return next((entry for entry in entries if entry.get("name") == "oxide"), None)
    return None


def disabled_providers(project: dict[str, Any]) -> list[Any]:
    """Return the project's list of packages without a default provider."""
    config = project.get("config")
    entry = config.get(DISABLED_PROVIDERS) if isinstance(config, dict) else None
    packages = entry.get("value") if isinstance(entry, dict) else entry
    return packages if isinstance(packages, list) else []


def includes_kubernetes(packages: Collection[Any]) -> bool:
    return "kubernetes" in packages or "*" in packages


def has_oxide_package(project: dict[str, Any]) -> bool:
    packages = project.get("packages")
    return isinstance(packages, dict) and "oxide" in packages
