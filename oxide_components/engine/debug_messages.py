"""
Drops debug messages in the program if Pulumi would not show them.

Pulumi's SDK sends five debug messages for each resource, and blocks on each request. That takes a
tenth of a run without changes.
"""

import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import pulumi

_SHOWS_DEBUG: Final = re.compile(r"--(debug|verbose|event-log)|-[a-zA-Z]*[dv]")
"""Matches the options with which Pulumi shows or stores debug messages."""

_VARIABLES: Final = ("PULUMI_OPTION_DEBUG", "PULUMI_OPTION_VERBOSE", "PULUMI_OPTION_EVENT_LOG")
"""The same options as environment variables."""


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
