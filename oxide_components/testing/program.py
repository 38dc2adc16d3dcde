"""Runs a whole program under mocks, as Pulumi's Python host does under the engine."""

import asyncio
import os
import runpy
import sys
from collections.abc import Callable, Coroutine, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir, contextmanager, nullcontext
from functools import partial
from logging import ERROR, WARNING, Handler, Logger, LogRecord
from pathlib import Path
from typing import Any

import pulumi
from pulumi.runtime.settings import set_root_resource

from .mocks import Mocks
from .recorder import Recorder
from .stack_config import stack_config


def run(
    program: str | os.PathLike[str] | Callable[[], object],
    *,
    stack: str | None = None,
    config: Mapping[str, Any] | None = None,
    mocks: Mocks | None = None,
) -> Recorder:
    """
    Run a program as the first `pulumi up` of a stack, and return what it has declared.

    Args:
        program: The path of a project's `__main__.py`, or a function that declares resources.
        stack: The name of the stack. With a path, the stack's file is read too. Default: `test`,
            without a file.
        config: Values that replace top-level keys of the stack's config.

    Raises the program's error. Invalid settings and arguments raise `pulumi.RunError`.
    """
    folder = None
    main = program
    if not callable(main):
        file = Path(main).resolve(strict=True)
        folder = file.parent
        main = partial(runpy.run_path, str(file), run_name="__main__")
    settings = stack_config(folder, stack, config or {})
    recorder = Recorder(mocks or Mocks())
    log = _Log()

    async def hosted() -> None:
        # The SDK keeps all of this in context variables, so it ends with the task.
        pulumi.runtime.reset_options()
        pulumi.runtime.set_all_config(settings.values, settings.secret_keys)
        pulumi.runtime.set_mocks(
            recorder.mocks, settings.project, stack or "test", False, log.logger, recorder
        )
        # Replace the stack of `set_mocks`, whose outputs are registered before the program runs.
        set_root_resource(None)  # type: ignore[arg-type]
        try:
            await pulumi.runtime.run_in_stack(main)  # type: ignore[arg-type]
        except SystemExit as end:
            if end.code:
                log.errors = log.errors or [f"the program has exited with {end.code}"]

    with _inside(folder) if folder else nullcontext():
        _in_own_loop(hosted())
    if log.errors:
        raise pulumi.RunError("\n".join(log.errors))
    recorder.warnings = log.warnings
    return recorder


class _Log(Handler):
    """Collects the messages that the program sends to the engine."""

    def __init__(self) -> None:
        super().__init__()
        self.errors: list[str] = []
        self.warnings: list[str] = []
        self.logger = Logger(__name__, WARNING)
        self.logger.addHandler(self)

    def emit(self, record: LogRecord) -> None:
        (self.errors if record.levelno >= ERROR else self.warnings).append(record.getMessage())


@contextmanager
def _inside(folder: Path) -> Iterator[None]:
    """Enter a project. Its modules are unloaded afterwards, because they can declare resources."""
    loaded = {*sys.modules}
    sys.path.insert(0, str(folder))
    try:
        with chdir(folder):
            yield
    finally:
        sys.path.remove(str(folder))
        for name in sys.modules.keys() - loaded:
            package = name.partition(".")[0]
            file = Path(getattr(sys.modules[name], "__file__", None) or "")
            is_own = file == folder / f"{package}.py" or file.is_relative_to(folder / package)
            if is_own and package != "oxide_components":
                del sys.modules[name]


def _in_own_loop(main: Coroutine[Any, Any, None]) -> None:
    """Run a coroutine, and leave no task, thread or event loop behind."""
    loops: list[asyncio.AbstractEventLoop] = []

    def prepare_thread() -> None:
        # Otherwise Pulumi's mocks create a loop in each thread, and never close it.
        loops.append(loop := asyncio.new_event_loop())
        asyncio.set_event_loop(loop)

    try:
        # With a factory, the runner leaves the current loop alone, which other tests may use.
        with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
            runner.get_loop().set_default_executor(ThreadPoolExecutor(initializer=prepare_thread))
            # One error fails many outputs. It is raised once, and not also logged for each.
            runner.get_loop().set_exception_handler(lambda *_: None)
            runner.run(main)
    finally:
        for loop in loops:
            loop.close()
