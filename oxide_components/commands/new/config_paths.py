"""Predicts what `pulumi config set --path` stores, so that validation needs no stack."""

import re
from typing import Any, Final

_KEY: Final = re.compile(r"(?:[^:.\[]+:)?[^:.\[]+(?:[.\[].*)?")
_STEP: Final = re.compile(r'\["((?:\\"|[^"])*)"\]|\[([0-9]{1,9})\]|\.?([^.\[]+)')
_INTEGER: Final = re.compile(r"0|(?!0)[-+]?[0-9]{1,19}")


class PathError(Exception):
    """Pulumi would reject a path, or drop another value. The arguments are a reason and a fix."""


def short_key(key: str, project: str) -> str:
    """Remove the project's prefix, and the middle of the old form `hcloud:config:token`."""
    return re.sub(r"^([^:.\[]+):config:", r"\1:", key).removeprefix(f"{project}:")


def top_key(path: str) -> str:
    return re.split(r"[.\[]", path)[0]


def set_path(config: dict[str, Any], path: str, text: str, *, is_secret: bool = False) -> None:
    step: str | int = top_key(path)
    inner_steps = _inner_steps(path)
    parent: Any = config
    for inner in inner_steps:
        kind = list if isinstance(inner, int) else dict
        parent = _child(parent, step, kind())
        if not isinstance(parent, kind):
            reason = f"conflicts with another value of {step}"
            raise PathError(reason, "set either the whole value or its parts")
        step = inner
    _child(parent, step, None)
    parent[step] = _typed(text) if inner_steps and not is_secret else text


def _inner_steps(path: str) -> list[str | int]:
    rest = path.removeprefix(top_key(path))
    if not _KEY.fullmatch(path) or _STEP.sub("", rest):
        fix = "write one like workers, talos.diskEncryption or adminCidrs[0]"
        raise PathError("is set for a key that is not a valid path", fix)
    return [
        int(index) if index else name or quoted.replace(r"\"", '"')
        for quoted, index, name in _STEP.findall(rest)
    ]


def _child(parent: Any, step: str | int, default: object) -> Any:
    """Return an entry of a list or mapping, after adding `default` if there is none."""
    if isinstance(step, str):
        return parent.setdefault(step, default)
    if step > len(parent):
        raise PathError("leaves a gap in the list", f"use the index {len(parent)}")
    if step == len(parent):
        parent.append(default)
    return parent[step]


def _typed(text: str) -> object:
    if text in ("true", "false"):
        return text == "true"
    return int(text) if _INTEGER.fullmatch(text) else text
