"""
Failed Talos services are restarted, and operations that Talos continues after Ctrl-C are resumed.

The tests share one cluster and build on each other.
"""

import os
import signal
import time
from collections.abc import Callable

import pytest

from lab import api
from tests.lab.helpers import node_events
from tests.lab.helpers.stacks import PREVIOUS_TALOS, TRACEBACK, Stack
from tests.lab.helpers.upgrade_results import cordoned, recorded_versions, running_versions

NODE = "pulls-cp-2"


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    """An undeployed stack with three control planes, and a Talos that gives etcd up."""
    return new_stack("pulls", controlPlanes="3", workers="0", talosVersion=PREVIOUS_TALOS)


def test_services_are_restarted_after_a_failed_image_pull(stack: Stack) -> None:
    # Fail the image pulls of etcd and the kubelet on most control planes.
    api.plan_fault(stack.lab, {"kind": "service_image_not_found", "server": "*", "count": 6})
    text = stack.up().text

    assert "pulls-cp-1: restarting its kubelet: Failed to run pre stage" in text
    for name in ("pulls-cp-2", "pulls-cp-3"):
        assert f"rebooting {name} to restart etcd: Failed to run pre stage" in text
    assert stack.consistent_nodes() == ["pulls-cp-1", "pulls-cp-2", "pulls-cp-3"]
    assert stack.up().changes == {}


def test_ctrl_c_ends_a_run_that_waits_for_an_installation(stack: Stack) -> None:
    stack.set("talosVersion", "v1.14.7")
    stack.set("rollout.canary[0]", NODE)
    api.plan_fault(stack.lab, {"kind": "slow_install", "server": NODE, "seconds": 80, "count": 1})
    before = node_events.last_order(stack.lab)
    process = stack.start("up", "--yes", "--skip-preview")
    deadline = time.monotonic() + 300
    while not node_events.of_stack(stack, "upgrade-begin", after=before):
        assert process.poll() is None, process.communicate()[0]
        assert time.monotonic() < deadline
        time.sleep(0.2)
    os.killpg(process.pid, signal.SIGINT)
    text, _ = process.communicate(timeout=60)

    assert "interrupted. Talos may finish the installation of v1.14.7" in text
    assert TRACEBACK not in text
    assert cordoned(stack) == []

    stack.up()
    assert running_versions(stack)[NODE] == recorded_versions(stack)[NODE] == "v1.14.7"
    assert cordoned(stack) == []
