"""
Evaluates a subset of the JSONPath syntax that `kubectl wait` accepts: fields, list indexes, `[*]`,
and filters with `==` or `!=`.
"""

import json
import re
from collections.abc import Iterator
from typing import Any, Final

_FIELD: Final = r"(?:[\w/-]|\\\.)+"
_STEP: Final = re.compile(
    rf"""
    \.(?P<field>{_FIELD})
    | \[(?P<quote>['"])(?P<key>[^'"]+)(?P=quote)\]
    | \[(?P<index>-?[0-9]{{1,9}})\]
    | \[\*\]
    | \[\?\(\s*@(?P<tested>(?:\.{_FIELD})+)\s*(?P<operator>[=!]=)\s*
      (?P<operand>"[^"]*"|'[^']*'|[\w.-]+)\s*\)\]
    """,
    re.VERBOSE,
)


def normalised(text: str) -> str | None:
    """
    Return a JSONPath expression in kubectl's standard form, such as `{.status.phase}` for
    `status.phase`. Return None if the expression is not supported.
    """
    path = text[1:-1].strip() if text.startswith("{") and text.endswith("}") else text
    path = path.removeprefix("$")
    path = path if path.startswith((".", "[")) else f".{path}"
    is_valid = "".join(step.group() for step in _STEP.finditer(path)) == path
    return f"{{{path}}}" if is_valid else None


def values_at(document: Any, path: str) -> list[str]:
    """
    Return the values that a JSONPath expression selects in `document`, formatted as kubectl prints
    them. `path` is a result of `normalised`.
    """
    selected = [document]
    for step in _STEP.finditer(path):
        selected = [*_select(value, step) for value in selected]
    return [value if isinstance(value, str) else json.dumps(value) for value in selected]


def _select(value: Any, step: re.Match[str]) -> Iterator[Any]:
    if key := step["field"] or step["key"]:
        if isinstance(value, dict) and (inner := value.get(key.replace("\\.", "."))) is not None:
            yield inner
    elif step["index"]:
        if isinstance(value, list) and -len(value) <= int(step["index"]) < len(value):
            yield value[int(step["index"])]
    elif isinstance(value, list | dict):
        entries = value.values() if isinstance(value, dict) else value
        yield from (entry for entry in entries if not step["tested"] or _passes(entry, step))


def _passes(entry: Any, step: re.Match[str]) -> bool:
    is_equal = step["operand"].strip("'\"") in values_at(entry, step["tested"])
    return is_equal == (step["operator"] == "==")
