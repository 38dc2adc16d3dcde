"""
A node with the Tailscale extension and no config for it is Ready, but never finishes booting.

The tests share one cluster and build on each other.
"""

from collections.abc import Callable

import pytest

from tests.lab.helpers.stacks import TRACEBACK, Stack
from tests.lab.helpers.upgrade_results import cordoned

CONFIG = """\
apiVersion: v1alpha1
kind: ExtensionServiceConfig
name: tailscale
environment: [TS_AUTHKEY=made-up]
"""
REASON = "not finished booting: ext-tailscale (Waiting: Waiting for extension service config)"


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    stack = new_stack("tailnet", controlPlanes="1", workers="2")
    stack.unset("talos.image")
    stack.up()
    stack.set("rollout.nodeTimeout", "60")
    return stack


def _boot_id(stack: Stack, name: str) -> str:
    return stack.nodes()[name]["status"]["nodeInfo"]["bootID"]


def _assert_stops_at(stack: Stack, name: str) -> None:
    run = stack.run("up", "--yes", "--skip-preview")
    print(run.text)

    assert run.code
    assert f"timed out waiting for {name} after 60 s: Talos has {REASON}" in run.text
    assert TRACEBACK not in run.text


def test_removing_the_extension_repairs_the_only_control_plane(stack: Stack) -> None:
    stack.set("talos.extensions[0]", "siderolabs/tailscale")
    _assert_stops_at(stack, "tailnet-cp-1")

    stack.unset("talos.extensions")
    stack.up()

    stack.assert_healthy()


def test_an_update_and_its_retry_stop_at_the_first_worker_without_a_config(stack: Stack) -> None:
    boot_id = _boot_id(stack, "tailnet-worker-2")
    stack.set("talos.extensions[0]", "siderolabs/tailscale")
    stack.set("talos.patches.controlPlanes[0]", CONFIG)

    for _ in range(2):
        _assert_stops_at(stack, "tailnet-worker-1")

    assert "tailnet-worker-1" in stack.ready_nodes()
    assert _boot_id(stack, "tailnet-worker-2") == boot_id


@pytest.mark.parametrize("command", ["status", "diagnose"])
def test_a_worker_that_has_not_finished_booting_is_reported(stack: Stack, command: str) -> None:
    result = stack.oxide(command)
    print(result.stdout)

    assert result.returncode == 1
    assert f"tailnet-worker-1: Talos has {REASON}" in " ".join(result.stdout.split())


def test_adding_the_missing_config_finishes_the_boot_without_a_reboot(stack: Stack) -> None:
    boot_id = _boot_id(stack, "tailnet-worker-1")
    stack.set("talos.patches.workers[0]", CONFIG)
    stack.up()

    assert _boot_id(stack, "tailnet-worker-1") == boot_id
    assert cordoned(stack) == []
    stack.assert_healthy()
    assert stack.up().changes == {}
