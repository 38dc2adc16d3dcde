"""
A cluster's life on Talos 1.15, whose controllers run etcd.

The tests share one cluster, and build on each other.
"""

import json
import os
import re
import signal
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from lab.api import clear_faults, plan_fault
from oxide_components.common.facts.versions import DEFAULT_TALOS_VERSION
from tests.lab.helpers import node_events
from tests.lab.helpers.documented_restore import WIPED, take_snapshot
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.restore_reader import RESTORED, Reader
from tests.lab.helpers.rollouts import failed_up
from tests.lab.helpers.stacks import PREVIOUS_TALOS, Stack
from tests.lab.helpers.upgrade_results import assert_one_at_a_time, rebooted, running_versions

FIRST, SECOND, THIRD = NODES = ["member-cp-1", "member-cp-2", "member-cp-3"]
ADDRESSES = ["10.0.0.11", "10.0.0.12", "10.0.0.13"]


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    return new_stack("member", controlPlanes=1, workers=0)


def _finding(stack: Stack, subject: str) -> str:
    findings = json.loads(stack.diagnose("--json").stdout)
    return " ".join(
        "{problem} -> {next_step}".format_map(finding)
        for finding in findings
        if finding["subject"] == subject
    )


def test_a_new_cluster_gets_past_a_failed_pull_with_one_bootstrap(stack: Stack) -> None:
    plan_fault(stack.lab, {"kind": "service_image_not_found", "server": FIRST, "count": 0})
    update = stack.start("up", "--yes", "--skip-preview")
    eventually("the bootstrap", lambda: node_events.of_stack(stack, "bootstrap"))
    os.killpg(update.pid, signal.SIGINT)
    update.communicate()
    assert re.search("etcd cannot start: .*not found -> Talos tries again", _finding(stack, FIRST))

    clear_faults(stack.lab)
    stack.up()

    assert len(node_events.of_stack(stack, "bootstrap")) == 1
    assert rebooted(stack, 0) == []
    assert running_versions(stack) == {FIRST: DEFAULT_TALOS_VERSION}
    stack.assert_healthy()


def test_a_stuck_learner_joins_after_the_advised_reboot(stack: Stack) -> None:
    plan_fault(stack.lab, {"kind": "learner_lags", "server": "*", "count": 0})
    stack.set_all({"controlPlanes": 3, "rollout.nodeTimeout": 20})
    start = node_events.last_order(stack.lab)
    failed_up(stack)
    stack.unset("rollout.nodeTimeout")
    learner = node_events.of_stack(stack, "etcd-join", after=start)[0].node
    (waiting,) = {SECOND, THIRD} - {learner}

    advice = eventually(
        "the finding", lambda: re.search("is a learner.*", _finding(stack, learner))
    )
    explanation = _finding(stack, waiting)
    assert re.search(rf"\(joining: .*too many learner.*once {learner} votes", explanation)
    access = 'eval "$(bin/oxide access)"'
    query, reboot = (re.search("`(talosctl .*?)`", text)[1] for text in (explanation, advice[0]))
    assert "joining" in Reader(stack).run(f"{access}; {query}")
    with ThreadPoolExecutor() as threads:
        # talosctl waits until the node is ready.
        rebooting = threads.submit(Reader(stack).run, f"{access}; {reboot}")
        try:
            eventually("the wipe", lambda: node_events.of_stack(stack, "etcd-leave", after=start))
        finally:
            clear_faults(stack.lab)
    rebooting.result()

    stack.up()
    assert stack.consistent_nodes() == NODES
    assert node_events.of_stack(stack, "reset-begin", after=start) == []


def test_a_changed_argument_restarts_one_member_at_a_time(stack: Stack) -> None:
    arguments = {"quota-backend-bytes": "4294967296"}
    stack.set("talos.patches.controlPlanes", [{"cluster": {"etcd": {"extraArgs": arguments}}}])
    assert stack.ok("preview").text.count("(etcd restart)") >= len(NODES)
    start = node_events.last_order(stack.lab)

    stack.up()

    events = node_events.of_stack(stack, "etcd-restart", "etcd", after=start)
    assert [(event.node, event.kind) for event in events] == [
        (node, kind) for node in NODES for kind in ("etcd-restart", "etcd")
    ]
    assert node_events.of_stack(stack, "reboot-begin", "cordon", after=start) == []
    for address in ADDRESSES:
        assert "4294967296" in stack.talosctl("-n", address, "get", "etcdservicespecs", "-o=yaml")
    stack.assert_healthy()


def test_a_rejected_snapshot_is_named_at_once_and_the_next_is_restored(stack: Stack) -> None:
    stack.kubectl("create", "configmap", "kept")
    take_snapshot(stack)
    reader = Reader(stack)
    reader.select_snapshot()
    reader.erase_etcd(WIPED)
    plan_fault(stack.lab, {"kind": "damaged_snapshot", "server": FIRST, "count": 1})

    text = " ".join(failed_up(stack).split())

    assert re.search(rf"{FIRST} rejects the snapshot \S+etcd.db: .*sha256", text)
    assert re.search("rejects the snapshot: .*sha256.* -> set backup", _finding(stack, FIRST))

    reader.run("cp etcd.db other.db")
    stack.set("backup.restoreFrom", "./other.db")
    assert RESTORED in stack.up().text
    stack.unset("backup.restoreFrom")
    stack.up()
    assert stack.members() == NODES
    assert eventually("the API", lambda: stack.kubectl("get", "configmap", "kept"))


@pytest.mark.parametrize("version", [PREVIOUS_TALOS, DEFAULT_TALOS_VERSION])
def test_the_cluster_goes_to_talos_1_14_and_back(stack: Stack, version: str) -> None:
    stack.set("talosVersion", version)
    start = node_events.last_order(stack.lab)

    stack.up()

    assert_one_at_a_time(stack, NODES, start)
    assert running_versions(stack) == dict.fromkeys(NODES, version)
    assert stack.consistent_nodes() == NODES
    stack.kubectl("get", "configmap", "kept")
