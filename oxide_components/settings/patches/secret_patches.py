"""
Builds error messages about machine config patches that are stored as Pulumi secrets.

Such a message never quotes the patch. It gives only the setting that holds the patch, a line
number, and a predefined reason.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from functools import cache, cached_property, partial
from typing import Final, Self

from oxide_components.common.facts.document_kinds import CONFLICTING_KINDS
from oxide_components.common.formats import go_yaml
from oxide_components.errors import LinePosition, Position, Problem
from oxide_components.messages.redaction import SECRET_TEXT, redacted, unknown_keys, without_values

_FIELDS: Final = [rf"{kind}\.{key}" for kind, keys in CONFLICTING_KINDS.items() for key in keys]
_TRANSLATED: Final = "|".join((*_FIELDS, *CONFLICTING_KINDS, r"ResolverConfig\.hostDNS"))

_CHECKED_PATH: Final = re.compile(rf" (?:(?:machine|cluster)(?:\.[\w-]+)+|(?:{_TRANSLATED})\b)")
"""
Matches the machine config path in `Problem.setting`, such as `machine.nodeLabels`. Keys that the
user has chosen, such as label names, follow the path in brackets. They are not matched, because
they may be secret.
"""

_TALOS_REASONS: Final = {
    "unknown keys found": "has an unknown key (a comma in an unquoted value can cause this)",
    "cannot (?:unmarshal|construct)": "has a value of the wrong type",
    'parse "': "has an invalid URL",
    "not registered": "has an unknown kind or apiVersion",
    "(?:duplicate|conflicting) document": "has a document whose kind or name conflicts with another document",
    "delete": "deletes something that cannot be deleted, or does not exist",
    "": "has an invalid value",
}
"""
Maps regexes for Talos error messages to the reason that Oxide shows in place of the message, which
may quote a secret patch. The empty regex is the fallback.
"""


class PatchWithSecrets(str):
    """The YAML text of a machine config patch of which any part may be a Pulumi secret."""


class SecretPatch(PatchWithSecrets):
    """The YAML text of a machine config patch that is stored as one Pulumi secret."""

    entry: str
    """The setting that holds the patch, such as `talos.patches.all[0]`."""
    has_lines: bool
    """
    Whether messages can cite line numbers of this patch. False if the user gave the patch as a
    mapping: Oxide then generated the YAML, and its line numbers mean nothing to the user.
    """

    @classmethod
    def at(cls, entry: str, text: str, *, has_lines: bool) -> Self:
        patch = cls(text)
        patch.entry = entry
        patch.has_lines = has_lines
        return patch

    def without_text(self, problem: Problem) -> Problem:
        """
        Return a copy of a validation `Problem` about this patch that is safe to show.

        The patch's values and user-chosen keys are removed from the problem, and a line number is
        added if it is known.
        """
        path = problem.setting.removeprefix(self.entry)
        checked = match[0] if (match := _CHECKED_PATH.match(path)) else ""
        value = problem.value if isinstance(problem.value, Position) else SECRET_TEXT
        if not isinstance(value, LinePosition) and (line := self._line_of(path)):
            value = f"{value} in line {line}"
        reason, fix = (
            self._redacted(re.sub(r'"[^"]*"', SECRET_TEXT, text))
            for text in (problem.reason, problem.fix)
        )
        return Problem(self.entry + checked, value, reason, fix, level=problem.level)

    def _line_of(self, path: str) -> int | None:
        """
        Return the number of the line in this patch that a config `path` refers to, or None.

        If the patch does not contain the whole path, return the line of the path's closest parent
        key.
        """
        words = _words(path)
        parents = [words[:length] for length in range(len(words), 0, -1)]
        if words and words[0] in CONFLICTING_KINDS:
            parents = [*(parent[1:] for parent in parents[:-1]), parents[-1]]
        return next(filter(None, map(self._lines.get, parents)), None)

    @cached_property
    def _lines(self) -> dict[tuple[str, ...], int]:
        """The first line of each key and value, by the words of the key's path or of the value."""
        lines: dict[tuple[str, ...], int] = {}
        if not self.has_lines:
            return lines
        for keys, node, is_key in go_yaml.scalars(self):
            words = _words(" ".join(keys) if is_key else node.value)
            lines.setdefault(words, node.start_mark.line + 1)
        return lines

    @cached_property
    def _redacted(self) -> Callable[[str], str]:
        """A cached function, because thousands of problems can share a reason or a fix."""
        return cache(partial(redacted, values=go_yaml.values(self)))


def _words(text: str) -> tuple[str, ...]:
    return tuple(re.findall(r"\w+", text)[: go_yaml.MAX_DEPTH])


def talos_reason(message: str, patches: Sequence[str]) -> str:
    """
    Return a Talos error message about a machine config in a form that is safe to show.

    Config values are removed from the message. If the error may be about a secret patch in
    `patches`, nothing of the message is shown. The result then has only the name of the patch's
    setting, the line number and a predefined reason.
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
    """
    Return a predefined description of a Talos error, such as "has an invalid URL". Unlike the error
    message, it quotes nothing from the config.
    """
    return next(text for pattern, text in _TALOS_REASONS.items() if re.search(pattern, message))


def lines_of(message: str, patch: str) -> str:
    """
    Return the numbers of the lines in `patch` that a Talos error message refers to, as a phrase
    such as `line 3 or 7`. Return an empty string if no line matches.
    """
    lines = list(dict.fromkeys(str(line) for _, line in _places(message, [patch])))
    return f"line {' or '.join(lines[:5])}" if lines else ""


def _places(message: str, patches: Sequence[str]) -> Iterator[tuple[str, int]]:
    """
    Yield (patch, line number) for each line in `patches` that a Talos error message may refer to.

    If the message lists unknown keys, yield the lines with these keys. Otherwise yield the lines
    that contain the text that the message quotes. If the message gives a line number, the line must
    also have that number.
    """
    unknown = {path for path, _ in unknown_keys(message)}
    quoted = re.search(r"""["`]([^"`\\]+?)(?:\.\.\.)?["`\\]""", message)
    number = re.search(r"line ([0-9]+): ", message)
    if not (unknown or quoted or number):
        return
    for patch in patches:
        for path, node, is_key in go_yaml.scalars(patch):
            line = node.start_mark.line + 1
            if unknown:
                matches = is_key and path in unknown
            else:
                has_text = not quoted or quoted[1] in node.value
                matches = has_text and (not number or line == int(number[1]))
            if matches:
                yield patch, line
