"""The checkout finishes the changes that release 0.4.0 has left unfinished."""

from lab.api import plan_fault
from tests.lab.helpers.availability import run_application
from tests.lab.helpers.interrupted_runs import UP, kill_when
from tests.lab.helpers.node_events import last_order, of_stack
from tests.lab.helpers.released_state import use_checkout, use_release
from tests.lab.helpers.stacks import PREVIOUS_IMAGE
from tests.lab.helpers.upgrade_results import cordoned, running_versions, unfinished

RELEASE = "0.4.0"
OLD = "v1.14.8"
NEW = "v1.14.9"


def _assert_consistent(stack, *nodes):
    assert stack.consistent_nodes() == [f"{stack.name}-{node}" for node in nodes]
    assert cordoned(stack) == unfinished(stack) == []
    assert stack.cloud.servers.get_all(label_selector=f"cluster={stack.name},oxide/change") == []
    assert stack.up().changes == {}


def test_a_killed_upgrade_is_finished(new_stack):
    stack = new_stack("was-killed", controlPlanes="1", workers="1", talosVersion=OLD)
    use_release(stack.project, RELEASE)
    stack.up()
    node = "was-killed-worker-1"
    start = last_order(stack.lab)
    stack.set("talosVersion", NEW)
    plan_fault(stack.lab, {"kind": "slow_install", "server": node, "seconds": 5, "count": 1})

    def installs(_stack):
        return any(event.node == node for event in of_stack(stack, "upgrade-begin", after=start))

    kill_when(stack, UP, installs)
    assert cordoned(stack) == [node]
    use_checkout(stack.project)
    run = stack.recover()

    assert run.code == 0, run.text
    assert set(running_versions(stack).values()) == {NEW}
    rebooted = [event.node for event in of_stack(stack, "reboot-end", after=start)]
    assert rebooted == ["was-killed-cp-1", node]
    assert not any(
        "oxide/change" in node_object["metadata"]["annotations"]
        for node_object in stack.nodes().values()
    )
    _assert_consistent(stack, "cp-1", "worker-1")


def test_a_failed_scale_down_is_reverted_or_finished(new_stack):
    stack = new_stack("was-stuck", controlPlanes="1", workers="3", rollout__drainTimeout=4)
    stack.set("talos.image", PREVIOUS_IMAGE)
    use_release(stack.project, RELEASE)
    stack.up()
    run_application(stack, replicas=4, budget=4)
    stack.set("workers", "1")
    assert "could not be removed" in stack.run("up", "--yes", "--skip-preview").text
    assert cordoned(stack)

    use_checkout(stack.project)
    stack.kubectl("delete", "pdb", "web")
    stack.set("workers", "2")
    stack.up()

    _assert_consistent(stack, "cp-1", "worker-1", "worker-2")
