"""Puts Oxide's plugin into a project file."""

from pathlib import Path
from typing import Any, Final

from oxide_components.common.formats.project_file import oxide_entry
from oxide_components.errors import OxideError

from .project_text import Addition, block_lines, edited

DIRECTORY: Final = "bin"

_ENTRY: Final = {"name": "oxide", "path": DIRECTORY}


def with_entry(file: Path, project: dict[str, Any]) -> bytes:
    """Return the file's content with Oxide's entry added, or with that entry's path corrected."""
    addition = Addition(["plugins", "providers"], [_ENTRY], _expected(file, project))
    if old := oxide_entry(project):
        index = project["plugins"]["providers"].index(old)
        addition = Addition([*addition.path, index, "path"], DIRECTORY, addition.expected)
    content = edited(file.read_bytes(), addition, is_json=file.suffix == ".json")
    if content is None:
        raise _manual_edit(file, "plugins cannot be edited safely, for example because of an alias")
    return content


def _expected(file: Path, project: dict[str, Any]) -> dict[str, Any]:
    plugins = project.get("plugins") or {}
    if not isinstance(plugins, dict):
        raise _manual_edit(file, "plugins is not a mapping")
    providers = plugins.get("providers") or []
    if not isinstance(providers, list):
        raise _manual_edit(file, "plugins.providers is not a list")
    if old := oxide_entry(project):
        providers = [entry | _ENTRY if entry is old else entry for entry in providers]
    else:
        providers = [*providers, _ENTRY]
    return project | {"plugins": plugins | {"providers": providers}}


def _manual_edit(file: Path, reason: str) -> OxideError:
    example = "\n".join(block_lines({"plugins": {"providers": [_ENTRY]}}, column=0))
    return OxideError(
        f"{file}: {reason}; give it this entry, and run the command again:\n{example}"
    )
