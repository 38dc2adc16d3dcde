"""A rehearsal predicts the result of the real upgrade."""

import re
import subprocess
import sys
from collections.abc import Callable

import pytest

from lab import paths
from lab.rehearsal.run import REFUSED
from tests.lab.helpers import node_events
from tests.lab.helpers.availability import run_application
from tests.lab.helpers.small_cluster import KINDS
from tests.lab.helpers.stacks import Stack
from tests.support.soak import only_in_soak

REPLICAS = 2


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    """A user's cluster, with a PDB that blocks the eviction of every application pod."""
    stack = new_stack("real", controlPlanes="1", workers="2", talosVersion="v1.15.0")
    # New servers run the Talos version of their image.
    stack.unset("talos.image")
    stack.up()
    run_application(stack, replicas=REPLICAS, budget=REPLICAS)
    return stack


@only_in_soak
@pytest.mark.parametrize("kind", KINDS)
def test_the_rehearsal_names_the_pod_that_blocks_the_drain(stack: Stack, kind: str) -> None:
    objects = stack.project / "apps.yaml"
    objects.write_text(stack.kubectl("get", "deployments,poddisruptionbudgets", "-A", "-o", "yaml"))
    # Real containers need a moment to end.
    stack.set("rollout.drainTimeout", 5 if kind == "emulated" else 30)
    stack.set("talosVersion", "v1.15.1")
    before = node_events.last_order(stack.lab)
    command = [sys.executable, "-m", "lab", "rehearse", stack.project, "--objects", objects]
    # A rehearsal needs none of the stack's secrets.
    env = {name: value for name, value in stack.env.items() if not name.startswith("VAULT_")}
    env["LAB_NODES"] = kind.removeprefix("emulated")
    process = subprocess.run(
        command, cwd=paths.ROOT, env=env, capture_output=True, text=True, check=False
    )

    assert process.returncode == REFUSED, process.stdout + process.stderr
    assert node_events.last_order(stack.lab) == before
    rows = re.findall(
        r"^\d+  (\S+) +(drained and rebooted|not drained|not reached)(.*)", process.stdout, re.M
    )
    assert [row[:2] for row in rows] == [
        ("real-cp-1", "drained and rebooted"),
        ("real-worker-1", "not drained"),
        ("real-worker-2", "not reached"),
    ], process.stdout
    blocking_pod = re.search(r"pod default/web-\S+ \(The disruption budget web needs 2", rows[1][2])
    assert blocking_pod, process.stdout


@only_in_soak
def test_the_real_upgrade_stops_where_the_rehearsal_predicted(stack: Stack) -> None:
    before = node_events.last_order(stack.lab)
    run = stack.run("up", "--yes", "--skip-preview")
    assert run.code != 0
    assert re.search(r"pod default/web-\S+ \(The disruption budget web needs 2", run.text)
    events = node_events.of_stack(stack, "cordon", "reboot-begin", after=before)
    assert [(event.node, event.kind) for event in events] == [
        ("real-cp-1", "cordon"),
        ("real-cp-1", "reboot-begin"),
        ("real-worker-1", "cordon"),
    ]
