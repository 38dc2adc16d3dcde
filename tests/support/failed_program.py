"""Runs a Pulumi program that must fail."""

import asyncio
import logging
from collections.abc import Callable

import pulumi
import pytest

from oxide_components.engine.stack_traces import limited_stack_traces
from tests.support import recording

# As in Pulumi's host: after a program has failed, each of its outputs would log the error.
logging.getLogger("asyncio").setLevel(logging.CRITICAL)


@limited_stack_traces()
def program_failure(program: Callable[[], object]) -> tuple[list[str], list[str]]:
    """Return the lines of the program's error, and the resources that it has created."""
    recorder = recording.prepare()
    with pytest.raises(pulumi.RunError) as failure:
        recording.run_program(program)
    finish_requests()
    created = [resource for resource in recorder.registrations if resource.custom]
    names = [
        resource.name for resource in created if not resource.type.startswith("pulumi:providers:")
    ]
    return str(failure.value).split("\n  "), names


def finish_requests() -> None:
    """A failed program's open requests could still create resources, or fail the next test."""
    loop = recording.shared_loop()
    while tasks := asyncio.all_tasks(loop):
        assert loop.run_until_complete(asyncio.wait(tasks, timeout=30))[0]
