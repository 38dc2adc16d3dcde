"""IP addresses that registry.k8s.io blocks. The first tests share one cluster."""

import os
import re
import signal
from collections.abc import Callable

import pytest
from hcloud.locations import Location

from lab.api import clear_faults, plan_fault
from tests.lab.helpers.nat_gateway import up_with_gateway
from tests.lab.helpers.stacks import HEALTHY, TRACEBACK, Stack, typed

CONTROL_PLANE = "barred-cp-1"
WORKER = "barred-worker-2"


@pytest.fixture(scope="module")
def barred(new_stack: Callable[..., Stack]) -> Stack:
    return new_stack("barred", controlPlanes="1", workers="1", network__rdns="{name}.example.com")


def _block_next_address(stack: Stack) -> str:
    """The next order gets the address that was released last."""
    made = stack.cloud.primary_ips.create("ipv4", "blocked", Location("nbg1")).primary_ip
    plan_fault(stack.lab, {"kind": "blocked_address", "address": made.ip})
    made.delete()
    return str(made.ip)


def _addresses(stack: Stack) -> dict[str, str]:
    """The IPv4 addresses of the project, each with the name of its server."""
    names = {one.id: one.name for one in stack.cloud.servers.get_all()}
    found = (one for one in stack.cloud.primary_ips.get_all() if one.type == "ipv4")
    return {one.ip: names.get(one.assignee_id, "") for one in found}


def _follow(stack: Stack, text: str, command: str, code: int = 0) -> str:
    """Run the command as `text` prints it."""
    printed = re.search(rf"`(\S*{command})`", text)
    assert printed, text
    done = typed(stack.lab, stack.project, printed[1], "yes\n")
    assert done.returncode == code, done.stdout
    return done.stdout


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

    _follow(stack, _follow(stack, failed.text, command), "pulumi up --refresh")

    (stack.project / "kubeconfig.secret").unlink(missing_ok=True)
    assert sorted(_addresses(stack).values()) == stack.agreed()
    assert address not in _addresses(stack)
    assert address not in stack.state(plain=True)
    now = stack.cloud.servers.get_by_name(name)
    assert (now.id, now.public_net.ipv4.dns_ptr) == (server, f"{name}.example.com")
    assert HEALTHY in stack.assert_healthy()


def test_a_first_update_whose_only_control_plane_is_blocked(barred: Stack) -> None:
    _unblock(barred, CONTROL_PLANE, _block_next_address(barred))


def test_a_blocked_worker_of_a_running_cluster(barred: Stack) -> None:
    barred.set("workers", "2")
    _unblock(barred, WORKER, _block_next_address(barred))
    assert barred.up().changes == {}


def _killed(stack: Stack, name: str, line: str) -> None:
    with stack.spawn(["bin/oxide", "replace", name, "--new-address", "--yes"]) as first:
        assert any(line in one for one in first.stdout)
        os.killpg(first.pid, signal.SIGKILL)


def test_the_only_control_plane_of_a_running_cluster_after_a_kill(barred: Stack) -> None:
    """Hetzner first hands out the blocked address that the last test has released."""
    before = _addresses(barred)
    barred.kubectl("create", "configmap", "kept")
    _killed(barred, CONTROL_PLANE, "changing the IP address")

    command = f"oxide replace {CONTROL_PLANE} --new-address"
    failed = _follow(barred, barred.diagnose().stdout, command, code=1)
    assert "also blocks the new IP address" in failed
    _follow(barred, _follow(barred, failed, command), "pulumi up --refresh")

    for credentials in barred.project.glob("*config.secret"):
        credentials.unlink()
    after = _addresses(barred)
    assert sorted(after.values()) == barred.agreed()
    assert [before[one] for one in before.keys() - after.keys()] == [CONTROL_PLANE]
    assert "kept" in barred.kubectl("get", "configmaps", "-o", "name")
    assert barred.up().changes == {}


def test_a_destroy_after_a_kill_leaves_no_address(barred: Stack) -> None:
    _killed(barred, WORKER, "shutting down")
    assert "" in _addresses(barred).values()

    barred.destroy()

    assert barred.cloud.primary_ips.get_all() == []


def test_behind_nat_the_gateway_is_named(new_stack: Callable[..., Stack]) -> None:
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
