"""`oxide replace` while Hetzner is sold out. The tests share one cluster."""

import os
import signal
import subprocess
from collections.abc import Callable, Iterator

import pytest

from lab.api import clear_faults, plan_fault
from tests.lab.helpers.availability import disruption_budget, monitor_availability, run_application
from tests.lab.helpers.stacks import TRACEBACK, Stack

NODES = ["swap-cp-1", "swap-cp-2", "swap-cp-3", "swap-worker-1", "swap-worker-2"]
BUDGET = 3


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    stack = new_stack("swap", controlPlanes="3", workers="2", **{"api.loadBalancer": "private"})
    stack.up()
    run_application(stack, replicas=4, budget=4)
    stack.apply(disruption_budget(BUDGET))
    return stack


@pytest.fixture(autouse=True)
def _nothing_in_stock(stack: Stack) -> Iterator[None]:
    plan_fault(stack.lab, {"kind": "sold_out", "server_type": "*"})
    yield
    clear_faults(stack.lab)


def _servers(stack: Stack) -> dict[str, tuple[int, str]]:
    servers = stack.cloud.servers.get_all(label_selector="cluster=swap")
    return {server.name: (server.id, server.public_net.ipv4.ip) for server in servers}


def _boots(stack: Stack) -> dict[str, str]:
    return {name: node["status"]["nodeInfo"]["bootID"] for name, node in stack.nodes().items()}


def test_a_plain_replacement_is_rejected(stack: Stack) -> None:
    before = _servers(stack)
    urn = stack.server_urn("swap-worker-1")
    for command in (["up", "--yes"], ["up", "--yes", "--skip-preview"]):
        run = stack.run(*command, "--replace", urn)
        assert run.code != 0
        assert "in nbg1 (sold out), so swap-worker-1 keeps its server" in run.text
        assert TRACEBACK not in run.text
    assert "sold out" in stack.oxide("replace", "swap-worker-1", "--new-server", "--yes").stderr
    assert _servers(stack) == before


def test_a_worker_is_rebuilt_within_the_pdb(stack: Stack) -> None:
    before = _servers(stack)
    boots = _boots(stack)
    with monitor_availability(stack, BUDGET) as availability:
        process = stack.oxide("replace", "swap-worker-1", "--yes")

    assert process.returncode == 0, process.stderr
    print(process.stderr, process.stdout)
    assert availability.shortages == []
    assert stack.consistent_nodes() == NODES
    assert _servers(stack) == before
    assert {name for name, _ in _boots(stack).items() - boots.items()} == {"swap-worker-1"}


def test_a_control_plane_is_rebuilt_after_a_kill(stack: Stack) -> None:
    before = _servers(stack)
    boots = _boots(stack)
    stack.kubectl("create", "configmap", "kept")
    with subprocess.Popen(
        ["bin/oxide", "replace", "swap-cp-1", "--yes"],
        cwd=stack.project,
        env=stack.env,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as first:
        assert any("rebuilding the server" in line for line in first.stderr)
        os.killpg(first.pid, signal.SIGKILL)
    assert stack.members(via="10.0.0.12") == NODES[1:3]

    process = stack.oxide("replace", "swap-cp-1", "--yes")

    assert process.returncode == 0, process.stderr
    print(process.stderr, process.stdout)
    assert stack.consistent_nodes() == NODES
    assert _servers(stack) == before
    assert {name for name, _ in _boots(stack).items() - boots.items()} == {"swap-cp-1"}
    assert len(stack.cloud.load_balancers.get_all()[0].targets) == 3
    assert "kept" in stack.kubectl("get", "configmaps", "-o", "name")


def test_the_next_update_changes_nothing(stack: Stack) -> None:
    assert stack.up().changes == {}
    stack.ok("refresh", "--yes", "--skip-preview")
    assert stack.up().changes == {}


def test_a_new_server_takes_a_fall_back_type(stack: Stack) -> None:
    clear_faults(stack.lab)
    plan_fault(stack.lab, {"kind": "sold_out", "server_type": "cx*"})
    stack.set("fallbackServerTypes[0]", "cpx32")
    stack.up()
    before = _servers(stack)

    process = stack.oxide("replace", "swap-cp-1", "--new-server", "--yes")

    assert process.returncode == 0, process.stdout + process.stderr
    assert stack.consistent_nodes() == NODES
    assert {name for name, _ in _servers(stack).items() - before.items()} == {"swap-cp-1"}
    assert stack.cloud.servers.get_by_name("swap-cp-1").server_type.name == "cpx32"
