"""Checks the names and the form of the `--config` flags of `oxide new`."""

import re
from collections.abc import Iterator, Sequence
from typing import Final

from oxide_components.errors import OxideError
from oxide_components.messages.redaction import show

from .config_paths import short_key

_NAME: Final = r"[A-Za-z0-9_.-]{1,100}"
_RULE: Final = "use up to 100 letters, digits, hyphens, underscores and periods"


def check_names(project: str, stack: str) -> None:
    if problems := list(_name_problems(project, stack)):
        raise OxideError("\n  ".join(problems))


def _name_problems(project: str, stack: str) -> Iterator[str]:
    if not re.fullmatch(_NAME, project):
        yield f"{show(project)} is not a valid project name; {_RULE}: `--name {_valid(project)}`"
    elif re.fullmatch(r"hcloud|(?i:pulumi(\..*)?)", project):
        yield f"the project name {project} is reserved in Pulumi's config; use another: `--name prod`"
    if not re.fullmatch(rf"([^/]*/){{0,2}}{_NAME}", stack):
        rule = "use lower-case letters, digits and inner hyphens"
        yield f"{show(stack)} is not a valid stack name; {rule}: `--stack {_valid(stack)}`"


def _valid(name: str) -> str:
    return re.sub(r"[^a-z0-9]+", "-", show(name).lower())[:30].strip("-") or "prod"


def config_values(flags: Sequence[str], project: str) -> dict[str, str]:
    """Return the values of KEY=VALUE pairs by config path."""
    values = {}
    for flag in flags:
        key, equals, value = flag.partition("=")
        if not (key and equals):
            # A secret can follow a wrong separator.
            start = re.sub(r"(?s)([\s:=]).+", r"\1...", flag)
            raise OxideError(f"--config {show(start)} is not KEY=VALUE; write one like workers=3")
        values[short_key(key, project)] = value
    return values
