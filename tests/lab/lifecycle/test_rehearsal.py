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
def real(new_stack: Callable[..., Stack]) -> Stack:
    """A user's cluster, with a PDB that blocks the eviction of every application pod."""
    stack = new_stack("real", controlPlanes="1", workers="2", talosVersion="v1.14.7")
    # New servers run the Talos version of their image.
    stack.unset("talos.image")
    stack.up()
    run_application(stack, replicas=REPLICAS, budget=REPLICAS)
    return stack


@only_in_soak
@pytest.mark.parametrize("kind", KINDS)
def test_the_rehearsal_names_the_pod_at_which_the_upgrade_ends(real: Stack, kind: str) -> None:
    objects = real.project / "apps.yaml"
    objects.write_text(real.kubectl("get", "deployments,poddisruptionbudgets", "-A", "-o", "yaml"))
    # Real containers need a moment to end.
    real.set("rollout.drainTimeout", 5 if kind == "emulated" else 30)
    real.set("talosVersion", "v1.14.8")
    before = node_events.last_order(real.lab)
    command = [sys.executable, "-m", "lab", "rehearse", real.project, "--objects", objects]
    # A rehearsal needs none of the stack's secrets.
    env = {name: value for name, value in real.env.items() if not name.startswith("VAULT_")}
    env["LAB_NODES"] = kind.removeprefix("emulated")
    done = subprocess.run(
        command, cwd=paths.ROOT, env=env, capture_output=True, text=True, check=False
    )

    assert done.returncode == REFUSED, done.stdout + done.stderr
    assert node_events.last_order(real.lab) == before
    rows = re.findall(
        r"^\d+  (\S+) +(drained and rebooted|not drained|not reached)(.*)", done.stdout, re.M
    )
    assert [row[:2] for row in rows] == [
        ("real-cp-1", "drained and rebooted"),
        ("real-worker-1", "not drained"),
        ("real-worker-2", "not reached"),
    ], done.stdout
    held = re.search(r"pod default/web-\S+ \(The disruption budget web needs 2", rows[1][2])
    assert held, done.stdout


@only_in_soak
def test_the_upgrade_ends_there(real: Stack) -> None:
    before = node_events.last_order(real.lab)
    run = real.run("up", "--yes", "--skip-preview")
    assert run.code != 0
    assert re.search(r"pod default/web-\S+ \(The disruption budget web needs 2", run.text)
    events = node_events.of_stack(real, "cordon", "reboot-begin", after=before)
    assert [(event.node, event.kind) for event in events] == [
        ("real-cp-1", "cordon"),
        ("real-cp-1", "reboot-begin"),
        ("real-worker-1", "cordon"),
    ]
