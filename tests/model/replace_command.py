"""`oxide replace` in the model."""

import contextlib
import io
from collections.abc import Sequence
from typing import Any, NamedTuple
from unittest.mock import patch

from oxide_components.commands import __main__ as command_line
from oxide_components.commands import dispatch
from oxide_components.commands.replace import command  # noqa: F401  the fakes reach only loaded modules
from tests.support.fakes.pulumi.dict_life_cycle import new_run

from .program import Goal
from .state import Cli, Run
from .world import KilledError


class Result(NamedTuple):
    """The result of the command."""

    code: int | None
    """None if it was killed."""
    text: str


class _Cli(Cli):
    stack = None

    def show(self, *args: str) -> int:
        if args[0] == "preview":
            new_run().is_update = True
            self._engine._preview(self._goals, run := Run())
            return 0 if run.ok else 255
        if args[:2] == ("up", "--refresh"):
            code = 0 if self._engine.refresh().ok and self._engine.up(self._goals).ok else 255
        else:
            # While a provider's API server is down, the command refreshes as `oxide recover` does.
            code = super().show(*args)
        if self._engine.last.killed:
            raise KilledError
        return code


def oxide_replace(engine: Any, goals: Sequence[Goal], *arguments: str, typed: str = "") -> Result:
    """Run the real command with these arguments. `typed` is its standard input."""
    output = io.StringIO()
    code = None
    with (
        engine.use_fakes(),
        patch.object(dispatch, "PulumiCli", lambda *_: _Cli(engine, tuple(goals))),
        patch("sys.stdin", io.StringIO(typed)),
        contextlib.redirect_stdout(output),
        contextlib.redirect_stderr(output),
        contextlib.suppress(KilledError),
    ):
        code = command_line.main(["replace", *arguments])
    if code is None:
        engine.world.calls_until_kill = None
    return Result(code, output.getvalue())
