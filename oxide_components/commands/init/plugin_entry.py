"""
Puts Oxide's plugin into the text of a project file.

A YAML library would write the whole file again, in its own style. This module edits one place, and
parses the result to check that nothing else has changed.
"""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import yaml

from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.project_file import oxide_entry
from oxide_components.errors import OxideError

DIRECTORY: Final = "bin"

_ENTRY: Final = {"name": "oxide", "path": DIRECTORY}
_NEWLINE: Final = re.compile(r"\r\n?|\n")


def with_entry(file: Path, project: dict[str, Any]) -> bytes:
    """Return the file's content with Oxide's entry added, or with that entry's path corrected."""
    content = file.read_bytes()
    encoding = json.detect_encoding(content)
    text = content.decode(encoding)
    expected = _expected(file, project)
    for edited in _edits(text, project, is_json=file.suffix == ".json"):
        with suppress(go_yaml.YAMLError):
            if go_yaml.load_all(edited)[0] == expected:
                return edited.encode(encoding)
    raise _manual_edit(file, "plugins cannot be edited safely, for example because of an alias")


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
    example = "\n".join(_block({"plugins": {"providers": [_ENTRY]}}, column=0))
    return OxideError(
        f"{file}: {reason}; give it this entry, and run the command again:\n{example}"
    )


def _gap(text: str, project: dict[str, Any]) -> tuple[yaml.Node, yaml.Node, Any]:
    """Return the deepest node on the way to the entry, its parent, and what the node lacks."""
    steps: list[str | int] = ["plugins", "providers"]
    missing: Any = {"plugins": {"providers": [_ENTRY]}}
    if old := oxide_entry(project):
        index = project["plugins"]["providers"].index(old)
        steps += [index, "path"]
        missing = {"plugins": {"providers": {index: {"path": DIRECTORY}}}}
    parent = node = go_yaml.compose_all(text)[0]
    for step in steps:
        if (child := _child(node, step)) is None:
            break
        parent = node
        node = child
        missing = missing[step]
    return node, parent, missing


def _edits(text: str, project: dict[str, Any], *, is_json: bool) -> Iterator[str]:
    """Yield the texts that may have the right entry, best first."""
    node, parent, missing = _gap(text, project)
    flow = json.dumps(missing) if is_json else json.dumps(missing).replace('"', "")
    start, end = node.start_mark.index, node.end_mark.index
    if start == end:
        if not isinstance(missing, str):
            lines = _block(missing, _column(parent) + 2)
            yield _with_lines(text, _next_line(text, end), lines)
        yield f"{text[:end]} {flow}{text[end:]}"
    elif not isinstance(node, yaml.CollectionNode):
        yield text[:start] + flow + text[end:]
    elif not node.value:
        yield text[: start + 1] + flow[1:-1] + text[start + 1 :]
    elif node.flow_style:
        last = node.value[-1][1] if isinstance(node, yaml.MappingNode) else node.value[-1]
        end = last.end_mark.index
        yield f"{text[:end]}, {flow[1:-1]}{text[end:]}"
    else:
        lines = _block(missing, _column(node))
        yield _with_lines(text, end if node is parent else _before_comments(text, end), lines)
        # A line break would become part of a multi-line string at the very end of the file.
        yield _with_lines(text, start - node.start_mark.column, lines)


def _child(node: yaml.Node, step: str | int) -> yaml.Node | None:
    if isinstance(node, yaml.MappingNode):
        return next((value for key, value in node.value if key.value == step), None)
    return dict[Any, Any](enumerate(node.value)).get(step)


def _column(node: yaml.Node) -> int:
    first = node.value[0][0] if isinstance(node, yaml.MappingNode) else node
    return int(first.start_mark.column)


def _block(value: Any, column: int) -> list[str]:
    """Format a value in block style. Unlike PyYAML, indent lists as Pulumi does."""
    indent = " " * column
    if isinstance(value, list):
        first, *others = _block(value[0], column + 2)
        return [f"{indent}- {first.lstrip()}", *others]
    lines = []
    for key, child in value.items():
        if isinstance(child, str):
            lines.append(f"{indent}{key}: {child}")
        else:
            lines += [f"{indent}{key}:", *_block(child, column + 2)]
    return lines


def _next_line(text: str, position: int) -> int:
    newline = _NEWLINE.search(text, position)
    return newline.end() if newline else len(text)


def _before_comments(text: str, position: int) -> int:
    """Move back over blank lines and comments, which belong to the next key."""
    lines = text[:position].splitlines(keepends=True)
    while lines[-1].strip()[:1] in ("", "#"):
        lines.pop()
    return sum(map(len, lines))


def _with_lines(text: str, position: int, lines: list[str]) -> str:
    newline = next(iter(_NEWLINE.findall(text)), "\n")
    block = newline.join(lines)
    if position == len(text) and not text.endswith(("\r", "\n")):
        return f"{text}{newline}{block}"
    return f"{text[:position]}{block}{newline}{text[position:]}"
