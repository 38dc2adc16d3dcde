"""A cluster's life with `api.access: private`. The tests build on each other."""

from collections.abc import Callable, Iterator

import pytest

from lab import vpn
from oxide_components.common.facts.versions import DEFAULT_TALOS_VERSION, TALOS_RELEASES, Minor
from tests.lab.helpers.applications import (
    OWN_PROVIDER,
    application_uids,
    declare_applications,
    deployed_texts,
)
from tests.lab.helpers.documented_restore import (
    WIPED,
    restore_commands,
    run_documented,
    take_snapshot,
)
from tests.lab.helpers.interrupted_runs import kill_when
from tests.lab.helpers.node_events import last_order
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.private_access import (
    assert_private,
    connect,
    cut_vpn,
    open_api_ports,
    take_way_back,
)
from tests.lab.helpers.rotation import GENERATION_SETTING, refresh_credentials
from tests.lab.helpers.stacks import TRACEBACK, Stack
from tests.lab.helpers.upgrade_results import running_versions, touched
from tests.lab.helpers.workflows import on_runner

UP = ["pulumi", "up", "--yes", "--skip-preview", "--non-interactive"]
BOTH = {"6443", "50000"}

_POOL = """
import pulumi
from oxide_components import WorkerPool

cluster = pulumi.StackReference("organization/oxide/closed")
WorkerPool("batch", join=cluster.require_output("join"), count=pulumi.Config("app").get_int("count"))
"""


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Iterator[Stack]:
    stack = new_stack(
        "closed",
        controlPlanes="3",
        workers="2",
        talosVersion=f"v{TALOS_RELEASES[Minor(1, 14)]}",
        api__loadBalancer="private",
    )
    declare_applications(stack)
    stack.up()
    yield stack
    vpn.disconnect(stack.lab)
    assert TRACEBACK not in stack.log


@pytest.fixture(scope="module")
def pool(stack: Stack, new_stack: Callable[..., Stack]) -> Stack:
    pool = new_stack("closed-pool")
    (pool.project / "__main__.py").unlink()
    (pool.project / "__main__.py").write_text(_POOL)
    pool.set("app:count", "1")
    pool.up()
    return pool


def _recorded(stack: Stack, kind: str) -> list[dict]:
    return [resource["inputs"] for resource in stack.resources() if resource["type"].endswith(kind)]


def _has_recorded_rules(stack: Stack) -> bool:
    rules = [*(firewall.get("rules") or ()) for firewall in _recorded(stack, "firewall:Firewall")]
    return any(rule.get("port") == "6443" for rule in rules)


def _has_private_roster(stack: Stack) -> bool:
    (roster,) = _recorded(stack, ":Roster")
    return "has_private_access" in roster["control_planes"][0]


def _assert_reachable(stack: Stack) -> None:
    """The credentials of `oxide access` lead to both APIs."""
    refresh_credentials(stack)
    assert len(stack.members()) == 3
    assert stack.ready_nodes()


def _recover(stack: Stack) -> None:
    recovered = stack.recover()
    assert recovered.code == 0, recovered.text


def test_a_kill_after_the_firewalls_leaves_the_public_way_open(stack: Stack) -> None:
    connect(stack)
    stack.set("api.access", "private")

    kill_when(stack, UP, lambda stack: not _has_recorded_rules(stack))

    assert open_api_ports(stack) == BOTH
    _assert_reachable(stack)
    assert "a change of api.access is unfinished" in " ".join(stack.diagnose().stdout.split())


def test_a_revert_removes_the_interim_firewall(stack: Stack) -> None:
    cut_vpn(stack)
    stack.set("api.access", "public")

    _recover(stack)

    assert stack.cloud_objects()["firewalls"] == ["closed-control-plane", "closed-worker"]
    _assert_reachable(stack)


def test_a_killed_switch_that_removes_a_worker_is_finished(stack: Stack, pool: Stack) -> None:
    connect(stack)
    uids = application_uids(stack)
    start = last_order(stack.lab)
    stack.set_all({"api.access": "private", "workers": 1, "app:text": "second"})
    preview = stack.ok("preview").text
    assert "oxide.closed-pool still use the public addresses" in preview
    assert "to replace" not in preview

    kill_when(stack, UP, _has_private_roster)
    assert open_api_ports(stack) == BOTH
    _assert_reachable(stack)
    _recover(stack)

    assert_private(stack)
    assert stack.outputs()["endpoint"] == "https://10.0.0.254:6443"
    assert touched(stack, start) == {"closed-worker-2"}
    assert (application_uids(stack), deployed_texts(stack)) == (uids, ["second"] * 3)
    assert "warning" not in stack.ok("preview", "--refresh", "--expect-no-changes").text


def test_a_pool_in_another_stack_follows_and_scales(stack: Stack, pool: Stack) -> None:
    for count in (2, 0):
        pool.set("app:count", count)
        assert "could not check" not in pool.ok("up", "--yes").text
        assert len([name for name in stack.ready_nodes() if "batch" in name]) == count
    pool.destroy()


def test_an_upgrade_and_a_new_worker(stack: Stack) -> None:
    stack.set_all({"talosVersion": DEFAULT_TALOS_VERSION, "workers": 2})

    stack.ok("up", "--yes")

    assert set(running_versions(stack).values()) == {DEFAULT_TALOS_VERSION}
    assert len(stack.consistent_nodes()) == 5


def test_a_control_plane_is_replaced(stack: Stack) -> None:
    start = last_order(stack.lab)

    process = stack.oxide("replace", "closed-cp-1", "--yes")

    assert process.returncode == 0, process.stdout + process.stderr
    assert "closed-cp-1" in touched(stack, start)
    assert len(stack.consistent_nodes()) == 5


def test_the_cas_are_rotated(stack: Stack) -> None:
    stack.set(GENERATION_SETTING, "2")

    for _ in range(3):
        stack.up()

    assert_private(stack)
    stack.ok("preview", "--expect-no-changes")
    stack.assert_healthy()


def test_a_snapshot_is_restored(stack: Stack) -> None:
    take_snapshot(stack)
    stack.kubectl("create", "configmap", "lost")

    output = "".join(run_documented(stack, command) for command in restore_commands(WIPED))

    assert "etcd was restored" in output
    assert "lost" not in stack.kubectl("get", "configmaps")
    reconnected = stack.oxide("reconnect", "--after-restore", "--yes")
    assert reconnected.returncode == 0, reconnected.stdout + reconnected.stderr
    eventually("all nodes are Ready", lambda: len(stack.ready_nodes()) == 5)
    stack.ok("up", "--yes", "--refresh")
    assert_private(stack)


def test_a_kill_on_the_way_back_leaves_a_way_in(stack: Stack) -> None:
    stack.set("api.access", "public")

    kill_when(stack, UP, _has_recorded_rules)

    cut_vpn(stack)
    _assert_reachable(stack)
    _recover(stack)
    assert "10.0.0.1" not in stack.outputs()["talosconfig"]


def test_an_own_provider_needs_a_second_update_and_keeps_its_objects(stack: Stack) -> None:
    declare_applications(stack, OWN_PROVIDER.replace('"prod"', '"closed"'))
    stack.up()
    uids = application_uids(stack)
    connect(stack)
    stack.set("api.access", "private")

    first = stack.ok("up", "--yes")
    assert "api.access: private takes another update" in first.text
    assert open_api_ports(stack) == BOTH
    assert "warning" not in stack.ok("up", "--yes").text

    assert_private(stack)
    assert application_uids(stack) == uids


def test_the_way_back_works_with_charts_and_the_current_address(stack: Stack) -> None:
    uids = application_uids(stack)
    stack.set("adminCidrs[0]", "current")
    assert "icanhazip" not in stack.ok("preview", "--expect-no-changes").text
    cut_vpn(stack)

    take_way_back(stack, stack.oxide("firewall", "open").stderr)

    assert application_uids(stack) == uids
    assert on_runner(stack, "pulumi preview --expect-no-changes").returncode == 0


def test_a_destroy_needs_no_vpn(stack: Stack) -> None:
    connect(stack)
    stack.set("api.access", "private")
    stack.up()
    stack.up()
    assert_private(stack)
    cut_vpn(stack)

    stack.destroy()

    assert stack.cloud_objects() == {}


def test_a_new_cluster_in_a_reachable_network_never_opens_the_ports(
    new_stack: Callable[..., Stack],
) -> None:
    stack = new_stack(
        "born", controlPlanes="1", workers="0", api__access="private", apiHostname="api.example.com"
    )
    stack.unset("adminCidrs")
    stack.set("network.id", stack.cloud.networks.create("born", "10.0.0.0/21").id)
    vpn.disconnect(stack.lab)
    assert "has no server or vSwitch" in stack.run("up", "--yes", "--skip-preview").text
    assert stack.cloud_objects() == {}

    connect(stack)
    stack.ok("up", "--yes")

    assert_private(stack)
    assert stack.consistent_nodes() == ["born-cp-1"]
    cut_vpn(stack)
    stack.destroy()
    vpn.disconnect(stack.lab)
    assert stack.cloud_objects() == {}
