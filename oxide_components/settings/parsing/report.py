"""Collects the problems of a stack's settings or a component's arguments, and hides secrets."""

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from oxide_components.errors import Problem, is_argument
from oxide_components.messages.redaction import SECRET_TEXT, show
from oxide_components.settings.patches.secret_patches import SecretPatch
from oxide_components.settings.policy import Verdict, assumed_history, fingerprint, judge

from .stack_file import StackFile

_PART: Final = re.compile(r'\["(?P<quoted>.*?)"\]|\[(?P<index>[0-9]{1,9})\]|\.?(?P<name>[^.\[]+)')

_USER_KEYS: Final = re.compile(r"\S*?\b(values|labels|annotations|hetznerLabels)(?=[.\[])")
"""Matches the path of a mapping whose keys the user chooses."""

AN_OUTPUT: Final = "an Output"
_NOTHING: Final = frozenset({"", '""', "null", AN_OUTPUT})
"""
The strings that messages show for a missing or empty value. They are not redacted, even if the
setting is a secret.
"""


class Report:
    """A list of problems without duplicates, in the order in which they were found."""

    written: Mapping[str, Any] = frozendict()
    """
    The stack's config values by top-level key, decoded from JSON or YAML but not yet validated.
    """
    texts: Collection[str] = ()
    """The settings whose list or mapping the stack file stores as one string."""

    def __init__(
        self,
        secret_keys: Collection[str] = (),
        *,
        from_stack: bool = True,
        file: StackFile | None = None,
    ) -> None:
        """Start an empty report. `from_stack` is false if the values are a program's arguments."""
        self.secret_keys = frozenset(secret_keys)
        self.from_stack = from_stack
        self.file = file or StackFile()
        self.overridden: list[str] = []
        """The paths at which a program's overrides replace the stack's values."""
        self.unexpanded: dict[str, str] = {}
        """
        The URLs that contain environment variables, as the user typed them, by the path of their
        setting. Messages show these instead of the expanded URLs, because a variable may hold a
        secret.
        """
        self.set_paths: set[str] = set()
        """The settings that the user has set, even if to their defaults."""
        self.origins: Mapping[str, tuple[str, object]] = {}
        """See `ModeSelection.origins`. Messages name what the user wrote."""
        self.secret_patches: list[SecretPatch] = []
        # A dict serves as an ordered set. Duplicates occur because the same problem can be found
        # for control planes and for workers.
        self._found: dict[Problem, None] = {}

    def is_secret(self, path: str) -> bool:
        return re.split(r"[.\[ ]", path, maxsplit=1)[0] in self.secret_keys

    def is_in_code(self, path: str) -> bool:
        return not self.from_stack or is_argument(path, self.overridden)

    def add(self, problem: Problem) -> None:
        """
        Add a problem to the report.

        The problem's value is hidden if the setting is a secret. Its suggested `pulumi config set`
        command is dropped if the command would not work or would overwrite other values.
        """
        problem = self._with_origins(problem)
        evidence = fingerprint(problem) if self.is_secret(problem.setting) else problem.evidence
        for patch in self.secret_patches:
            if problem.setting.startswith(patch.entry):
                self._found[replace(patch.without_text(problem), evidence=evidence)] = None
                return
        problem = self._without_secret_keys(problem)
        if typed := self.unexpanded.get(problem.setting):
            problem = replace(problem, value=show(typed), correction=None)
        is_hidden = self.is_secret(problem.setting) and problem.value not in _NOTHING
        remove = self.obstacle(problem.correction[0]) if problem.correction else ""
        shown = replace(
            problem,
            value=SECRET_TEXT if is_hidden else problem.value,
            correction=None if remove is None else problem.correction,
            evidence=evidence,
            remove=remove or problem.remove,
            replacement="" if self.is_secret(problem.setting) else problem.replacement,
        )
        self._found[shown] = None

    def _with_origins(self, problem: Problem) -> Problem:
        """Name the Helm values that the user wrote, instead of the settings that they select."""
        for setting, (path, value) in self.origins.items():
            if problem.setting == setting:
                problem = replace(problem, setting=path, value=show(value))
            mention = re.compile(rf"{re.escape(setting)}\b")
            reason = mention.sub(path, problem.reason)
            problem = replace(problem, reason=reason, fix=mention.sub(path, problem.fix))
        return problem

    def _without_secret_keys(self, problem: Problem) -> Problem:
        """Cut the user's own keys off a path, unless the stack file has them in plain text."""
        mapping = _USER_KEYS.match(problem.setting)
        if not (mapping and self.is_secret(problem.setting)) or mapping[0] in self.file.mappings:
            return problem
        if mapping[1] == "values" and not problem.fix_without_keys:
            # The check has taken this path from its own table.
            return problem
        fix = problem.fix_without_keys or problem.fix
        return replace(problem, setting=f"{mapping[0]}.{SECRET_TEXT}", fix=fix, correction=None)

    def add_all(self, problems: Iterable[Problem]) -> None:
        for problem in problems:
            self.add(problem)

    def problems(self, *, may_exist: bool, is_restore: bool = False) -> Verdict:
        """Return the errors, and all warnings: only the state shows which of them are new."""
        # The source of a restore is no value that the old cluster ran with.
        is_restore &= all(problem.setting != "backup.restoreFrom" for problem in self._found)
        history = assumed_history(may_exist=may_exist, is_restore=is_restore)
        errors, warnings = judge(self._found, history)
        if errors:
            # Report some warnings as errors too. Fixing an error with `pulumi config set` rewrites
            # the stack file, and these problems could then no longer be detected.
            errors += [warning for warning in warnings if warning.is_erasable]
        return Verdict(errors, warnings)

    def obstacle(self, path: str) -> str | None:
        """
        Return the setting that the user must remove before `pulumi config set --path` can set
        `path`.

        Return "" if nothing has to be removed. Return None if the command must not be suggested,
        because it would overwrite other values or have no effect.
        """
        if is_argument(path, self.overridden):
            return None
        parts = list(_PART.finditer(path))
        key = parts.pop(0)[0] if parts else ""
        value = self.written.get(key) if parts else None
        if not value:
            return ""
        # Pulumi cannot set a part of a string or a secret: it replaces the whole value.
        if key in {*self.secret_keys, *self.texts}:
            return None
        return _obstacle_inside(value, parts)


def _obstacle_inside(value: Any, parts: Iterable[re.Match[str]]) -> str | None:
    for part in parts:
        if isinstance(value, bool):
            return part.string[: part.start()]
        if isinstance(value, list) and part["index"]:
            value = dict(enumerate(value)).get(int(part["index"]))
        elif isinstance(value, dict) and not part["index"]:
            value = value.get(part["quoted"] or part["name"])
        elif value is not None:
            return None
    return ""
