"""
Disables the debug messages of the Pulumi SDK when Pulumi would not show them anyway.

The SDK sends five debug messages to the engine for each resource, and waits for each one to be
delivered. In a run that changes nothing, that takes a tenth of the total time.
"""

import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import pulumi

_SHOWS_DEBUG: Final = re.compile(r"--(debug|verbose|event-log)|-[a-zA-Z]*[dv]")
"""Matches the `pulumi` command-line options that show or store debug messages."""

_VARIABLES: Final = ("PULUMI_OPTION_DEBUG", "PULUMI_OPTION_VERBOSE", "PULUMI_OPTION_EVENT_LOG")
"""The environment variables that set `--debug`, `--verbose` and `--event-log` for `pulumi`."""


def drop_hidden_debug_messages() -> None:
    """Disable `pulumi.log.debug` if the engine is known to run without debug output."""
    if hides_debug(_engine_command()) and not any(map(os.environ.get, _VARIABLES)):
        pulumi.log.debug = lambda *_args, **_kwargs: None


def hides_debug(command: Sequence[str]) -> bool:
    """Return whether a command line runs `pulumi` without any option that shows debug messages."""
    is_pulumi = bool(command) and Path(command[0]).name == "pulumi"
    return is_pulumi and not any(map(_SHOWS_DEBUG.match, command[1:]))


def _engine_command() -> list[str]:
    """
    Return the command line of the Pulumi engine, which is this process's grandparent.

    The result is empty on systems without /proc.
    """
    try:
        engine = Path(f"/proc/{os.getppid()}/stat").read_bytes().rpartition(b")")[2].split()[1]
        return Path(f"/proc/{int(engine)}/cmdline").read_text(errors="replace").split("\0")
    except OSError:
        return []
