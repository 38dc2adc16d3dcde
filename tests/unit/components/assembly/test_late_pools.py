"""A composed program that has not ended well never removes the nodes of a pool."""

import asyncio
import sys
import time
from collections.abc import Callable
from typing import Any

import pulumi
import pulumi_hcloud as hcloud
import pytest
from pulumi.runtime import settings
from pulumi.runtime.stack import run_in_stack

import oxide_components as oxide
from oxide_components.components.assembly import composition
from oxide_components.provider.identity import cluster_identity as identity
from oxide_components.provider.identity.cluster_identity import ClusterIdentity
from tests.support import recording
from tests.support.composed_cluster import compose, declare_control_plane
from tests.support.engine import Engine, FailedError
from tests.support.failed_program import program_failure
from tests.support.recording import record

pytestmark = pytest.mark.usefixtures("offline")


@pytest.fixture(autouse=True)
def _short_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(composition, "_PROGRAM_TIMEOUT", 1.0)


def test_a_program_that_fails_before_its_last_pool_creates_nothing() -> None:
    def program() -> None:
        compose()
        raise pulumi.RunError("the user's own error")

    assert program_failure(program) == (["the user's own error"], [])


def test_a_slow_program_is_awaited() -> None:
    def program() -> None:
        plane, end = compose(), time.monotonic() + 2
        while time.monotonic() < end:
            hcloud.get_images(with_selector="os=talos")
        oxide.WorkerPool("late", {"control_plane": plane, "count": 1})

    (line,), created = program_failure(program)

    assert line.startswith("WorkerPool late is declared after the CiliumRelease")
    assert created == []


def test_an_asynchronous_program_is_awaited() -> None:
    async def program() -> None:
        plane = compose()
        for _ in range(20):
            await asyncio.sleep(0.1)
        oxide.WorkerPool("late", {"control_plane": plane, "count": 1})

    def hosted() -> None:
        settings.set_root_resource(None)
        loop = recording.shared_loop()
        loop.run_until_complete(run_in_stack(program))

    recorder = recording.prepare()
    with pytest.raises(pulumi.RunError, match="declared after the CiliumRelease"):
        hosted()
    while tasks := asyncio.all_tasks(recording.shared_loop()):
        recording.shared_loop().run_until_complete(asyncio.wait(tasks, timeout=30))

    assert recorder.of_type("oxide:index:Roster") == []


def test_an_incomplete_program_that_exits_with_0_fails() -> None:
    """After a success, Pulumi would delete the whole cluster."""
    (line,), _ = program_failure(lambda: declare_control_plane() and sys.exit(0))

    assert "is not part of a complete cluster" in line


def _identity(program: Callable[[], object]) -> dict[str, Any]:
    return record(lambda: program() and None).named("c-cp-identity").inputs


def test_a_program_that_waits_for_its_cluster_runs_but_removes_only_an_empty_pool(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def waiting(**pools: int) -> dict[str, Any]:
        def program() -> None:
            plane = compose(pools={name: {"count": count} for name, count in pools.items()})
            hcloud.get_images(with_selector=plane.endpoint)

        return _identity(program)

    monkeypatch.setattr(identity, "client_problem", lambda _: None)
    monkeypatch.setattr(identity, "config_refusals", lambda *_: [])
    both, without = waiting(web=1, db=1), waiting(web=1)
    empty, ended = waiting(web=1, db=0), _identity(lambda: compose(pools={"web": {"count": 1}}))
    monkeypatch.delenv("HCLOUD_TOKEN")
    engine = Engine(ClusterIdentity)
    engine.up(both)

    with pytest.raises(FailedError, match=r"has not declared the pool db.*a count of 0"):
        engine.up(without)
    assert not engine.previewed(ended)
    engine.up(empty)
    engine.up(without)
