"""
Reads the command line of the Pulumi engine, which tells a provider none of its options.

Add no new uses: see "Workarounds" in docs/architecture.md.
"""

import csv
import os
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, Literal

from oxide_components.common.process.process_table import arguments_of, parent_of

type Operation = Literal["update", "refresh", "destroy", "unknown"]

_OPERATIONS: Final[dict[str, Operation]] = {
    **dict.fromkeys(("up", "update", "preview", "pre", "watch"), "update"),
    **dict.fromkeys(("destroy", "down", "dn"), "destroy"),
    "refresh": "refresh",
}

_LONG_NAMES: Final = {
    "f": "skip-preview",
    "r": "refresh",
    "s": "stack",
    "t": "target",
    "x": "exclude",
}

_WITH_VALUE: Final = {
    *("stack", "target", "exclude", "replace", "target-replace", "plan", "save-plan"),
    *("C", "cwd", "c", "config", "config-file", "m", "message", "p", "parallel", "v", "verbose"),
    *("color", "memprofilerate", "otel-traces", "profiling", "tracing", "tracing-header"),
}


@dataclass(frozen=True)
class EngineCommand:
    operation: Operation = "unknown"
    """A preview counts as an update. If this is unknown, the other fields mean nothing."""
    executable: str = ""
    stack: str | None = None
    config_file: str | None = None
    targets: Sequence[str] = ()
    excludes: Sequence[str] = ()
    replacements: Sequence[str] = ()
    refreshes: bool | None = None
    """None if the command leaves that to `options.refresh` in Pulumi.yaml."""
    skips_preview: bool = False
    runs_program: bool = False
    """Whether a destroy takes the resources' options from the program instead of the state."""
    excludes_protected: bool = False
    ignores_protection: bool = False
    may_use_plan: bool = True
    """With an update plan, Pulumi fails an update whose outputs differ from its preview's."""

    @property
    def config_options(self) -> list[str]:
        """The options with which another command uses the same settings."""
        return ["--config-file", self.config_file] if self.config_file else []

    def replaces(self, urn: str) -> bool:
        return matches_urn(self.replacements, urn)


def engine_command() -> EngineCommand:
    """Return the command of the engine that has started this plugin."""
    parent = os.getppid()
    words = arguments_of(parent)
    # After `pulumi package add`, the engine starts the plugin through a language host.
    if words and words[0].endswith("pulumi-language-python") and (engine := parent_of(parent)):
        words = arguments_of(engine)
    return parse_command(words)


def parse_command(words: Sequence[str]) -> EngineCommand:
    arguments = _Arguments(words[1:])
    if arguments.subcommand not in _OPERATIONS:
        return EngineCommand()
    stacks = arguments.values("stack")
    config_files = arguments.values("config-file")
    plans = arguments.values("plan") + arguments.values("save-plan")
    return EngineCommand(
        operation=_OPERATIONS[arguments.subcommand],
        executable=words[0],
        stack=stacks[-1] if stacks else None,
        config_file=config_files[-1] if config_files else None,
        targets=arguments.values("target"),
        excludes=arguments.values("exclude"),
        replacements=arguments.values("replace") + arguments.values("target-replace"),
        refreshes=arguments.is_on("refresh") if arguments.values("refresh") else None,
        skips_preview=arguments.is_on("skip-preview"),
        runs_program=arguments.is_on("run-program")
        or _is_true(os.getenv("PULUMI_RUN_PROGRAM", "")),
        excludes_protected=arguments.is_on("exclude-protected"),
        ignores_protection=arguments.is_on("ignore-protect"),
        may_use_plan=bool(plans or arguments.is_on("strict") or os.getenv("PULUMI_EXPERIMENTAL")),
    )


def matches_urn(patterns: Sequence[str], urn: str) -> bool:
    """Match as Pulumi does: `**` stands for any text, and `*` for text without a colon."""
    return any(
        re.fullmatch(re.escape(pattern).replace(r"\*\*", ".*").replace(r"\*", "[^:]*"), urn)
        for pattern in patterns
    )


def _is_true(value: str) -> bool:
    return value.lower() in ("true", "t", "1")


class _Arguments:
    """Follows Go's pflag. Unlike argparse, it takes `--switch=false` and values such as `-x`."""

    def __init__(self, words: Sequence[str]) -> None:
        self.subcommand = ""
        self._options: dict[str, list[str]] = {}
        self._words = iter(words)
        for word in self._words:
            if word.startswith("--"):
                name, equals, value = word[2:].partition("=")
                self._add(name, value if equals else None)
            elif word.startswith("-"):
                self._add_letters(word[1:])
            elif not self.subcommand:
                self.subcommand = word

    def values(self, name: str) -> list[str]:
        """Return the values of an option, from the command line or else from its variable."""
        variable = os.environ.get(f"PULUMI_OPTION_{name.upper().replace('-', '_')}", "")
        return self._options.get(name) or next(csv.reader(variable.splitlines()), [])

    def is_on(self, name: str) -> bool:
        values = self.values(name)
        return bool(values) and _is_true(values[-1])

    def _add_letters(self, letters: str) -> None:
        for index, letter in enumerate(letters):
            name = _LONG_NAMES.get(letter, letter)
            rest = letters[index + 1 :]
            if name in _WITH_VALUE or rest.startswith("="):
                self._add(name, rest.removeprefix("=") or None)
                return
            self._add(name, None)

    def _add(self, name: str, value: str | None) -> None:
        if value is None:
            value = next(self._words, "") if name in _WITH_VALUE else "true"
        self._options.setdefault(name, []).append(value)
