"""`oxide replace` while Hetzner is sold out. The tests share one cluster."""

import os
import signal
import subprocess
from collections.abc import Callable, Iterator

import pytest

from lab.api import clear_faults, plan_fault
from tests.lab.helpers.availability import disruption_budget, run_application, watched
from tests.lab.helpers.stacks import TRACEBACK, Stack

NODES = ["swap-cp-1", "swap-cp-2", "swap-cp-3", "swap-worker-1", "swap-worker-2"]
BUDGET = 3


@pytest.fixture(scope="module")
def swap(new_stack: Callable[..., Stack]) -> Stack:
    stack = new_stack("swap", controlPlanes="3", workers="2", **{"api.loadBalancer": "private"})
    stack.up()
    run_application(stack, replicas=4, budget=4)
    stack.apply(disruption_budget(BUDGET))
    return stack


@pytest.fixture(autouse=True)
def _nothing_in_stock(swap: Stack) -> Iterator[None]:
    plan_fault(swap.lab, {"kind": "sold_out", "server_type": "*"})
    yield
    clear_faults(swap.lab)


def _servers(stack: Stack) -> dict[str, tuple[int, str]]:
    servers = stack.cloud.servers.get_all(label_selector="cluster=swap")
    return {one.name: (one.id, one.public_net.ipv4.ip) for one in servers}


def _boots(stack: Stack) -> dict[str, str]:
    return {name: one["status"]["nodeInfo"]["bootID"] for name, one in stack.nodes().items()}


def test_a_plain_replacement_is_rejected(swap: Stack) -> None:
    before = _servers(swap)
    urn = swap.server_urn("swap-worker-1")
    for command in (["up", "--yes"], ["up", "--yes", "--skip-preview"]):
        run = swap.run(*command, "--replace", urn)
        assert run.code != 0
        assert "in nbg1 (sold out), so swap-worker-1 keeps its server" in run.text
        assert TRACEBACK not in run.text
    assert "sold out" in swap.oxide("replace", "swap-worker-1", "--new-server", "--yes").stderr
    assert _servers(swap) == before


def test_a_worker_is_rebuilt_within_its_budget(swap: Stack) -> None:
    before = _servers(swap)
    boots = _boots(swap)
    with watched(swap, BUDGET) as seen:
        done = swap.oxide("replace", "swap-worker-1", "--yes")

    assert done.returncode == 0, done.stderr
    print(done.stderr, done.stdout)
    assert seen.shortages == []
    assert swap.agreed() == NODES
    assert _servers(swap) == before
    assert {name for name, _ in _boots(swap).items() - boots.items()} == {"swap-worker-1"}


def test_a_control_plane_is_rebuilt_after_a_kill(swap: Stack) -> None:
    before = _servers(swap)
    boots = _boots(swap)
    swap.kubectl("create", "configmap", "kept")
    with subprocess.Popen(
        ["bin/oxide", "replace", "swap-cp-1", "--yes"],
        cwd=swap.project,
        env=swap.env,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as first:
        assert any("rebuilding the server" in line for line in first.stderr)
        os.killpg(first.pid, signal.SIGKILL)
    assert swap.members(via="10.0.0.12") == NODES[1:3]

    done = swap.oxide("replace", "swap-cp-1", "--yes")

    assert done.returncode == 0, done.stderr
    print(done.stderr, done.stdout)
    assert swap.agreed() == NODES
    assert _servers(swap) == before
    assert {name for name, _ in _boots(swap).items() - boots.items()} == {"swap-cp-1"}
    assert len(swap.cloud.load_balancers.get_all()[0].targets) == 3
    assert "kept" in swap.kubectl("get", "configmaps", "-o", "name")


def test_the_next_update_changes_nothing(swap: Stack) -> None:
    assert swap.up().changes == {}
    swap.ok("refresh", "--yes", "--skip-preview")
    assert swap.up().changes == {}


def test_a_new_server_takes_a_fall_back_type(swap: Stack) -> None:
    clear_faults(swap.lab)
    plan_fault(swap.lab, {"kind": "sold_out", "server_type": "cx*"})
    swap.set("fallbackServerTypes[0]", "cpx32")
    swap.up()
    before = _servers(swap)

    done = swap.oxide("replace", "swap-cp-1", "--new-server", "--yes")

    assert done.returncode == 0, done.stdout + done.stderr
    assert swap.agreed() == NODES
    assert {name for name, _ in _servers(swap).items() - before.items()} == {"swap-cp-1"}
    assert swap.cloud.servers.get_by_name("swap-cp-1").server_type.name == "cpx32"
