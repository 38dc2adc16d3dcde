"""A composed program that has failed or not finished never removes the nodes of a pool."""

import asyncio
import sys
import threading
import time
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pulumi
import pulumi_hcloud as hcloud
import pytest
from pulumi.runtime import settings
from pulumi.runtime.stack import run_in_stack

import oxide_components as oxide
from oxide_components import testing
from oxide_components.components.assembly import composition
from oxide_components.components.base import part
from oxide_components.engine import program_end
from oxide_components.engine.properties import load
from oxide_components.provider.identity import cluster_identity
from oxide_components.provider.identity.cluster_identity import ClusterIdentity
from oxide_components.provider.nodes.resources.roster import RosterLifeCycle
from oxide_components.provider.nodes.resources.roster_props import RosterProps
from tests.support import recording
from tests.support.composed_cluster import compose, declare_control_plane
from tests.support.failed_program import finish_requests, program_failure
from tests.support.fakes.pulumi.engine import Engine, FailedError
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


@pytest.fixture
def tick(monkeypatch: pytest.MonkeyPatch) -> Callable[[], None]:
    """Time passes only between a program's calls: on a busy machine, one call can take a second."""
    times = [time.monotonic()]
    monkeypatch.setattr(program_end, "time", SimpleNamespace(monotonic=lambda: times[-1]))
    return lambda: times.append(time.monotonic())


def test_a_slow_program_is_awaited(tick: Callable[[], None]) -> None:
    def program() -> None:
        plane = compose()
        end = time.monotonic() + 2
        while time.monotonic() < end:
            tick()
            hcloud.get_images(with_selector="os=talos")
        oxide.WorkerPool("late", {"control_plane": plane, "count": 1})

    (line,), created = program_failure(program)

    assert line.startswith("WorkerPool late is declared after the CiliumRelease")
    assert created == []


def test_an_asynchronous_program_is_awaited(tick: Callable[[], None]) -> None:
    async def program() -> None:
        plane = compose()
        for _ in range(20):
            tick()
            await asyncio.sleep(0.1)
        oxide.WorkerPool("late", {"control_plane": plane, "count": 1})

    def hosted() -> None:
        settings.set_root_resource(None)
        loop = recording.shared_loop()
        loop.run_until_complete(run_in_stack(program))

    recorder = recording.prepare()
    with pytest.raises(pulumi.RunError, match="declared after the CiliumRelease"):
        hosted()
    finish_requests()

    assert recorder.of_type("oxide:index:Roster") == []


def test_an_incomplete_program_that_exits_with_0_fails() -> None:
    """After a success, Pulumi would delete the whole cluster."""
    (line,), _ = program_failure(lambda: declare_control_plane() and sys.exit(0))

    assert "is not part of a complete cluster" in line


def _identity(program: Callable[[], object]) -> dict[str, Any]:
    return record(program).named("c-cp-identity").inputs


def test_a_program_that_waits_for_its_cluster_runs_but_removes_only_an_empty_pool(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def waiting(**pools: int) -> dict[str, Any]:
        def program() -> None:
            plane = compose(pools={name: {"count": count} for name, count in pools.items()})
            hcloud.get_images(with_selector=plane.endpoint)

        return _identity(program)

    monkeypatch.setattr(cluster_identity, "client_problem", lambda _: None)
    monkeypatch.setattr(cluster_identity, "config_refusals", lambda *_: [])
    both = waiting(web=1, db=1)
    without = waiting(web=1)
    empty = waiting(web=1, db=0)
    ended = _identity(lambda: compose(pools={"web": {"count": 1}}))
    monkeypatch.delenv("HCLOUD_TOKEN")
    engine = Engine(ClusterIdentity)
    engine.up(both)

    with pytest.raises(FailedError, match=r"has not declared the pool db.*a count of 0"):
        engine.up(without)
    assert not engine.previewed(ended)
    engine.up(empty)
    engine.up(without)


def test_a_run_that_targets_only_the_roster_also_keeps_an_undeclared_pool() -> None:
    def roster(*, waits: bool, **pools: int) -> RosterProps:
        def program() -> None:
            plane = compose(pools={name: {"count": count} for name, count in pools.items()})
            if waits:
                hcloud.get_images(with_selector=plane.endpoint)

        return load(RosterProps, record(program).named("c-cp-roster").inputs)

    check = RosterLifeCycle().check
    both = roster(waits=False, web=1, db=1)
    without = roster(waits=True, web=1)
    empty = roster(waits=True, web=1, db=0)

    (refusal,) = check(both, without)
    assert "has not declared the pool db" in refusal
    assert not check(both, empty)
    assert not check(empty, without)
    assert not check(both, roster(waits=False, web=1))


class _Engine(testing.Mocks):
    """Keeps the last inputs of each type, even if the program fails."""

    def __init__(self) -> None:
        self.inputs: dict[str, Any] = {}
        self.has_identity = threading.Event()

    def new_resource(self, args: Any) -> Any:
        self.inputs[args.typ.rpartition(":")[2]] = args.inputs
        if args.typ == ClusterIdentity.type_token:
            self.has_identity.set()
        return super().new_resource(args)

    def pools_so_far(self, program: Callable[[], object]) -> list[str] | None:
        testing.run(program, mocks=self)
        assert "Roster" in self.inputs
        return self.inputs["ClusterIdentity"].get("pools_so_far")


def _in_task(body: Any) -> None:
    pulumi.run(lambda: asyncio.ensure_future(body()))


def _in_apply(body: Any) -> None:
    pulumi.Output.from_input(1).apply(lambda _: body())


@pytest.mark.parametrize(
    ("start", "pools"), [(pulumi.run, None), (_in_task, ["web"]), (_in_apply, ["web"])]
)
def test_a_program_may_await_but_only_its_main_task_finalizes_the_pools(
    start: Any, pools: list[str] | None
) -> None:
    async def body() -> None:
        plane = declare_control_plane()
        await asyncio.sleep(0.1)
        oxide.WorkerPool("web", {"control_plane": plane, "count": 1})
        oxide.CiliumRelease("cilium", {"control_plane": plane})

    assert _Engine().pools_so_far(lambda: start(body)) == pools


def test_a_component_may_come_from_a_task_that_has_ended() -> None:
    async def first_half() -> oxide.ControlPlane:
        return declare_control_plane()

    async def program() -> None:
        (plane,) = await asyncio.gather(first_half())
        hcloud.get_images(with_selector="os=talos")
        await asyncio.sleep(0.1)
        oxide.CiliumRelease("cilium", {"control_plane": plane})
        pulumi.export("length", plane.kubeconfig.apply(len))

    assert _Engine().pools_so_far(program) is None


def test_a_late_pool_in_a_task_creates_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body() -> None:
        plane = compose()
        await asyncio.to_thread(engine.has_identity.wait, 1)
        oxide.WorkerPool("late", {"control_plane": plane, "count": 1})

    monkeypatch.setattr(composition, "_PROGRAM_TIMEOUT", 60)
    engine = _Engine()
    with pytest.raises(pulumi.RunError, match="declared after the CiliumRelease"):
        engine.pools_so_far(lambda: _in_task(body))

    assert "ClusterIdentity" not in engine.inputs


def test_the_pool_list_is_not_final_while_a_task_is_running() -> None:
    def program() -> None:
        compose()
        pulumi.Output.from_input(
            asyncio.create_task(asyncio.to_thread(engine.has_identity.wait, 30))
        )

    engine = _Engine()

    assert engine.pools_so_far(program) == ["worker"]


def test_a_pool_in_an_apply_stops_a_roster_that_has_not_started() -> None:
    def program() -> None:
        plane = compose()
        plane.identity.urn.apply(
            lambda _: oxide.WorkerPool("late", {"control_plane": plane, "count": 1})
        )

    (line,), created = program_failure(program)

    assert "declared after the CiliumRelease" in line
    assert "c-cp-identity" in created
    assert not [name for name in created if name.endswith("roster")]


def test_a_program_that_awaits_its_incomplete_cluster_fails_without_hanging(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def program() -> None:
        await oxide.Network("network", {}).network_id.future()

    monkeypatch.setattr(part, "_LONGEST_AWAIT", 0.1)

    with pytest.raises(pulumi.RunError, match="is not part of a complete cluster"):
        testing.run(program)


def test_the_pool_list_is_final_despite_a_sleeping_task() -> None:
    """Oxide starts such a task itself."""

    def program() -> None:
        plane = compose()
        sleep = asyncio.create_task(asyncio.sleep(60))
        plane.identity.urn.apply(lambda _: sleep.cancel())

    assert _Engine().pools_so_far(program) is None
