"""A composed program fails as soon as it has ended without its `CiliumRelease`, and no earlier."""

import asyncio
import sys
import time
from collections.abc import Callable
from typing import Any

import pulumi
import pulumi_hcloud as hcloud
import pytest

import oxide_components as oxide
from oxide_components import testing
from oxide_components.components.base import part
from tests.support import recording
from tests.support.composed_cluster import ADMINS, compose, declare_control_plane
from tests.support.failed_program import finish_requests, program_failure

pytestmark = pytest.mark.usefixtures("offline")

INCOMPLETE = "is not part of a complete cluster"
ROSTER = "oxide:index:Roster"
TIMEOUT = 60.0


@pytest.fixture(autouse=True)
def _short_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(part, "_LONGEST_AWAIT", TIMEOUT)


def _in_awaited_task(body: Any) -> None:
    pulumi.run(lambda: asyncio.ensure_future(body()))


def _in_output(body: Any) -> None:
    pulumi.Output.from_input(body())


def _in_apply(body: Any) -> None:
    pulumi.Output.from_input(1).apply(lambda _: body())


each_start = pytest.mark.parametrize("start", [pulumi.run, _in_awaited_task, _in_output, _in_apply])


def _assert_fails_at_once(program: Callable[[], object], error: type[Exception], text: str) -> None:
    began = time.monotonic()
    with pytest.raises(error, match=text):
        testing.run(program)
    assert time.monotonic() - began < TIMEOUT


@each_start
def test_a_program_may_await_and_block_between_its_components(start: Any) -> None:
    async def body() -> None:
        plane = declare_control_plane()
        hcloud.get_images(with_selector="os=talos")
        await asyncio.sleep(0.1)
        oxide.CiliumRelease("cilium", {"control_plane": plane})

    assert testing.run(lambda: start(body)).of_type(ROSTER)


def test_a_component_may_come_from_a_task_that_has_ended() -> None:
    async def first_half() -> oxide.ControlPlane:
        return declare_control_plane()

    async def program() -> None:
        (plane,) = await asyncio.gather(first_half())
        hcloud.get_images(with_selector="os=talos")
        await asyncio.sleep(0.1)
        oxide.CiliumRelease("cilium", {"control_plane": plane})

    assert testing.run(program).of_type(ROSTER)


@each_start
def test_a_program_without_its_cilium_release_fails_when_it_ends(start: Any) -> None:
    async def body() -> None:
        declare_control_plane()
        await asyncio.sleep(0.1)

    _assert_fails_at_once(lambda: start(body), pulumi.RunError, INCOMPLETE)


def test_an_incomplete_program_that_exits_with_0_fails() -> None:
    """After a success, Pulumi would delete the whole cluster."""

    def program() -> None:
        declare_control_plane()
        sys.exit(0)

    _assert_fails_at_once(program, pulumi.RunError, INCOMPLETE)


@pytest.mark.parametrize("start", [pulumi.run, _in_awaited_task])
def test_the_error_of_a_program_that_fails_midway_is_not_hidden(start: Any) -> None:
    async def body() -> None:
        hcloud.Volume("data", size=declare_control_plane().endpoint.apply(len))
        raise ValueError("the user's own error")

    _assert_fails_at_once(lambda: start(body), ValueError, "the user's own error")


def test_an_invalid_argument_is_named_under_pulumis_own_test_decorator() -> None:
    @pulumi.runtime.test
    def program() -> None:
        compose(plane={"count": -1})

    recording.prepare()
    with pytest.raises(pulumi.RunError, match="ControlPlane c-cp:count"):
        program()
    finish_requests()


def test_a_program_that_awaits_its_incomplete_cluster_fails_without_hanging(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def program() -> None:
        await oxide.Network("network", {}).network_id.future()

    monkeypatch.setattr(part, "_LONGEST_AWAIT", 0.1)

    _assert_fails_at_once(program, pulumi.RunError, INCOMPLETE)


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


@pytest.mark.parametrize("has_components", [True, False])
def test_a_task_that_nothing_awaits_may_declare_a_pool_with_join(has_components: bool) -> None:
    """If the run ended before it, Pulumi would delete the pool."""
    tasks = []

    async def declare_later(join: Any) -> None:
        await asyncio.sleep(5)
        oxide.WorkerPool("batch", {"join": join, "count": 1})

    def program() -> None:
        settings = {"admin_cidrs": ADMINS, "control_planes": 1, "workers": 0}
        cluster = compose() if has_components else oxide.Cluster("c", settings)
        tasks.append(asyncio.create_task(declare_later(cluster.join)))

    assert testing.run(program).named("batch-roster")


def test_a_task_that_nothing_awaits_may_declare_the_cilium_release() -> None:
    tasks = []

    async def declare_later(plane: oxide.ControlPlane) -> None:
        await asyncio.sleep(0.5)
        oxide.CiliumRelease("cilium", {"control_plane": plane})

    def program() -> None:
        tasks.append(asyncio.create_task(declare_later(declare_control_plane())))

    assert testing.run(program).of_type(ROSTER)


def test_a_failed_program_does_not_wait_for_its_tasks() -> None:
    tasks = []

    async def idle() -> None:
        await asyncio.sleep(2 * TIMEOUT)

    def program() -> None:
        declare_control_plane()
        tasks.append(asyncio.create_task(idle()))
        raise ValueError("the user's own error")

    _assert_fails_at_once(program, ValueError, "the user's own error")
