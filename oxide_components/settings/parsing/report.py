"""What is wrong with the values of a stack, or with the arguments of a program, as it can be shown."""

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from oxide_components.errors import ONLY_NEW, SECRET_TEXT, WARNING, Problem, show
from oxide_components.formats.secret_patches import SecretPatch

from .stack_file import StackFile

_PART: Final = re.compile(r'\["(?P<quoted>.*?)"\]|\[(?P<index>[0-9]{1,9})\]|\.?(?P<name>[^.\[]+)')

_NOTHING: Final = frozenset({"", '""', "null"})
"""What a message shows of a value that is missing, which is no secret."""


class Report:
    """Problems, in the order in which they were found."""

    written: Mapping[str, Any] = {}
    """Values of the stack by their keys."""
    texts: Collection[str] = ()
    """Keys of structures that the stack's file has as one text."""

    def __init__(
        self,
        secret_keys: Collection[str] = (),
        *,
        from_stack: bool = True,
        file: StackFile | None = None,
    ) -> None:
        """`secret_keys` are stored encrypted. `from_stack` is false where a program has the values."""
        self.secret_keys, self.from_stack = frozenset(secret_keys), from_stack
        self.file = file or StackFile()
        self.unexpanded: dict[str, str] = {}
        """Addresses with variables, as they were typed, by setting. A variable may be a secret."""
        self.secret_patches: list[SecretPatch] = []
        # What concerns control planes and workers may be found for each.
        self._found: dict[Problem, None] = {}

    def is_secret(self, path: str) -> bool:
        return re.split(r"[.\[ ]", path, maxsplit=1)[0] in self.secret_keys

    def add(self, problem: Problem) -> None:
        """Remember a problem, without a secret value, and without a command that Pulumi would refuse."""
        for patch in self.secret_patches:
            if problem.setting.startswith(patch.entry):
                self._found[patch.without_text(problem)] = None
                return
        if typed := self.unexpanded.get(problem.setting):
            problem = replace(problem, value=show(typed), correction=None)
        is_hidden = self.is_secret(problem.setting) and problem.value not in _NOTHING
        remove = self.obstacle(problem.correction[0]) if problem.correction else ""
        shown = replace(
            problem,
            value=SECRET_TEXT if is_hidden else problem.value,
            correction=None if remove is None else problem.correction,
            remove=remove or problem.remove,
            replacement="" if self.is_secret(problem.setting) else problem.replacement,
        )
        self._found[shown] = None

    def add_all(self, problems: Iterable[Problem]) -> None:
        for problem in problems:
            self.add(problem)

    def problems(self, *, may_exist: bool) -> tuple[list[Problem], list[Problem]]:
        """What is refused, and what is only warned of. A cluster that may exist may have settings that a new one no longer gets."""
        allowed = {WARNING, ONLY_NEW} if may_exist else {WARNING}
        refused = [one for one in self._found if one.level not in allowed]
        if refused:
            # The fix of a refusal rewrites the stack file, and these would never be shown.
            refused += [one for one in self._found if one.level in allowed and one.is_erasable]
        return refused, [one for one in self._found if one.level in allowed]

    def obstacle(self, path: str) -> str | None:
        """What has to be removed before Pulumi sets a value there, empty for nothing; None where that would take other values with it."""
        parts = list(_PART.finditer(path))
        key = parts.pop(0)[0] if parts else ""
        value = self.written.get(key) if parts else None
        if not value:
            return ""
        # Of a text and of a secret Pulumi knows no parts: it puts a new mapping in their place.
        if key in {*self.secret_keys, *self.texts}:
            return None
        for part in parts:
            if isinstance(value, bool):
                return path[: part.start()]
            if isinstance(value, list) and part["index"]:
                value = dict(enumerate(value)).get(int(part["index"]))
            elif isinstance(value, dict) and not part["index"]:
                value = value.get(part["quoted"] or part["name"])
            elif value is not None:
                return None
        return ""
