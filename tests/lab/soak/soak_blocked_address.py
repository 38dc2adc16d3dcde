"""IP addresses that registry.k8s.io blocks. The first tests share one cluster."""

import os
import re
import signal
from collections.abc import Callable

import pytest
from hcloud.locations import Location

from lab.api import clear_faults, plan_fault
from tests.lab.helpers.nat_gateway import up_with_gateway
from tests.lab.helpers.stacks import HEALTHY, TRACEBACK, Stack, run_shell

CONTROL_PLANE = "barred-cp-1"
WORKER = "barred-worker-2"


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    return new_stack("barred", controlPlanes="1", workers="1", network__rdns="{name}.example.com")


def _block_next_address(stack: Stack) -> str:
    """The next order gets the address that was released last."""
    primary_ip = stack.cloud.primary_ips.create("ipv4", "blocked", Location("nbg1")).primary_ip
    plan_fault(stack.lab, {"kind": "blocked_address", "address": primary_ip.ip})
    primary_ip.delete()
    return str(primary_ip.ip)


def _addresses(stack: Stack) -> dict[str, str]:
    """The IPv4 addresses of the project, each with the name of its server."""
    names = {server.id: server.name for server in stack.cloud.servers.get_all()}
    primary_ips = (
        primary_ip for primary_ip in stack.cloud.primary_ips.get_all() if primary_ip.type == "ipv4"
    )
    return {primary_ip.ip: names.get(primary_ip.assignee_id, "") for primary_ip in primary_ips}


def _run_advised(stack: Stack, text: str, command: str, code: int = 0) -> str:
    """Run the command as `text` prints it."""
    printed = re.search(rf"`(\S*{command})`", text)
    assert printed, text
    process = run_shell(stack.lab, stack.project, printed[1], "yes\n")
    assert process.returncode == code, process.stdout
    return process.stdout


def _unblock(stack: Stack, name: str, address: str) -> None:
    failed = stack.run("up", "--yes", "--skip-preview")
    assert failed.code != 0
    assert TRACEBACK not in failed.text
    cause = f"{name}: registry.k8s.io blocks its IP address {address} (403 Forbidden)"
    assert cause in failed.text
    diagnosis = stack.diagnose().stdout
    command = f"oxide replace {name} --new-address"
    assert diagnosis.startswith(cause), diagnosis
    assert command in diagnosis
    server = stack.cloud.servers.get_by_name(name).id

    _run_advised(stack, _run_advised(stack, failed.text, command), "pulumi up --refresh")

    (stack.project / "kubeconfig.secret").unlink(missing_ok=True)
    assert sorted(_addresses(stack).values()) == stack.consistent_nodes()
    assert address not in _addresses(stack)
    assert address not in stack.state(plain=True)
    now = stack.cloud.servers.get_by_name(name)
    assert (now.id, now.public_net.ipv4.dns_ptr) == (server, f"{name}.example.com")
    assert HEALTHY in stack.assert_healthy()


def test_a_blocked_control_plane_of_a_new_cluster_gets_a_new_ip_address(stack: Stack) -> None:
    _unblock(stack, CONTROL_PLANE, _block_next_address(stack))


def test_a_blocked_worker_of_a_running_cluster_gets_a_new_ip_address(stack: Stack) -> None:
    stack.set("workers", "2")
    _unblock(stack, WORKER, _block_next_address(stack))
    assert stack.up().changes == {}


def _kill_replace_at(stack: Stack, name: str, line: str) -> None:
    with stack.spawn(["bin/oxide", "replace", name, "--new-address", "--yes"]) as first:
        assert any(line in printed for printed in first.stdout)
        os.killpg(first.pid, signal.SIGKILL)


def test_a_killed_ip_change_of_the_only_control_plane_is_resumed(stack: Stack) -> None:
    """Hetzner first hands out the blocked address that the last test has released."""
    before = _addresses(stack)
    stack.kubectl("create", "configmap", "kept")
    _kill_replace_at(stack, CONTROL_PLANE, "changing the IP address")

    command = f"oxide replace {CONTROL_PLANE} --new-address"
    failed = _run_advised(stack, stack.diagnose().stdout, command, code=1)
    assert "also blocks the new IP address" in failed
    _run_advised(stack, _run_advised(stack, failed, command), "pulumi up --refresh")

    for credentials in stack.project.glob("*config.secret"):
        credentials.unlink()
    after = _addresses(stack)
    assert sorted(after.values()) == stack.consistent_nodes()
    assert [before[address] for address in before.keys() - after.keys()] == [CONTROL_PLANE]
    assert "kept" in stack.kubectl("get", "configmaps", "-o", "name")
    assert stack.up().changes == {}


def test_a_destroy_after_a_kill_leaves_no_address(stack: Stack) -> None:
    _kill_replace_at(stack, WORKER, "shutting down")
    assert "" in _addresses(stack).values()

    stack.destroy()

    assert stack.cloud.primary_ips.get_all() == []


def test_a_blocked_nat_gateway_is_reported_as_the_cause(new_stack: Callable[..., Stack]) -> None:
    stack = new_stack(
        "screened",
        controlPlanes="1",
        workers="1",
        network__publicNodes="controlPlanes",
        network__natGateway="10.0.2.2",
    )
    clear_faults(stack.lab)
    gateway = up_with_gateway(stack, "10.0.2.2")
    plan_fault(stack.lab, {"kind": "blocked_address", "address": gateway.public_net.ipv4.ip})
    stack.set_all({"workers": "2", "rollout.nodeTimeout": "20"})

    failed = stack.run("up", "--yes", "--skip-preview")

    cause = "screened-worker-2: registry.k8s.io blocks the IP address of its NAT gateway"
    for text in (failed.text, stack.diagnose().stdout):
        assert cause in text
        assert "--new-address" not in text
    refused = stack.oxide("replace", "screened-worker-2", "--new-address", "--yes")
    assert "give the gateway a different public IP address" in refused.stderr
