"""
`oxide_components.testing` for the project's own tests: with fixed versions, and with outputs that
a test can resolve after the program has ended.

Mocks prove only the wiring: names, parents, options and inputs. tests/lab covers the providers'
checks, diffs and replacements.
"""

import asyncio
import atexit
from collections.abc import Callable
from typing import Any

import pulumi
import pytest
from pulumi.runtime import mocks, test

from oxide_components import testing
from oxide_components.engine.program_end import keeping_error
from oxide_components.engine.stack_traces import limited_stack_traces
from oxide_components.testing import Registration
from oxide_components.testing.values import (
    CLIENT_CONFIGURATION,
    FACTS,
    IMAGES,
    JOIN,
    KUBECONFIG,
    MACHINE_SECRETS,
    snake,
)
from oxide_components.testing.values import plain as _plain

__all__ = [
    "CLIENT_CONFIGURATION",
    "FACTS",
    "IMAGES",
    "KUBECONFIG",
    "MACHINE_SECRETS",
    "Registration",
    "_plain",
    "snake",
]

IDENTITY = {
    "contract": "v1.13",
    "talos_version": "v1.13.9",
    "kubernetes_version": "1.35.4",
    "cilium_version": "1.19.6",
    "safe_defaults": [],
}
"""The values that the plugin fills in, for a cluster that is not encrypted by default."""


class Recorder(testing.Recorder):
    """Also keeps every invoke."""

    has_fakes = True
    """The program sends its requests and runs talosctl, so a test has to fake what they reach."""

    def __init__(self) -> None:
        super().__init__(_ProviderMocks(self))
        self.invokes: list[tuple[str, dict[str, Any]]] = []


class _ProviderMocks(testing.Mocks):
    def __init__(self, recorder: Recorder) -> None:
        self._recorder = recorder

    def new_resource(self, args: mocks.MockResourceArgs) -> tuple[str, dict[str, Any]]:
        id_, outputs = super().new_resource(args)
        if args.typ == "oxide:index:ClusterIdentity":
            outputs = args.inputs | IDENTITY | {"admin_cidrs": ["203.0.113.7/32"]}
        elif args.typ == "pulumi:pulumi:StackReference":
            outputs["outputs"] = {"join": JOIN}
        return id_, outputs

    def call(self, args: mocks.MockCallArgs) -> dict[str, Any]:
        self._recorder.invokes.append((args.token, args.args))
        return super().call(args)


def skip_hetzner_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Validate settings without Hetzner, which a program under `Recorder` would otherwise ask."""
    monkeypatch.setattr("oxide_components.settings.cluster_config._hetzner", lambda _: None)


def prepare() -> Recorder:
    """Put a fresh recorder in place of the engine."""
    shared_loop()
    recorder = Recorder()
    mocks.set_mocks(recorder.mocks, project="oxide", stack="test", preview=False, monitor=recorder)
    return recorder


def record(build: Callable[[], object]) -> Recorder:
    """Run `build` as a Pulumi program under mocks and return what it registered."""
    # The SDK would spend a third of the time on the call stack of each resource.
    with limited_stack_traces():
        return record_with_stack_traces(build)


def record_with_stack_traces(build: Callable[[], object]) -> Recorder:
    recorder = prepare()
    run_program(build)
    return recorder


def run_program(build: Callable[[], object]) -> None:
    """Run `build` and discard its result, which Pulumi would try to resolve."""

    @test
    def run() -> None:
        # Report the program's error as in a real run, where the end of the stack keeps it.
        with keeping_error():
            build()

    run()


def resolve(output: pulumi.Output[Any]) -> tuple[Any, bool]:
    """Value of an output of the finished program, and whether it is secret."""

    async def both() -> tuple[Any, bool]:
        return await output.future(), await output.is_secret()

    return shared_loop().run_until_complete(both())


_LOOP: list[asyncio.AbstractEventLoop] = []


def shared_loop() -> asyncio.AbstractEventLoop:
    # Share one event loop among all tests, because Pulumi never closes the loops that it creates.
    if not _LOOP:
        _LOOP.append(asyncio.new_event_loop())
        atexit.register(_LOOP[0].close)
    asyncio.set_event_loop(_LOOP[0])
    return _LOOP[0]
