"""Reads options from the engine's command line. Pulumi does not pass them to a provider."""

import csv
import os
import re
from collections.abc import Sequence
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import Final

from oxide_components.common.process.orphans import processes

_SHORT_SWITCHES: Final = "defjyQ"
"""These options take no value, so another option can follow in the same word, as in `-yt`."""


def option_values(command: Sequence[str], name: str, letter: str = "") -> list[str]:
    """Return the values of an option, from the command line or else from its variable."""
    values = []
    for word, following in pairwise([*command, ""]):
        match = re.fullmatch(f"--{name}(?:=(.*))?", word)
        if letter and not match:
            match = re.fullmatch(f"-[{_SHORT_SWITCHES}]*{letter}=?(.*)", word)
        if match:
            values.append(match[1] or following)
    return values or [value for row in csv.reader(_variable(name).splitlines()) for value in row]


def has_switch(command: Sequence[str], name: str) -> bool:
    value = _variable(name)
    for word in command:
        option, _, given = word.partition("=")
        if option == f"--{name}":
            value = given or "true"
    return value.lower() in ("true", "t", "1")


def matches_urn(patterns: Sequence[str], urn: str) -> bool:
    """Match as Pulumi does: `**` stands for any text, and `*` for text without a colon."""
    return any(
        re.fullmatch(re.escape(pattern).replace(r"\*\*", ".*").replace(r"\*", "[^:]*"), urn)
        for pattern in patterns
    )


def _variable(name: str) -> str:
    return os.environ.get(f"PULUMI_OPTION_{name.upper().replace('-', '_')}", "")


_NAMES = {"destroy", "down", "dn"}
"""The name and the aliases of `pulumi destroy`."""

_SWITCHES = {
    *("-e", "--emoji", "-Q", "--fully-qualify-stack-names", "--disable-integrity-checking"),
    *("--logflow", "--logtostderr", "--non-interactive"),
}
"""
Pulumi's global command-line options that take no value. Every other global option takes a value.
"""


def engine_command() -> list[str]:
    """Return the command line of the engine that has started this plugin."""
    return _words(os.getppid())


def is_destroy(command: Sequence[str]) -> bool:
    words = list(command[1:])
    while words and words[0].startswith("-"):
        option = words.pop(0)
        is_alone = "=" in option or option in _SWITCHES
        if not is_alone and (option.startswith("--") or len(option) == 2):
            del words[:1]
    return bool(words) and words[0] in _NAMES


def _words(process: int) -> list[str]:
    """Return the command-line arguments of the process with this PID."""
    with suppress(OSError):
        return Path(f"/proc/{process}/cmdline").read_text(errors="replace").split("\0")
    # Without /proc, split the output of ps. This also splits arguments that contain spaces.
    lines = (line.split() for line in processes().splitlines())
    return next((words for number, *words in lines if number == str(process)), [])
