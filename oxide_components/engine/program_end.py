"""Runs code after a Pulumi program has declared all its resources."""

import asyncio
import inspect
import time
import traceback
from collections.abc import Callable, Iterator
from itertools import dropwhile
from types import FrameType
from typing import Any, TypeVar

import pulumi

_T = TypeVar("_T")

_RUNTIME_PACKAGES = ("asyncio", "pulumi", "grpc", "oxide_components")


def at_program_end(
    function: Callable[[], _T], *, or_when: Callable[[], bool] = bool, timeout: float = 10.0
) -> pulumi.Output[_T]:
    """
    Call `function` when the Pulumi program's own code has finished, and return the result as an
    Output.

    An ordinary `apply` can run too early, because a blocking call such as `hcloud.get_image` runs
    the event loop in the middle of the program. A program that awaits gets `timeout` seconds,
    because it may be waiting for this very output.

    If `or_when` is given, `function` is called earlier, as soon as `or_when` returns true. If both
    the program and `function` raise, the program's error is the one that Pulumi reports.
    """
    program = running_program()

    async def call() -> _T:
        end = time.monotonic() + timeout
        while not or_when() and (unfinished := _unfinished(program)):
            if not _is_blocked(unfinished) and time.monotonic() > end:
                break
            await asyncio.sleep(0.01)
        try:
            return function()
        except pulumi.RunError as error:
            raise (_error_of(_main_coroutine(program)) or error) from None

    return pulumi.Output.from_input(call())


def has_ended(*, stuck_after: float, timeout: float) -> pulumi.Output[bool]:
    """
    Wait for the end of the program's own code, and fail with the program's error if it has one.

    The result is false unless the end is certain:

    - One call has blocked the program for `stuck_after` seconds, or `timeout` seconds have passed.
      The program may be waiting for this very output.
    - The caller runs in a task, a thread or an `apply`, which the program need not wait for.
    - The program has left a task running.

    Call `program_end_check.require_program_end` first.
    """
    program = running_program()
    end = time.monotonic() + timeout

    async def wait() -> bool:
        last = None
        stuck_at = end
        main = _main_coroutine(program)
        while (place := _place_of(main)) is not None:
            if place != last:
                last = place
                stuck_at = time.monotonic() + stuck_after
            if time.monotonic() > min(stuck_at, end):
                return False
            await asyncio.sleep(0.01)
        if error := _error_of(main):
            raise error
        return main is program and _is_main(main) and not _users_task()

    return pulumi.Output.from_input(wait())


def running_program() -> Any:
    """Return the coroutine of the caller's task. None outside of an event loop."""
    try:
        task = asyncio.current_task()
    except RuntimeError:
        return None
    return task and task.get_coro()


def _coroutines() -> Iterator[Any]:
    """Yield the coroutines of the other tasks, except those of compiled code."""
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    return filter(inspect.iscoroutine, (task.get_coro() for task in tasks))


def _is_blocked(coroutine: Any) -> bool:
    return getattr(coroutine, "cr_running", False)


def _is_main(coroutine: Any) -> bool:
    """Return whether the SDK runs the program in this coroutine. False while it is blocked."""
    sdk_globals = pulumi.runtime.run_in_stack.__globals__
    return any(frame.f_globals is sdk_globals for frame in _awaiting(coroutine))


def _main_coroutine(program: Any) -> Any:
    """Return the coroutine in which the SDK runs the program, or else `program`."""
    if _is_main(program):
        return program
    return next(filter(_is_main, _coroutines()), program)


def _users_task() -> Any:
    """Return a coroutine besides the main one that runs the user's code, or None."""
    for coroutine in _coroutines():
        if coroutine.cr_code is asyncio.to_thread.__code__:
            return coroutine
        if not (all(map(_is_runtime, _awaiting(coroutine))) or _is_main(coroutine)):
            return coroutine
    return None


def _is_runtime(frame: FrameType) -> bool:
    return str(frame.f_globals.get("__name__")).startswith(_RUNTIME_PACKAGES)


def _unfinished(program: Any) -> Any:
    """Return a coroutine that may still declare resources, or None."""
    if _is_blocked(program):
        return program
    main = _main_coroutine(program)
    if not _is_main(main):
        return next(filter(_is_blocked, _coroutines()), None)
    if _place_of(main) is not None:
        return main
    return None if _error_of(main) else _users_task()


def _place_of(program: Any) -> list[object] | None:
    """Return a value that changes when the program makes progress, or None once it has ended."""
    if _is_blocked(program):
        # A blocking call runs the event loop, so the call is on the stack, outside of the loop.
        stack = (frame for frame, _ in traceback.walk_stack(None))
        callers = dropwhile(lambda frame: not _is_event_loop(frame), stack)
        return [frame for frame in callers if not _is_event_loop(frame)]
    frames = list(_awaiting(program))
    # The SDK awaits an asynchronous program in an inner function of `run_in_stack`.
    inner_functions = pulumi.runtime.run_in_stack.__code__.co_consts
    if any(frame.f_code in inner_functions for frame in frames):
        return [(frame, frame.f_lasti) for frame in frames]
    return None


def _is_event_loop(frame: FrameType) -> bool:
    return frame.f_globals.get("__package__") == "asyncio"


def _error_of(program: Any) -> BaseException | None:
    """
    Return the exception with which the program has failed, or None.

    The Pulumi SDK delays raising that exception until its open requests have finished, so it is
    read from the local variables of the SDK's coroutines.
    """
    for frame in _awaiting(program):
        for value in frame.f_locals.values():
            # Raising `sys.exit(0)` early would end the run as a success, and Pulumi would delete
            # every resource that is not registered yet.
            is_success = isinstance(value, SystemExit) and not value.code
            if isinstance(value, BaseException) and not is_success:
                return value
    return None


def _awaiting(coroutine: Any) -> Iterator[FrameType]:
    while frame := getattr(coroutine, "cr_frame", None):
        yield frame
        coroutine = coroutine.cr_await
