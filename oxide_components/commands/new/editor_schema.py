"""The schema file of a project, with which editors complete and check its stack files."""

from pathlib import Path
from typing import Final

from oxide_components.commands.stack_schema import schema_of_project

SCHEMA_FILE: Final = "stack.schema.json"

MODELINE: Final = f"# yaml-language-server: $schema={SCHEMA_FILE}"


def add_schema(project: Path, file: Path) -> None:
    """Write the schema, and start the stack's file with a reference to it."""
    (project / SCHEMA_FILE).write_text(schema_of_project(project))
    # Without the blank line, the comment belongs to the first key, and is removed with it.
    content = file.read_text()
    if MODELINE not in content:
        file.write_text(f"{MODELINE}\n\n{content}")


def update_schema(project: Path) -> None:
    if (project / SCHEMA_FILE).exists():
        (project / SCHEMA_FILE).write_text(schema_of_project(project))
