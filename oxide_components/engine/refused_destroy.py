"""
Explains how to disable deletion protection when Pulumi rejects a destroy.

Pulumi's own error about protected resources does not mention Oxide's `deletionProtection` setting.
`Configure` is the only call that the plugin receives before the engine rejects the destroy, so the
advice is logged from that call.
"""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from oxide_components.common.process.orphans import processes
from oxide_components.common.process.progress import log_warning

# The advice starts with the command to run, because terminals cut off the end of the line.
_ADVICE = (
    "`pulumi config set deletionProtection false && pulumi up` lets `pulumi destroy` delete this "
    "cluster. If your program sets deletionProtection in its code, set it to false there instead "
    "and run `pulumi up`"
)

_NAMES = {"destroy", "down", "dn"}
"""The name and the aliases of `pulumi destroy`."""

_SWITCHES = {
    *("-e", "--emoji", "-Q", "--fully-qualify-stack-names", "--disable-integrity-checking"),
    *("--logflow", "--logtostderr", "--non-interactive"),
}
"""
Pulumi's global command-line options that take no value. Every other global option takes a value.
"""

_IN_PARTS = ("-t", "--target", "-x", "--exclude", "--ignore-protect")
"""
Prefixes of the `pulumi destroy` options that limit it to some resources or that ignore protection.
"""


def explain_protection() -> None:
    """Log how to disable deletion protection if the engine is destroying the whole stack."""
    if destroys_all(engine_command()):
        log_warning(None, _ADVICE)


def engine_command() -> list[str]:
    """Return the command line of the engine that has started this plugin."""
    return _words(os.getppid())


def destroys_all(command: Sequence[str]) -> bool:
    """Return whether a command line is a `pulumi destroy` of the whole stack."""
    return is_destroy(command) and not any(word.startswith(_IN_PARTS) for word in command)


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
