"""
Checks that `program_end` works with the installed Pulumi SDK.

The SDK has no public way to observe the end of a program, so `program_end` inspects its coroutines.
After a change in the SDK, a running or failed program could look like one that has succeeded.
"""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from contextvars import copy_context
from typing import Any

import pulumi

from oxide_components.common.private_names import UnsupportedVersionError

from .program_end import has_ended


def require_program_end() -> None:
    """Raise UnsupportedVersionError unless `has_ended` sees the late error of a sample program."""
    # The SDK keeps a run in context variables, so the sample does not affect the real program.
    # In an empty context, its settings would become the defaults of all threads.
    with ThreadPoolExecutor(max_workers=1) as thread:
        is_seen = thread.submit(copy_context().run, asyncio.run, _sees_late_error()).result()
    if not is_seen:
        raise UnsupportedVersionError("pulumi", "the way in which run_in_stack runs a program")


class _SampleError(Exception):
    pass


class _SilentEngine:
    def Log(self, _request: object) -> None:  # noqa: N802  the wire's name
        pass


async def _sees_late_error() -> bool:
    errors: list[Exception] = []

    async def program() -> None:
        has_ended(stuck_after=60, timeout=60).recover(errors.append)  # type: ignore[arg-type]
        # Give `has_ended` the chance to answer too early.
        for _ in range(20):
            await asyncio.sleep(0)
        raise _SampleError

    engine: Any = _SilentEngine()
    with suppress(Exception):
        pulumi.runtime.reset_options("oxide", "check", engine_address=engine)
        await pulumi.runtime.run_in_stack(program)
    return any(isinstance(error, _SampleError) for error in errors)
