"""The waits before and after a node is changed. ../test_gate.py has the gate's rules."""

import re
from contextlib import nullcontext
from datetime import timedelta
from typing import Any

import pytest

from oxide_components.clients.kubernetes.objects import CORDONED
from oxide_components.clients.talos.node_api import Service, TalosNode
from oxide_components.common.facts.versions import Minor
from oxide_components.engine.properties import load
from oxide_components.errors import OxideError
from oxide_components.provider.nodes.actions import readiness
from oxide_components.provider.nodes.actions.managed_node import ManagedNode
from oxide_components.provider.nodes.inputs import NodeInputs
from oxide_components.provider.nodes.journal import Do
from oxide_components.provider.nodes.loop import Loop
from oxide_components.provider.nodes.observer import Turn
from oxide_components.provider.nodes.polling import GATE_TIMEOUT
from oxide_components.provider.nodes.resources.node_config import NodeConfigLifeCycle
from oxide_components.provider.nodes.resources.roster import RosterLifeCycle
from oxide_components.provider.nodes.servers import Servers
from oxide_components.provider.nodes.view import NodeView
from tests.support.dict_life_cycle import DictLifeCycle
from tests.support.removal_cluster import roster_props
from tests.support.running_cluster import (
    LABELS,
    NEEDS_REBOOT,
    Living,
    Owner,
    config,
    set_not_ready,
    update,
)


def _await_gate(living, name, action, timeout=GATE_TIMEOUT, **changes):
    props = load(NodeInputs, living.props(name, **changes))
    Loop(living.cluster, props, [Turn(props=props, goal=None)]).await_gate(name, action, timeout)


def _managed(living, name, timeout, **observed):
    props = load(NodeInputs, living.props(name, node_timeout=timeout))
    node = ManagedNode(living.cluster, living.cluster, props)
    node.see(NodeView(name=name, is_control_plane=props.is_control_plane, **observed), None)
    return node


def _finish(living, name, timeout, boot_id="", *, is_new=False):
    readiness.finish(_managed(living, name, timeout, boot_id=boot_id, is_new=is_new))


def _kubelet_restarts(living, name, timeout):
    node = _managed(living, name, timeout)
    node.sign_of_life = node.health.sign_of_life(name, living.cluster.node(name).reported_at)
    readiness.finish(node)


def _change_first_control_plane(living: Living, monkeypatch: pytest.MonkeyPatch) -> None:
    """Give demo-cp-1 a label in a run that also knows demo-cp-3."""
    other = living.props("demo-cp-3")
    DictLifeCycle(NodeConfigLifeCycle()).check(other, other)
    monkeypatch.setattr(Servers, "by_node", lambda *_: {"demo-cp-3": living.server})
    update(living, "demo-cp-1", **config("demo-cp-1", **LABELS))


def _mark_cordoned(living: Living, *names: str) -> None:
    for name in names:
        living.cluster.set_unschedulable(name, True)


def test_the_health_checks_of_a_healthy_cluster_pass_without_waiting(living: Living) -> None:
    _await_gate(living, "demo-cp-2", Do.REBOOT)
    _await_gate(living, "demo-worker-2", Do.CORDON)
    _finish(living, "demo-cp-2", 10)
    _finish(living, "demo-worker-2", 10)

    assert living.cluster.clock.now == 0


def test_the_not_ready_error_includes_the_kubelets_service_event(living: Living) -> None:
    set_not_ready(living, "demo-cp-3")
    living.cluster.failed_services["kubelet demo-cp-3"] = "no such image"
    cause = r"no network; kubelet is not running on demo-cp-3 \(Failed: no such image\)"

    with pytest.raises(OxideError, match=cause):
        _finish(living, "demo-cp-3", 10)
    with pytest.raises(OxideError, match=cause):
        _await_gate(living, "demo-cp-2", Do.APPLY, 10)


@pytest.mark.parametrize("action", [Do.APPLY, Do.REBOOT])
@pytest.mark.parametrize(
    ("inject_fault", "reason"),
    [
        (lambda living: set_not_ready(living, "demo-cp-3"), "node demo-cp-3 not ready: no network"),
        (lambda living: living.cluster.api_unready.add("192.0.2.3"), "API of demo-cp-3: HTTP 500"),
        (
            lambda living: living.cluster.unhealthy_members.add("demo-cp-3"),
            "etcd: demo-cp-3: unwell",
        ),
        (lambda living: living.cluster.learners.add("demo-cp-3"), "demo-cp-3: is a learner"),
        (lambda living: setattr(living.cluster, "leader", "0000"), "has no leader"),
        (lambda living: setattr(living.cluster, "api_down", True), "timed out"),
        (lambda living: living.cluster.kill("demo-cp-3"), "demo-cp-3"),
    ],
)
def test_no_control_plane_is_changed_while_another_is_unhealthy(
    living: Living, inject_fault: Any, reason: str, action: Do
) -> None:
    inject_fault(living)

    with pytest.raises(OxideError, match=f"before demo-cp-1 after .*{reason}"):
        _await_gate(living, "demo-cp-1", action)

    assert GATE_TIMEOUT <= living.cluster.clock.now < GATE_TIMEOUT + 10


def test_a_skipped_control_plane_blocks_a_peers_reboot_but_not_an_apply(
    living: Living,
) -> None:
    living.cluster.kill("demo-cp-3")

    _await_gate(living, "demo-cp-1", Do.APPLY, skip_nodes=["demo-cp-3"])
    with pytest.raises(
        OxideError,
        match=r"etcd needs 2 of its 3 members for quorum, but only 1 would be healthy without this node\. rollout.skipNodes lists demo-cp-3, .* Repair",
    ):
        _await_gate(living, "demo-cp-1", Do.REBOOT, skip_nodes=["demo-cp-3"])
    # Waiting would change nothing.
    assert living.cluster.clock.now < 10


def _taint_control_planes(living: Living) -> None:
    for index in (1, 2, 3):
        taint = {"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}
        living.cluster.nodes[f"demo-cp-{index}"]["spec"]["taints"] = [taint]


def test_the_last_schedulable_worker_is_not_cordoned_despite_max_unavailable(
    living: Living,
) -> None:
    _taint_control_planes(living)
    _mark_cordoned(living, "demo-worker-2", "demo-worker-3")
    living.cluster.pdb_blocked = {"demo-worker-1"}
    uncordon = lambda: living.cluster.set_unschedulable("demo-worker-3", False)  # noqa: E731
    living.cluster.clock.after(400, uncordon)

    with pytest.raises(OxideError, match=r"`kubectl uncordon demo-worker-2 demo-worker-3`"):
        _await_gate(living, "demo-worker-1", Do.CORDON, max_unavailable=3)
    _await_gate(living, "demo-worker-1", Do.CORDON, 600, max_unavailable=3)
    assert living.cluster.clock.now >= 400


@pytest.mark.parametrize(
    ("problem", "is_refused_in_preview"),
    [("cordoned by a user", True), ("dead and skipped", True), ("dead", False), ("deleted", False)],
)
def test_the_only_working_worker_is_not_restarted_with_its_pods(
    living: Living, problem: str, is_refused_in_preview: bool
) -> None:
    fake = living.cluster
    name = "demo-worker-1"
    _taint_control_planes(living)
    del fake.nodes["demo-worker-3"]
    fake.pdb_blocked = {name}
    fake.nodes["demo-worker-2"]["metadata"]["labels"]["oxide/pool"] = "other"
    if problem == "cordoned by a user":
        fake.nodes["demo-worker-2"]["spec"]["unschedulable"] = True
    elif problem == "deleted":
        del fake.nodes["demo-worker-2"]
        roster = roster_props(3, 2)
        roster["nodes"][-1]["pool"] = "other"
        DictLifeCycle(RosterLifeCycle()).diff("demo", roster, roster)
    else:
        fake.kill("demo-worker-2")
    skipped = ["demo-worker-2"] if "skipped" in problem else []
    changes = {**config(name, **NEEDS_REBOOT), "skip_nodes": skipped}
    reason = r"No other node can run pod default/pod-on-demo-worker-1 \(now on demo-worker-1\)"
    life_cycle = Owner()

    with pytest.raises(OxideError, match=reason) if is_refused_in_preview else nullcontext():
        life_cycle.diff(name, living.props(name), living.props(name, **changes))
        assert re.search(reason, living.said[-1])
    with pytest.raises(OxideError, match=reason):
        update(living, name, **changes)
    assert fake.done == []

    # As after the `kubectl drain` that the message advises.
    fake.pdb_blocked = set()
    update(living, name, **changes)
    assert f"reboot {name}" in fake.done


def test_a_change_without_a_reboot_needs_no_other_schedulable_node(living: Living) -> None:
    _taint_control_planes(living)
    _mark_cordoned(living, "demo-worker-2", "demo-worker-3")
    living.cluster.pdb_blocked = {"demo-worker-1"}
    update(living, "demo-worker-1", max_unavailable=3, **config("demo-worker-1", **LABELS))

    assert "apply demo-worker-1 no-reboot" in living.cluster.done


def test_the_only_worker_can_be_cordoned_without_waiting(living: Living) -> None:
    _taint_control_planes(living)
    living.cluster.pdb_blocked = {"demo-worker-1"}
    for name in ("demo-worker-2", "demo-worker-3"):
        del living.cluster.nodes[name]

    _await_gate(living, "demo-worker-1", Do.CORDON)
    assert living.cluster.clock.now == 0


def test_a_worker_that_a_person_has_uncordoned_is_in_service(living: Living) -> None:
    # kubectl does not know Oxide's annotation and leaves it.
    living.cluster.nodes["demo-worker-2"]["metadata"]["annotations"][CORDONED] = "true"

    _await_gate(living, "demo-worker-1", Do.REBOOT)
    assert living.cluster.clock.now == 0


@pytest.mark.parametrize(
    ("inject_fault", "reason"),
    [
        (lambda living: living.cluster.api_unready.add("192.0.2.1"), "HTTP 500"),
        (lambda living: living.cluster.unhealthy_members.add("demo-cp-1"), "unwell"),
        (lambda living: living.cluster.learners.add("demo-cp-1"), "learner"),
        (
            lambda living: living.cluster.outdated_pods.update({"kube-scheduler-demo-cp-1": "6"}),
            "kube-scheduler has not restarted yet",
        ),
    ],
)
def test_a_control_plane_is_healthy_only_with_its_api_etcd_and_static_pods(
    living: Living, inject_fault: Any, reason: str
) -> None:
    inject_fault(living)

    with pytest.raises(OxideError, match=reason):
        _finish(living, "demo-cp-1", 10)


def test_a_restarted_node_is_healthy_only_with_its_new_boot_id(living: Living) -> None:
    _finish(living, "demo-worker-1", 10, "boot-1")

    with pytest.raises(OxideError, match="its kubelet has not reported since the restart"):
        _finish(living, "demo-worker-1", 10, "boot-2")


def test_a_ready_node_without_its_cilium_agent_is_not_healthy(living: Living) -> None:
    taints = [{"key": "node.cilium.io/agent-not-ready", "effect": "NoSchedule"}]
    living.cluster.nodes["demo-worker-1"]["spec"]["taints"] = taints

    with pytest.raises(OxideError, match="its Cilium agent is not up"):
        _finish(living, "demo-worker-1", 10)


def test_a_kubelet_that_renews_its_lease_regularly_is_healthy(
    living: Living,
) -> None:
    _kubelet_restarts(living, "demo-worker-1", 10)


@pytest.mark.parametrize("seconds", [6, 14])
def test_a_crash_looping_kubelet_with_irregular_lease_renewals_is_not_healthy(
    living: Living, seconds: int
) -> None:
    living.cluster.report_interval = timedelta(seconds=seconds)
    with pytest.raises(OxideError, match="its kubelet has not reported since the change"):
        _kubelet_restarts(living, "demo-worker-1", 60)


def test_the_wait_for_a_node_survives_an_api_outage(living: Living) -> None:
    living.cluster.api_down = True
    living.cluster.clock.after(30, lambda: setattr(living.cluster, "api_down", False))

    _finish(living, "demo-cp-1", 60)

    assert 30 <= living.cluster.clock.now < 40


def _delete_node(living: Living, name: str, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Delete a Node object as a user would. Its kubelet recreates it only when it restarts."""
    deleted_node = living.cluster.nodes.pop(name)
    restarted = []
    original_run = living.cluster.run

    def run(*args: str, node: str, **more: Any) -> str:
        if args != ("service", "kubelet", "restart"):
            return original_run(*args, node=node, **more)
        restarted.append(living.cluster.alive[node])
        living.cluster.nodes[name] = deleted_node
        return ""

    monkeypatch.setattr(living.cluster, "run", run)
    return restarted


@pytest.mark.parametrize("name", ["demo-cp-1", "demo-worker-1"])
def test_a_node_whose_node_object_was_deleted_gets_its_kubelet_restarted(
    living: Living, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    restarted = _delete_node(living, name, monkeypatch)

    update(living, name, **config(name, **LABELS))

    assert restarted == [name]
    assert living.said == [
        f"{name} had no Node object in Kubernetes; its kubelet was restarted to register the node again"
    ]


def test_a_new_node_registers_again_if_its_node_object_is_deleted(
    living: Living, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The cloud controller deletes a Node object that a new server took over from the old one."""
    name = "demo-worker-1"
    restarted = _delete_node(living, name, monkeypatch)

    readiness.finish(_managed(living, name, 600, is_new=True))

    assert restarted == [name]
    assert living.cluster.clock.now < 120


def test_a_refresh_notices_a_missing_node_object(living: Living) -> None:
    name = "demo-worker-1"
    del living.cluster.nodes[name]

    assert Owner().read(name, living.props(name)).outs["pending"] is True


def test_a_change_of_one_control_plane_restores_the_node_objects_of_the_others(
    living: Living, monkeypatch: pytest.MonkeyPatch
) -> None:
    restarted = _delete_node(living, "demo-cp-3", monkeypatch)

    _change_first_control_plane(living, monkeypatch)

    assert restarted == ["demo-cp-3"]


def test_a_new_nodes_kubelet_is_not_restarted_while_it_is_preparing(
    living: Living, monkeypatch: pytest.MonkeyPatch
) -> None:
    restarted = _delete_node(living, "demo-cp-3", monkeypatch)
    pulling = Service(state="Preparing", event="Running pre state", is_given_up=False)
    monkeypatch.setattr(TalosNode, "service", lambda *_: pulling)

    with pytest.raises(OxideError, match="has not joined"):
        _finish(living, "demo-cp-3", 100, is_new=True)

    assert restarted == []


NO_IMAGE = "Failed to run pre stage: failed to pull image: not found"


@pytest.mark.parametrize("name", ["demo-cp-2", "demo-worker-2"])
def test_a_kubelet_in_the_failed_state_is_started_again(living: Living, name: str) -> None:
    set_not_ready(living, name)
    living.cluster.failed_services[f"kubelet {name}"] = NO_IMAGE

    _finish(living, name, 300, is_new=True)

    assert living.cluster.done == [f"start kubelet {name}"]
    assert living.said == [f"{name}: restarting its kubelet: {NO_IMAGE}"]


def test_the_kubelet_of_another_control_plane_is_started_again_before_a_node_is_touched(
    living: Living, monkeypatch: pytest.MonkeyPatch
) -> None:
    set_not_ready(living, "demo-cp-3")
    living.cluster.failed_services["kubelet demo-cp-3"] = NO_IMAGE

    with pytest.raises(OxideError, match="demo-cp-3 not ready"):
        _await_gate(living, "demo-cp-1", Do.REBOOT)
    assert living.cluster.done == [], "a gate changes nothing"
    _change_first_control_plane(living, monkeypatch)

    assert living.cluster.done == ["start kubelet demo-cp-3", "apply demo-cp-1 no-reboot"]


@pytest.mark.parametrize(
    ("has_data", "is_cordoned", "restarts"),
    [(False, False, True), (True, True, True), (True, False, False)],
    ids=["never joined", "taken out", "in service"],
)
def test_a_control_plane_with_a_failed_etcd_is_rebooted_unless_in_service(
    living: Living, has_data: bool, is_cordoned: bool, restarts: bool
) -> None:
    fake = living.cluster
    name = "demo-cp-3"
    fake.failed_services[f"etcd {name}"] = NO_IMAGE
    fake.api_unready.add("192.0.2.3")
    fake.set_unschedulable(name, is_cordoned)
    if not has_data:
        fake.no_etcd_data.add(name)

    def recover() -> None:
        fake.clock.after(60, fake.api_unready.clear)
        fake.failed_services.clear()

    fake.before_call["reboot"] = recover
    fake.done.clear()
    if restarts:
        _finish(living, name, 300, "boot-1")
        assert living.said == [f"rebooting {name} to restart etcd: {NO_IMAGE}"]
    else:
        with pytest.raises(OxideError, match="demo-cp-3 after 300 s: HTTP 500"):
            _finish(living, name, 300, "boot-1")

    assert fake.done[:1] == [f"reboot {name}"] * restarts


def test_the_reboot_for_a_failed_etcd_waits_for_healthy_peers(living: Living) -> None:
    fake = living.cluster
    name = "demo-cp-3"
    fake.failed_services[f"etcd {name}"] = NO_IMAGE
    fake.api_unready.add("192.0.2.3")
    fake.set_unschedulable(name, True)
    fake.unhealthy_members.add("demo-cp-2")
    fake.done.clear()

    with pytest.raises(OxideError, match="demo-cp-3 after 300 s"):
        _finish(living, name, 300, "boot-1")

    assert fake.done == []


def test_a_stopped_etcd_is_reported_without_waiting_for_a_timeout(living: Living) -> None:
    living.cluster.etcd.cluster_version = Minor(3, 9)

    with pytest.raises(
        OxideError, match=r"etcd is not running on demo-cp-3 \(Waiting: error running"
    ):
        _finish(living, "demo-cp-3", 0)

    assert living.cluster.clock.now < 5
