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
def tailnet(new_stack: Callable[..., Stack]) -> Stack:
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


def test_removing_the_extension_repairs_the_only_control_plane(tailnet: Stack) -> None:
    tailnet.set("talos.extensions[0]", "siderolabs/tailscale")
    _assert_stops_at(tailnet, "tailnet-cp-1")

    tailnet.unset("talos.extensions")
    tailnet.up()

    tailnet.assert_healthy()


def test_an_update_and_its_retry_stop_at_the_first_worker_without_a_config(tailnet: Stack) -> None:
    boot_id = _boot_id(tailnet, "tailnet-worker-2")
    tailnet.set("talos.extensions[0]", "siderolabs/tailscale")
    tailnet.set("talos.patches.controlPlanes[0]", CONFIG)

    for _ in range(2):
        _assert_stops_at(tailnet, "tailnet-worker-1")

    assert "tailnet-worker-1" in tailnet.ready_nodes()
    assert _boot_id(tailnet, "tailnet-worker-2") == boot_id


@pytest.mark.parametrize("command", ["status", "diagnose"])
def test_the_worker_is_reported(tailnet: Stack, command: str) -> None:
    result = tailnet.oxide(command)
    print(result.stdout)

    assert result.returncode == 1
    assert f"tailnet-worker-1: Talos has {REASON}" in " ".join(result.stdout.split())


def test_the_missing_config_ends_the_boot_without_another_one(tailnet: Stack) -> None:
    boot_id = _boot_id(tailnet, "tailnet-worker-1")
    tailnet.set("talos.patches.workers[0]", CONFIG)
    tailnet.up()

    assert _boot_id(tailnet, "tailnet-worker-1") == boot_id
    assert cordoned(tailnet) == []
    tailnet.assert_healthy()
    assert tailnet.up().changes == {}
