"""
Builds error messages about patches that are stored as secrets.

A message names the setting, the line number and a fixed reason, and never quotes the patch.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Final, Self

from oxide_components.errors import SECRET_TEXT, Problem, redacted, unknown_keys, without_values

from . import go_yaml

_POSITION: Final = re.compile(r"line [0-9]+|the text|the key|the document")
_CHECKED_PATH: Final = re.compile(r" (?:machine|cluster)(?:\.[\w-]+)+")
"""
Matches the machine config path in a problem, such as `machine.nodeLabels`. It excludes keys that
the user has chosen, which follow in brackets.
"""

_TALOS_REASONS: Final = {
    "unknown keys found": "has an unknown key, or a comma in a value without quotes",
    "cannot (?:unmarshal|construct)": "has a value of the wrong type",
    'parse "': "has an invalid URL",
    "not registered": "has an unknown kind or apiVersion",
    "(?:duplicate|conflicting) document": "has a document that duplicates another one",
    "delete": "deletes something that cannot be deleted, or does not exist",
    "": "has an invalid value",
}
"""Patterns of Talos' messages, and the reason that is shown in their place."""


class SecretPatch(str):
    """The text of a patch that is stored encrypted."""

    entry: str
    """The setting that holds it, such as `talos.patches.all[0]`."""
    has_lines: bool
    """
    Whether messages can cite line numbers. False if the patch was given as a mapping, because Oxide
    then generated this text.
    """

    @classmethod
    def at(cls, entry: str, text: str, *, has_lines: bool) -> Self:
        patch = cls(text)
        patch.entry, patch.has_lines = entry, has_lines
        return patch

    def without_text(self, problem: Problem) -> Problem:
        """Return the problem with a line number in place of the patch's keys and values."""
        path = problem.setting.removeprefix(self.entry)
        checked = found[0] if (found := _CHECKED_PATH.match(path)) else ""
        value = problem.value
        if not _POSITION.fullmatch(value):
            value = SECRET_TEXT
        if not value.startswith("line") and (line := self._line_of(path)):
            value = f"{value} in line {line}"
        values = go_yaml.values(self)
        reason, fix = (
            redacted(re.sub(r'"[^"]*"', SECRET_TEXT, text), values)
            for text in (problem.reason, problem.fix)
        )
        return Problem(self.entry + checked, value, reason, fix, level=problem.level)

    def _line_of(self, path: str) -> int | None:
        """Return the line of the longest key path in the patch that is a prefix of `path`."""
        words = re.findall(r"\w+", path)
        lines: dict[int, int] = {}
        for keys, node, is_key in go_yaml.scalars(self if self.has_lines else ""):
            own = re.findall(r"\w+", " ".join(keys) if is_key else node.value)
            if own and own == words[: len(own)]:
                lines.setdefault(len(own), node.start_mark.line + 1)
        return lines[max(lines)] if lines else None


def talos_reason(message: str, patches: Sequence[str]) -> str:
    """
    Return a Talos error about a machine config in a form that is safe to show.

    Config values are removed. If the error may concern a secret patch, only the patch's setting,
    its line and a fixed reason remain.
    """
    places = list(_places(message, patches)) or [(patch, 0) for patch in patches]
    secret = [
        f"{patch.entry} line {line}" if line and patch.has_lines else patch.entry
        for patch, line in places
        if isinstance(patch, SecretPatch)
    ]
    if not secret:
        return without_values(message, go_yaml.values(*patches))
    entries = " or ".join(list(dict.fromkeys(secret))[:5])
    return f"{entries} (a secret, not shown) {fixed_reason(message)}"


def fixed_reason(message: str) -> str:
    """Map a Talos error message to a fixed reason that quotes nothing from the config."""
    return next(text for pattern, text in _TALOS_REASONS.items() if re.search(pattern, message))


def lines_of(message: str, patch: str) -> str:
    """Return the lines of a patch that Talos' message quotes, such as `line 3`. May be empty."""
    lines = list(dict.fromkeys(str(line) for _, line in _places(message, [patch])))
    return f"line {' or '.join(lines[:5])}" if lines else ""


def _places(message: str, patches: Sequence[str]) -> Iterator[tuple[str, int]]:
    """
    Yield (patch, line number) for each place that a Talos error message may refer to.

    A place matches by the unknown key, the quoted text or the line number in the message.
    """
    unknown = {path for path, _ in unknown_keys(message)}
    quoted = re.search(r"""["`]([^"`\\]+?)(?:\.\.\.)?["`\\]""", message)
    number = re.search(r"line ([0-9]+): ", message)
    for patch in patches if unknown or quoted or number else ():
        for path, node, is_key in go_yaml.scalars(patch):
            line = node.start_mark.line + 1
            if unknown:
                matches = is_key and path in unknown
            else:
                has_text = not quoted or quoted[1] in node.value
                matches = has_text and (not number or line == int(number[1]))
            if matches:
                yield patch, line
