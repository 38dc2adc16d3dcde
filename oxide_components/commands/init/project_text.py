"""
Adds a value to the text of a project file.

A YAML library would write the whole file again, in its own style. This module edits one place, and
parses the result to check that nothing else has changed.
"""

import json
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

import yaml

from oxide_components.common.formats import go_yaml

_NEWLINE: Final = re.compile(r"\r\n?|\n")


class Addition(NamedTuple):
    path: Sequence[str | int]
    value: Any
    """A string replaces the value at the path. A list with one entry extends it."""
    expected: dict[str, Any]
    """The whole project after the edit."""


def edited(content: bytes, addition: Addition, *, is_json: bool) -> bytes | None:
    """Return None if no edit is safe, for example because of an alias."""
    encoding = json.detect_encoding(content)
    for text in _edits(content.decode(encoding), addition, is_json=is_json):
        with suppress(go_yaml.YAMLError):
            if go_yaml.load_all(text)[0] == addition.expected:
                return text.encode(encoding)
    return None


def _gap(text: str, addition: Addition) -> tuple[yaml.Node, yaml.Node, Any]:
    """Return the deepest node on the way to the value, its parent, and what the node lacks."""
    parent = node = go_yaml.compose_all(text)[0]
    steps = list(addition.path)
    while steps and (child := _child(node, steps[0])) is not None:
        parent = node
        node = child
        del steps[0]
    missing = addition.value
    for step in reversed(steps):
        missing = {step: missing}
    return node, parent, missing


def _edits(text: str, addition: Addition, *, is_json: bool) -> Iterator[str]:
    """Yield the texts that may have the right entry, best first."""
    node, parent, missing = _gap(text, addition)
    flow = json.dumps(missing) if is_json else json.dumps(missing).replace('"', "")
    start, end = node.start_mark.index, node.end_mark.index
    if start == end:
        if not isinstance(missing, str):
            lines = block_lines(missing, _column(parent) + 2)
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
        lines = block_lines(missing, _column(node))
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


def block_lines(value: Any, column: int) -> list[str]:
    """Format a value in block style. Unlike PyYAML, indent lists as Pulumi does."""
    indent = " " * column
    if isinstance(value, str):
        return [f"{indent}{value}"]
    if isinstance(value, list):
        first, *others = block_lines(value[0], column + 2)
        return [f"{indent}- {first.lstrip()}", *others]
    lines = []
    for key, child in value.items():
        if isinstance(child, str):
            lines.append(f"{indent}{key}: {child}")
        else:
            lines += [f"{indent}{key}:", *block_lines(child, column + 2)]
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
