"""
What lifts the protection of a cluster, said beside Pulumi's refusal to destroy it: its text does not know Oxide's settings.

While a destroy is planned, the engine asks the plugin for nothing and only hands over the provider's configuration.
"""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from .orphans import processes
from .progress import log_warning

# Terminals cut what comes later.
_ADVICE = (
    "`pulumi config set deletionProtection false && pulumi up` lets `pulumi destroy` delete this cluster. "
    "Where a program sets deletionProtection, change it there, then run `pulumi up`"
)

_NAMES = {"destroy", "down", "dn"}
"""All names of Pulumi's command."""

_SWITCHES = {
    *("-e", "--emoji", "-Q", "--fully-qualify-stack-names", "--disable-integrity-checking"),
    *("--logflow", "--logtostderr", "--non-interactive"),
}
"""Options before Pulumi's command that take no value; all others there do."""

_IN_PARTS = ("-t", "--target", "-x", "--exclude", "--ignore-protect")
"""How options begin with which protected resources are left out, or none is."""


def explain_protection() -> None:
    """Say what to do if the engine was started to destroy the whole stack."""
    if destroys_all(engine_command()):
        log_warning(None, _ADVICE)


def engine_command() -> list[str]:
    """Return the command line of the engine that has started this plugin."""
    return _words(os.getppid())


def destroys_all(command: Sequence[str]) -> bool:
    """Whether this is `pulumi destroy` for everything in the stack."""
    words = list(command[1:])
    while words and words[0].startswith("-"):
        option = words.pop(0)
        is_alone = "=" in option or option in _SWITCHES
        if not is_alone and (option.startswith("--") or len(option) == 2):
            del words[:1]
    return bool(words) and words[0] in _NAMES and not any(w.startswith(_IN_PARTS) for w in words)


def _words(process: int) -> list[str]:
    """The command of a process, word by word."""
    with suppress(OSError):
        return Path(f"/proc/{process}/cmdline").read_text(errors="replace").split("\0")
    # Elsewhere only the whole line is known, in which a message falls into its words.
    lines = (line.split() for line in processes().splitlines())
    return next((words for number, *words in lines if number == str(process)), [])
