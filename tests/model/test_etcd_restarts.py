"""A changed etcd argument: Talos 1.15 restarts etcd at once, and older versions at a boot."""

from dataclasses import dataclass, replace
from typing import Any

import pytest

from . import fake_talosctl
from .desired_settings import ClusterSpec, Pool
from .flaws import BAD, Flaw
from .life import Life, kill_at
from .machine_config_text import etcd_arguments
from .small_clusters import assert_reverts, started

PLANES = ["demo-cp-1", "demo-cp-2", "demo-cp-3"]
SMART = "{apiVersion: v1alpha1, kind: DiskSMARTConfig}"


@dataclass(frozen=True, kw_only=True)
class Spec(ClusterSpec):
    minor: int = 15
    has_1_15_document: bool = False

    @property
    def talos_version(self) -> str:
        return f"v1.{self.minor}.{8 + self.talos}"

    def settings(self) -> dict[str, Any]:
        settings = super().settings()
        settings["talos.patches.all"] += [SMART] * self.has_1_15_document
        return settings

    def nodes(self) -> dict[str, tuple[object, ...]]:
        own = self.minor, self.has_1_15_document
        return {name: (*own, *values) for name, values in super().nodes().items()}


THREE = Spec(pools={"worker": Pool(count=1)}, extensions=0)
ONE = replace(THREE, control_planes=1)
CHANGED = replace(THREE, etcd_argument=1)


def _nodes_with(life: Life, *actions: str) -> list[str]:
    return [name for name, action in life.world.touched if action in actions]


def _assert_applied(life: Life) -> None:
    for server in life.world.servers.values():
        assert etcd_arguments(server.etcd_config) == etcd_arguments(server.config)
        if member := life.world.member_on(server):
            assert life.world.is_member_running(member)


@pytest.mark.parametrize("spec", [ONE, THREE])
def test_each_member_restarts_without_a_drain_or_a_reboot(spec):
    life = started(spec)

    assert life.up(replace(spec, etcd_argument=1)).ok

    assert _nodes_with(life, "etcd restarted") == PLANES[: spec.control_planes]
    assert _nodes_with(life, "reboot", "cordoned", "drained") == []
    _assert_applied(life)
    life.check_idempotent()


def test_talos_1_14_reboots_instead():
    life = started(replace(THREE, minor=14))

    assert life.up(replace(CHANGED, minor=14)).ok

    assert _nodes_with(life, "reboot") == PLANES
    _assert_applied(life)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (replace(THREE, minor=14), CHANGED),
        (THREE, replace(CHANGED, minor=14)),
        (THREE, replace(CHANGED, talos=1)),
        (THREE, replace(CHANGED, udev=1)),
    ],
)
def test_a_node_that_reboots_anyway_stops_its_member_once(before, after):
    life = started(before)

    assert life.up(after).ok

    assert _nodes_with(life, "etcd restarted") == []
    _assert_applied(life)


def test_the_argument_can_arrive_with_a_document_that_only_1_15_reads_and_leave_with_it():
    old = replace(THREE, minor=14)
    life = started(old)

    for spec in (replace(CHANGED, has_1_15_document=True), old):
        life.world.touched.clear()
        assert life.up(spec).ok
        assert _nodes_with(life, "etcd restarted") == PLANES
        _assert_applied(life)


@pytest.mark.parametrize("spec", [ONE, THREE])
def test_a_bad_argument_stops_at_the_first_member_and_a_revert_repairs_it(spec):
    life = started(spec, Flaw("etcd_argument", "etcd"))

    for _ in range(2):
        assert not life.up(replace(spec, etcd_argument=BAD)).ok
        assert set(_nodes_with(life, "config applied", "config staged")) == {PLANES[0]}

    life.world.touched.clear()
    assert_reverts(life, spec)
    assert _nodes_with(life, "reboot") == []


def test_no_member_restarts_while_a_skipped_one_is_down():
    life = started(THREE)
    life.world.server_named(PLANES[2]).dead = True
    life.world.sleep(100)

    run = life.up(replace(CHANGED, skip=frozenset(PLANES[2:])))

    assert "etcd needs 2 of its 3 members" in str(run.failures)
    assert _nodes_with(life, "etcd restarted") == []


def test_an_update_that_is_killed_during_a_restart_resumes(monkeypatch):
    life = started(THREE)
    kill_at(life, monkeypatch, PLANES[0], "etcd restarted")
    assert life.up(CHANGED).killed

    assert life.up(CHANGED).ok

    _assert_applied(life)


def test_a_manual_change_is_reverted_only_after_a_preview_has_shown_the_restart():
    life = started(THREE)
    server = life.world.server_named(PLANES[0])
    manual = "  etcd:\n    extraArgs: {log-level: debug}\n"
    server.config = server.etcd_config = server.config.replace("  etcd:\n", manual, 1)
    assert etcd_arguments(server.config)

    assert "which the preview did not show" in str(life.up(replace(THREE, sysctl=1)).failures)
    assert life.up(replace(THREE, sysctl=1)).ok

    assert not etcd_arguments(server.etcd_config)


def test_a_full_etcd_gets_a_new_quota_on_one_member_at_a_time(monkeypatch):
    life = started(THREE)
    servers = [life.world.server_named(name) for name in PLANES]
    table = fake_talosctl._table
    start = life.world.now

    def with_alarm(rows):
        # The user clears the alarm while the update waits.
        is_cleared = any(start < server.etcd_up_at < life.world.now - 30 for server in servers)
        if rows[0][-1] == "ERRORS" and not is_cleared:
            rows[1][-1] += "memberID:1 alarm:NOSPACE"
        return table(rows)

    monkeypatch.setattr(fake_talosctl, "_table", with_alarm)

    run = life.up(CHANGED)

    assert run.ok, run.failures
    _assert_applied(life)
