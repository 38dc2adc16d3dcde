"""
A cluster that is created with rotated CAs rotates them again, and is killed in each pass.

It has an autoscaled pool, and gets a new worker and a restored etcd. The tests build on each other.
"""

from collections.abc import Callable, Iterator

import pytest

from tests.lab.helpers.addons import enable_addons
from tests.lab.helpers.autoscaler_stand_in import autoscaler
from tests.lab.helpers.documented_restore import restore_commands, run_documented, take_snapshot
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.real_nodes import deployment
from tests.lab.helpers.rotation import (
    GENERATION_SETTING,
    assert_rejected,
    kill_at,
    refresh_credentials,
    rejections,
    restarted_workloads,
    saved_credentials,
    stages,
)
from tests.lab.helpers.stacks import Stack

CP = "again-cp-1"
WORKER = "again-worker-1"


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Iterator[Stack]:
    settings = {
        GENERATION_SETTING: 2,
        "workerPools[0].name": "burst",
        "workerPools[0].autoscale.max": 2,
    }
    stack = new_stack("again", controlPlanes="1", workers="0", **settings)
    enable_addons(stack, "cloudController")
    assert "pass 1 of 3" not in stack.up().text
    stack.apply(deployment("web", nodeSelector={"oxide/pool": "burst"}))
    with autoscaler(stack):
        yield stack


def _wait_for(stack: Stack, stage: str, nodes: int) -> None:
    eventually(
        f"{nodes} Ready nodes have {stage}",
        lambda: [*stages(stack).values()] == [stage] * nodes and len(stack.ready_nodes()) == nodes,
    )


def _kill_and_recover(stack: Stack, stage: str, nodes: int) -> str:
    """The credentials of the last finished run and those of `oxide access` work in between."""
    last = saved_credentials(stack, f"before-{stage}")
    kill_at(stack, CP, stage)
    eventually("the last outputs work", lambda: not rejections(stack, last))
    refresh_credentials(stack)
    assert eventually("an answer", lambda: stages(stack))[CP] == stage
    run = stack.recover()
    assert run.code == 0, run.text
    _wait_for(stack, stage, nodes)
    return run.text


def test_a_new_cluster_needs_no_pass(stack: Stack) -> None:
    _wait_for(stack, "2", 2)
    take_snapshot(stack)


def test_the_first_pass_resumes(stack: Stack) -> None:
    stack.set(GENERATION_SETTING, 3)

    assert "pass 1 of 3 (accept the new CAs) is done" in _kill_and_recover(stack, "3-accept", 2)


def test_the_second_pass_resumes_with_a_worker_that_joins_before_it(stack: Stack) -> None:
    stack.set("workers", 1)
    _kill_and_recover(stack, "3-issue", 3)

    assert restarted_workloads(stack) >= {"cilium", "cilium-operator", "coredns"}


def test_the_third_pass_resumes(stack: Stack) -> None:
    assert "are at generation 3" in _kill_and_recover(stack, "3", 3)
    assert_rejected(stack, stack.project / "before-3-issue")


def test_a_snapshot_from_before_the_rotation_brings_back_no_ca(stack: Stack) -> None:
    stack.cloud.servers.get_by_name(CP).delete()
    for command in restore_commands("All control planes are lost"):
        run_documented(stack, command)

    assert CP in stack.ready_nodes()
    assert_rejected(stack, stack.project / "before-3-issue")


def test_destroy_leaves_nothing(stack: Stack) -> None:
    stack.destroy()

    assert stack.cloud_objects() == {}
