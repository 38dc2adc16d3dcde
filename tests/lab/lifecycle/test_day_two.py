"""
Day two of one cluster: a Talos upgrade under a PDB, a killed run, and a scale-down.

`make test` runs this file, so it uses only the tools of `make up`. The tests build on each other.
"""

import json
from collections.abc import Callable

import pytest

from lab.api import plan_fault, reset_request_counts
from tests.lab.helpers import node_events
from tests.lab.helpers.availability import (
    APPLICATION,
    disruption_budget,
    monitor_availability,
    run_application,
)
from tests.lab.helpers.interrupted_runs import UP, kill_when
from tests.lab.helpers.killed_engines import assert_consistent, server_ids
from tests.lab.helpers.request_counts import request_counts
from tests.lab.helpers.stacks import TRACEBACK, Stack
from tests.lab.helpers.upgrade_results import (
    assert_one_at_a_time,
    cordoned,
    rebooted,
    recorded_versions,
    running_versions,
)

OLD = "v1.15.0"
NEW = "v1.15.1"
CONTROL_PLANES = ["day-cp-1", "day-cp-2", "day-cp-3"]
WORKERS = ["day-worker-1", "day-worker-2"]
NODES = [*CONTROL_PLANES, *WORKERS]
REPLICAS = 2


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    """A cluster on the old version, with one pod per worker and a PDB that allows no eviction."""
    stack = new_stack("day", controlPlanes="3", workers="2", talosVersion=OLD)
    # New servers run the Talos version of their image.
    stack.unset("talos.image")
    stack.up()
    run_application(stack, replicas=REPLICAS, budget=REPLICAS)
    return stack


def _pods_and_nodes(stack: Stack) -> list[tuple[object, ...]]:
    objects = json.loads(stack.kubectl("get", "pods,nodes", "-o", "json"))["items"]
    keys = ("name", "uid", "labels", "deletionTimestamp")
    return [(*map(item["metadata"].get, keys), item["spec"]) for item in objects]


def test_preview_plan_status_and_diagnose_change_nothing_before_a_drain(stack: Stack) -> None:
    # No PDB selects these pods, so a real eviction would succeed.
    stack.kubectl("create", "deployment", "bystander", "--image=nginx", "--replicas=2")
    stack.kubectl("rollout", "status", "deployment/bystander", "--timeout=180s")
    stack.set_all({"talosVersion": NEW, "workers": 1})
    objects = _pods_and_nodes(stack)
    state = stack.state()
    start = node_events.last_order(stack.lab)
    reset_request_counts(stack.lab)

    preview = stack.ok("preview")
    plan = stack.oxide("plan")
    status = stack.oxide("status")
    diagnosis = stack.diagnose()

    assert f"{WORKERS[1]} will be removed" in preview.text
    assert "will wait for pods in namespace default" in " ".join(plan.stdout.split()), plan
    assert WORKERS[1] in status.stdout, status
    assert f"PDB default/{APPLICATION}: allows no eviction" in diagnosis.stdout, diagnosis
    assert _pods_and_nodes(stack) == objects
    assert stack.state() == state
    assert node_events.of_stack(stack, after=start) == []
    assert {request.split()[0] for request in request_counts(stack)} == {"GET"}
    stack.set("workers", len(WORKERS))
    stack.kubectl("delete", "deployment", "bystander")


def test_a_pdb_that_allows_no_eviction_stops_the_upgrade(stack: Stack) -> None:
    stack.set_all({"talosVersion": NEW, "rollout.canary[0]": "worker", "rollout.drainTimeout": 10})
    start = node_events.last_order(stack.lab)
    run = stack.run("up", "--yes", "--skip-preview")

    assert run.code != 0
    assert f"default/{APPLICATION}-" in run.text
    assert TRACEBACK not in run.text
    assert rebooted(stack, start) == []
    assert running_versions(stack) == dict.fromkeys(NODES, OLD)


def test_workers_are_upgraded_one_at_a_time_within_the_pdb(stack: Stack) -> None:
    stack.apply(disruption_budget(REPLICAS - 1))
    stack.unset("rollout.drainTimeout")
    start = node_events.last_order(stack.lab)
    with monitor_availability(stack, REPLICAS - 1) as availability:
        stack.up()

    assert availability.successful_polls > 0
    assert availability.shortages == []
    assert_one_at_a_time(stack, WORKERS, start)
    assert running_versions(stack) == dict.fromkeys(CONTROL_PLANES, OLD) | dict.fromkeys(
        WORKERS, NEW
    )
    assert cordoned(stack) == []


def test_recover_finishes_an_upgrade_that_was_killed_during_a_reboot(stack: Stack) -> None:
    stack.unset("rollout.canary")
    second = CONTROL_PLANES[1]
    # The node is still down when `recover` starts.
    plan_fault(stack.lab, {"kind": "slow_boot", "server": second, "seconds": 10, "count": 1})
    start = node_events.last_order(stack.lab)

    def is_down(stack: Stack) -> bool:
        return any(e.node == second for e in node_events.of_stack(stack, "power-off", after=start))

    kill_when(stack, UP, is_down)
    run = stack.recover()

    assert run.code == 0, run.text
    stack.assert_healthy()
    assert TRACEBACK not in run.text
    assert rebooted(stack, start) == CONTROL_PLANES
    assert recorded_versions(stack) == running_versions(stack) == dict.fromkeys(NODES, NEW)
    assert stack.consistent_nodes() == NODES


def test_three_control_planes_scale_down_to_one_and_keep_the_data(stack: Stack) -> None:
    before = server_ids(stack)
    stack.set("controlPlanes", "1")
    stack.up()

    stack.assert_healthy()
    after = assert_consistent(stack, control_planes=1, workers=len(WORKERS))
    assert after.items() <= before.items()
    stack.kubectl("rollout", "status", f"deployment/{APPLICATION}", "--timeout=60s")
