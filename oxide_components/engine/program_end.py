"""
Runs code after a Pulumi program has declared all its resources.

The SDK has no event for that. After a program's last statement, its task waits in `wait_for_rpcs`
for all Outputs. If that goes unnoticed, a timeout takes its place.
"""

import asyncio
import inspect
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import grpc
import pulumi
from pulumi.runtime.stack import run_in_stack, wait_for_rpcs

from .program_data import program_data

_LIBRARIES = (*asyncio.__path__, *grpc.__path__, *pulumi.__path__, str(Path(__file__).parents[1]))
"""The path of `pulumi` is also a prefix of those of the providers' SDKs."""


def at_program_end[T](
    function: Callable[[], T], *, or_when: Callable[[], bool] = bool, timeout: float = 10.0
) -> pulumi.Output[T]:
    """
    Call `function` when the program's own code and its tasks have finished, and return the result
    as an Output.

    An ordinary `apply` can run too early, because a blocking call such as `hcloud.get_image` runs
    the event loop in the middle of the program. A program that awaits gets `timeout` seconds,
    because it may be waiting for this very output.

    If `or_when` is given, `function` is called earlier, as soon as `or_when` returns true. If both
    the program and `function` raise, the program's error is the one that Pulumi reports.
    """
    stack = pulumi.runtime.get_root_resource()
    # A component for other languages has no stack, and its task goes on to wait for its outputs.
    caller = running_task() if stack else None
    outcome = program_data("outcome")
    if stack and not outcome:
        outcome["error"] = None
        _keep_error_of(stack)

    async def call() -> T:
        end = time.monotonic() + timeout
        while not or_when() and (unfinished := _unfinished(caller)):
            is_over = outcome.get("error") or time.monotonic() > end
            if is_over and not _is_blocked(unfinished):
                break
            await asyncio.sleep(0.01)
        try:
            return function()
        except pulumi.RunError as error:
            raise (outcome.get("error") or error) from None

    return pulumi.Output.from_input(call())


def running_task() -> asyncio.Task[Any] | None:
    """Return the caller's task. None outside of an event loop."""
    try:
        return asyncio.current_task()
    except RuntimeError:
        return None


@contextmanager
def keeping_error() -> Iterator[None]:
    """Keep an error for `at_program_end`, also under `pulumi.runtime.test`, where no stack ends."""
    try:
        yield
    except pulumi.RunError as error:
        program_data("outcome")["error"] = error
        raise


def _keep_error_of(stack: Any) -> None:
    """
    Keep the program's error, which the SDK drops if an Output fails too.

    The SDK registers the stack's outputs while that error propagates.
    """
    register = stack.register_outputs

    def register_outputs(outputs: pulumi.Inputs) -> None:
        error = sys.exception()
        # Raising `sys.exit(0)` again would end the run as a success, and Pulumi would delete every
        # resource that is not registered yet.
        is_success = not error or (isinstance(error, SystemExit) and not error.code)
        if not is_success:
            program_data("outcome")["error"] = error
        register(outputs)

    stack.register_outputs = register_outputs


def _unfinished(caller: asyncio.Task[Any] | None) -> asyncio.Task[Any] | None:
    """Return a task that may still declare resources, or None."""
    if caller and not caller.done() and not _awaits(caller, wait_for_rpcs):
        return caller
    others = asyncio.all_tasks() - {asyncio.current_task()}
    running = (task for task in others if not _awaits(task, wait_for_rpcs))
    return next(filter(_runs_program, running), None)


def _runs_program(task: asyncio.Task[Any]) -> bool:
    """The SDK does not wait for a task that the program has started, and deletes its resources."""
    coroutine = task.get_coro()
    if not inspect.iscoroutine(coroutine):
        return False
    is_library = coroutine.cr_code.co_filename.startswith(_LIBRARIES)
    awaits_program = _awaits(task, run_in_stack) or coroutine.cr_code is asyncio.to_thread.__code__
    return not is_library or awaits_program or _is_blocked(task)


def _is_blocked(task: asyncio.Task[Any]) -> bool:
    """Return whether another task is in a blocking call, which runs the event loop meanwhile."""
    return getattr(task.get_coro(), "cr_running", False)


def _awaits(task: asyncio.Task[Any], function: Callable[..., Any]) -> bool:
    coroutine: Any = task.get_coro()
    while code := getattr(coroutine, "cr_code", None):
        if code is function.__code__:
            return True
        coroutine = coroutine.cr_await
    return False
