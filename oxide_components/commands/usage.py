"""Explains an invalid command line, and names the command that the user probably wants."""

import argparse
from collections.abc import Collection, Sequence
from difflib import get_close_matches
from typing import Final, NoReturn

from oxide_components.messages.own_command import spelled
from oxide_components.messages.redaction import show, without_credentials

_ADVICE: Final = {
    ("up", "apply", "deploy"): "to create or change the cluster, run `pulumi up`",
    ("create",): "`oxide new prod` creates a project, and `pulumi up` creates its cluster",
    ("preview", "diff"): "run `pulumi preview`, or `oxide plan` for the effect on each node",
    ("destroy", "down", "delete"): "to delete the whole cluster, run `pulumi destroy`",
    ("upgrade", "update"): "change a version's setting, and run `pulumi up` (docs/upgrades.md)",
    ("scale",): "change a setting such as workers, and run `pulumi up` (docs/scaling.md)",
    ("backup",): "settings control backups: read `oxide docs backups`",
    ("restore",): "a setting controls restores: read `oxide docs restore`",
    ("kubeconfig", "talosconfig"): 'run `eval "$(oxide access)"`',
    ("nodes", "health", "list", "ls"): "run `oxide status`",
    ("pv", "pvc", "pvs", "pvcs", "storage", "disks"): "run `oxide volumes`",
    ("doctor",): "run `oxide diagnose`",
}
_OF_PULUMI: Final = ("cancel", "install", "login", "logout", "refresh", "stack", "state", "whoami")
_ADVICE_BY_WORD: Final = {
    **{word: advice for words, advice in _ADVICE.items() for word in words},
    **{word: f"run `pulumi {word}`" for word in _OF_PULUMI},
}
_OF_PULUMI_CONFIG: Final = ("get", "rm", "rm-all", "set", "set-all")


class Parser(argparse.ArgumentParser):
    """Reports a mistake in one line with a next step, and exits with 2."""

    def error(self, message: str) -> NoReturn:
        for action in self._actions:
            if message == f"the following arguments are required: {action.metavar or action.dest}":
                self.reject(f"{action.metavar or action.dest} is missing", f"add it: {action.help}")
        self.reject(message, f"see `{self.prog} --help`")

    def reject(self, reason: str, fix: str) -> NoReturn:
        self.exit(2, without_credentials(f"{self.prog}: {reason}; {spelled(fix)}\n"))

    @property
    def commands(self) -> dict[str, Parser]:
        # argparse has no public way to list subcommands or flags.
        return next(action.choices for action in self._actions if isinstance(action.choices, dict))

    def reject_command(self, arguments: Sequence[str]) -> NoReturn:
        """Explain a command line that does not begin with a command."""
        word = arguments[0].partition("=")[0]
        if word.startswith("-"):
            if name := next((name for name in arguments if name in self.commands), None):
                self.reject(f"{show(word)} is before the command", f"put it after `oxide {name}`")
            self.reject(f"{show(word)} is not a command", "list the commands with `oxide help`")
        advice = _ADVICE_BY_WORD | {
            name: f"did you mean `oxide {name}`?" for name in (*self.commands, "help", "version")
        }
        fix = advice.get(_closest(word, advice), "list the commands with `oxide help`")
        self.reject(f"{show(word)} is not a command", fix)

    def reject_extra(self, args: argparse.Namespace, extra: str) -> NoReturn:
        """Explain the first argument that a subcommand does not take. Values may be secrets."""
        if args.command == "config" and args.node in _OF_PULUMI_CONFIG:
            fix = f"for the stack's settings, use `pulumi config {args.node}`"
            self.reject("this command shows a node's machine config", fix)
        word = extra.partition("=")[0]
        if not word.startswith("-"):
            reason = f"unexpected argument {show(word)}"
            if "stack" in args and not args.stack:
                self.reject(reason, f"did you mean --stack {show(word)}?")
            self.error(reason)
        flags = [flag[2:] for action in self._actions for flag in action.option_strings]
        if flag := _closest(word.lstrip("-"), flags):
            self.reject(f"unknown flag {show(word)}", f"did you mean --{flag}?")
        self.error(f"unknown flag {show(word)}")


def _closest(word: str, names: Collection[str]) -> str:
    """Return the name that a word misspells or abbreviates, or ""."""
    similar = get_close_matches(word.lower(), names, cutoff=0.7)
    longer = [name for name in names if word and name.startswith(word)]
    return next(iter(similar + longer), "")
