"""`oxide completion`: the shell script that completes commands, flags, files and pages."""

import argparse
from collections.abc import Iterator
from typing import Any, Final

import shtab

from .command_line import command_line
from .manual import pages

_PATHS: Final = {
    "directory": shtab.DIRECTORY,
    "out": shtab.DIRECTORY,
    "file": shtab.FILE,
    "age_key": shtab.FILE,
}


def completion_script(shell: str) -> str:
    parser = command_line()
    for argument in _arguments(parser):
        if argument.dest in _PATHS:
            argument.complete = _PATHS[argument.dest]
        elif argument.dest == "page":
            argument.choices = list(pages())
    return f"{shtab.complete(parser, shell)}\n"


def _arguments(parser: argparse.ArgumentParser) -> Iterator[Any]:
    """Yield the arguments of all subcommands. argparse has no public way to list them."""
    for action in parser._actions:
        if isinstance(action.choices, dict):
            for command in action.choices.values():
                yield from command._actions
