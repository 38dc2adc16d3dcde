"""The waits before and after a node is changed. ../test_gate.py has the gate's rules."""

import re
from contextlib import nullcontext
from datetime import timedelta
from typing import Any
from unittest.mock import DEFAULT, Mock

import pytest

from oxide_components.clients.kubernetes.nodes import CORDONED
from oxide_components.clients.talos.etcd import MemberStatus
from oxide_components.clients.talos.node_api import Service, TalosNode
from oxide_components.cluster.nodes.actions import executor, readiness
from oxide_components.cluster.nodes.actions.managed_node import ManagedNode
from oxide_components.cluster.nodes.inputs import NodeInputs
from oxide_components.cluster.nodes.journal import Do
from oxide_components.cluster.nodes.loop import Loop
from oxide_components.cluster.nodes.observer import Turn
from oxide_components.cluster.nodes.polling import GATE_TIMEOUT
from oxide_components.cluster.nodes.servers import Servers
from oxide_components.cluster.nodes.view import NodeView
from oxide_components.common.facts.versions import Minor
from oxide_components.engine.properties import load
from oxide_components.errors import OxideError
from oxide_components.provider.nodes.node_config import NodeConfigLifeCycle
from oxide_components.provider.nodes.roster import RosterLifeCycle
from tests.support.fakes.nodes.removal_cluster import roster_props
from tests.support.fakes.nodes.running_cluster import (
    LABELS,
    NEEDS_REBOOT,
    NodeWithConfig,
    RunningCluster,
    config,
    set_not_ready,
    update,
)
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle


def _await_gate(cluster, name, action, timeout=GATE_TIMEOUT, **changes):
    props = load(NodeInputs, cluster.props(name, **changes))
    Loop(cluster.fake, props, [Turn(props=props, goal=None)]).await_gate(name, action, timeout)


def _managed(cluster, name, timeout, **observed):
    props = load(NodeInputs, cluster.props(name, node_timeout=timeout))
    node = ManagedNode(cluster.fake, cluster.fake, props)
    node.see(NodeView(name=name, is_control_plane=props.is_control_plane, **observed), None)
    return node


def _finish(cluster, name, timeout, boot_id="", *, is_new=False):
    readiness.finish(_managed(cluster, name, timeout, boot_id=boot_id, is_new=is_new))


def _kubelet_restarts(cluster, name, timeout):
    node = _managed(cluster, name, timeout)
    node.sign_of_life = node.health.sign_of_life(name, cluster.fake.node(name).reported_at)
    readiness.finish(node)


def _change_first_control_plane(cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """Give demo-cp-1 a label in a run that also knows demo-cp-3."""
    other = cluster.props("demo-cp-3")
    DictLifeCycle(NodeConfigLifeCycle()).check(other, other)
    monkeypatch.setattr(Servers, "by_node", lambda *_: {"demo-cp-3": cluster.server})
    update(cluster, "demo-cp-1", **config("demo-cp-1", **LABELS))


def _mark_cordoned(cluster: RunningCluster, *names: str) -> None:
    for name in names:
        cluster.fake.set_unschedulable(name, True)


def test_the_health_checks_of_a_healthy_cluster_pass_without_waiting(
    cluster: RunningCluster,
) -> None:
    _await_gate(cluster, "demo-cp-2", Do.REBOOT)
    _await_gate(cluster, "demo-worker-2", Do.CORDON)
    _finish(cluster, "demo-cp-2", 10)
    _finish(cluster, "demo-worker-2", 10)

    assert cluster.fake.clock.now == 0


def test_the_not_ready_error_includes_the_kubelets_service_event(cluster: RunningCluster) -> None:
    set_not_ready(cluster, "demo-cp-3")
    cluster.fake.failed_services["kubelet demo-cp-3"] = "no such image"
    cause = r"no network; kubelet is not running on demo-cp-3 \(Failed: no such image\)"

    with pytest.raises(OxideError, match=cause):
        _finish(cluster, "demo-cp-3", 10)
    with pytest.raises(OxideError, match=cause):
        _await_gate(cluster, "demo-cp-2", Do.APPLY, 10)


@pytest.mark.parametrize("action", [Do.APPLY, Do.REBOOT])
@pytest.mark.parametrize(
    ("plan_fault", "reason"),
    [
        (
            lambda cluster: set_not_ready(cluster, "demo-cp-3"),
            "node demo-cp-3 not ready: no network",
        ),
        (lambda cluster: cluster.fake.api_unready.add("192.0.2.3"), "API of demo-cp-3: HTTP 500"),
        (
            lambda cluster: cluster.fake.unhealthy_members.add("demo-cp-3"),
            "etcd: demo-cp-3: unwell",
        ),
        (lambda cluster: cluster.fake.learners.add("demo-cp-3"), "demo-cp-3: is a learner"),
        (lambda cluster: setattr(cluster.fake, "leader", "0000"), "has no leader"),
        (lambda cluster: setattr(cluster.fake, "api_down", True), "timed out"),
        (lambda cluster: cluster.fake.kill("demo-cp-3"), "demo-cp-3"),
    ],
)
def test_no_control_plane_is_changed_while_another_is_unhealthy(
    cluster: RunningCluster, plan_fault: Any, reason: str, action: Do
) -> None:
    plan_fault(cluster)

    with pytest.raises(OxideError, match=f"before demo-cp-1 after .*{reason}"):
        _await_gate(cluster, "demo-cp-1", action)

    assert GATE_TIMEOUT <= cluster.fake.clock.now < GATE_TIMEOUT + 10


def test_a_skipped_control_plane_blocks_a_peers_reboot_but_not_an_apply(
    cluster: RunningCluster,
) -> None:
    cluster.fake.kill("demo-cp-3")

    _await_gate(cluster, "demo-cp-1", Do.APPLY, skip_nodes=["demo-cp-3"])
    with pytest.raises(
        OxideError,
        match=r"etcd needs 2 of its 3 members for quorum, but only 1 would be healthy without this node\. rollout.skipNodes lists demo-cp-3, .* Repair",
    ):
        _await_gate(cluster, "demo-cp-1", Do.REBOOT, skip_nodes=["demo-cp-3"])
    # Waiting would change nothing.
    assert cluster.fake.clock.now < 10


def _taint_control_planes(cluster: RunningCluster) -> None:
    for index in (1, 2, 3):
        taint = {"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}
        cluster.fake.nodes[f"demo-cp-{index}"]["spec"]["taints"] = [taint]


def test_the_last_schedulable_worker_is_not_cordoned_despite_max_unavailable(
    cluster: RunningCluster,
) -> None:
    _taint_control_planes(cluster)
    _mark_cordoned(cluster, "demo-worker-2", "demo-worker-3")
    cluster.fake.pdb_blocked = {"demo-worker-1"}
    uncordon = lambda: cluster.fake.set_unschedulable("demo-worker-3", False)  # noqa: E731
    cluster.fake.clock.after(400, uncordon)

    with pytest.raises(OxideError, match=r"`kubectl uncordon demo-worker-2 demo-worker-3`"):
        _await_gate(cluster, "demo-worker-1", Do.CORDON, max_unavailable=3)
    _await_gate(cluster, "demo-worker-1", Do.CORDON, 600, max_unavailable=3)
    assert cluster.fake.clock.now >= 400


@pytest.mark.parametrize(
    ("problem", "is_refused_in_preview"),
    [("cordoned by a user", True), ("dead and skipped", True), ("dead", False), ("deleted", False)],
)
def test_the_only_working_worker_is_not_restarted_with_its_pods(
    cluster: RunningCluster, problem: str, is_refused_in_preview: bool
) -> None:
    fake = cluster.fake
    name = "demo-worker-1"
    _taint_control_planes(cluster)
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
    life_cycle = NodeWithConfig()

    with pytest.raises(OxideError, match=reason) if is_refused_in_preview else nullcontext():
        life_cycle.diff(name, cluster.props(name), cluster.props(name, **changes))
        assert re.search(reason, cluster.messages[-1])
    with pytest.raises(OxideError, match=reason):
        update(cluster, name, **changes)
    assert fake.actions == []

    # As after the `kubectl drain` that the message advises.
    fake.pdb_blocked = set()
    update(cluster, name, **changes)
    assert f"reboot {name}" in fake.actions


def test_a_change_without_a_reboot_needs_no_other_schedulable_node(cluster: RunningCluster) -> None:
    _taint_control_planes(cluster)
    _mark_cordoned(cluster, "demo-worker-2", "demo-worker-3")
    cluster.fake.pdb_blocked = {"demo-worker-1"}
    update(cluster, "demo-worker-1", max_unavailable=3, **config("demo-worker-1", **LABELS))

    assert "apply demo-worker-1 no-reboot" in cluster.fake.actions


def test_the_only_worker_can_be_cordoned_without_waiting(cluster: RunningCluster) -> None:
    _taint_control_planes(cluster)
    cluster.fake.pdb_blocked = {"demo-worker-1"}
    for name in ("demo-worker-2", "demo-worker-3"):
        del cluster.fake.nodes[name]

    _await_gate(cluster, "demo-worker-1", Do.CORDON)
    assert cluster.fake.clock.now == 0


def test_a_worker_that_a_person_has_uncordoned_is_in_service(cluster: RunningCluster) -> None:
    # kubectl does not know Oxide's annotation and leaves it.
    cluster.fake.nodes["demo-worker-2"]["metadata"]["annotations"][CORDONED] = "true"

    _await_gate(cluster, "demo-worker-1", Do.REBOOT)
    assert cluster.fake.clock.now == 0


@pytest.mark.parametrize(
    ("plan_fault", "reason"),
    [
        (lambda cluster: cluster.fake.api_unready.add("192.0.2.1"), "HTTP 500"),
        (lambda cluster: cluster.fake.unhealthy_members.add("demo-cp-1"), "unwell"),
        (lambda cluster: cluster.fake.learners.add("demo-cp-1"), "learner"),
        (
            lambda cluster: cluster.fake.outdated_pods.update({"kube-scheduler-demo-cp-1": "6"}),
            "kube-scheduler has not restarted yet",
        ),
    ],
)
def test_a_control_plane_is_healthy_only_with_its_api_etcd_and_static_pods(
    cluster: RunningCluster, plan_fault: Any, reason: str
) -> None:
    plan_fault(cluster)

    with pytest.raises(OxideError, match=reason):
        _finish(cluster, "demo-cp-1", 10)


def test_a_restarted_node_is_healthy_only_with_its_new_boot_id(cluster: RunningCluster) -> None:
    _finish(cluster, "demo-worker-1", 10, "boot-1")

    with pytest.raises(OxideError, match="its kubelet has not reported since the restart"):
        _finish(cluster, "demo-worker-1", 10, "boot-2")


def test_a_ready_node_without_its_cilium_agent_is_not_healthy(cluster: RunningCluster) -> None:
    taints = [{"key": "node.cilium.io/agent-not-ready", "effect": "NoSchedule"}]
    cluster.fake.nodes["demo-worker-1"]["spec"]["taints"] = taints

    with pytest.raises(OxideError, match="its Cilium agent is not up"):
        _finish(cluster, "demo-worker-1", 10)


def test_a_kubelet_that_renews_its_lease_regularly_is_healthy(
    cluster: RunningCluster,
) -> None:
    _kubelet_restarts(cluster, "demo-worker-1", 10)


@pytest.mark.parametrize("seconds", [6, 14])
def test_a_crash_looping_kubelet_with_irregular_lease_renewals_is_not_healthy(
    cluster: RunningCluster, seconds: int
) -> None:
    cluster.fake.report_interval = timedelta(seconds=seconds)
    with pytest.raises(OxideError, match="its kubelet has not reported since the change"):
        _kubelet_restarts(cluster, "demo-worker-1", 60)


def test_the_wait_for_a_node_survives_an_api_outage(cluster: RunningCluster) -> None:
    cluster.fake.api_down = True
    cluster.fake.clock.after(30, lambda: setattr(cluster.fake, "api_down", False))

    _finish(cluster, "demo-cp-1", 60)

    assert 30 <= cluster.fake.clock.now < 40


def _delete_node(cluster: RunningCluster, name: str, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Delete a Node object as a user would. Its kubelet recreates it only when it restarts."""
    deleted_node = cluster.fake.nodes.pop(name)
    restarted = []
    original_run = cluster.fake.run

    def run(*args: str, node: str, **more: Any) -> str:
        if args != ("service", "kubelet", "restart"):
            return original_run(*args, node=node, **more)
        restarted.append(cluster.fake.alive[node])
        cluster.fake.nodes[name] = deleted_node
        return ""

    monkeypatch.setattr(cluster.fake, "run", run)
    return restarted


def _answer_deletions(cluster, monkeypatch, status, body):
    request = Mock(wraps=cluster.fake.request)
    request.side_effect = lambda method, *_: (status, body) if method == "DELETE" else DEFAULT
    monkeypatch.setattr(cluster.fake, "request", request)
    return request


@pytest.mark.parametrize("name", ["demo-cp-1", "demo-worker-1"])
def test_a_node_whose_node_object_was_deleted_gets_its_kubelet_restarted(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    restarted = _delete_node(cluster, name, monkeypatch)
    cluster.fake.pdb_blocked = {"demo-cp-1", "demo-worker-1"}
    request = _answer_deletions(cluster, monkeypatch, 200, b"{}")

    update(cluster, name, **config(name, **LABELS))

    assert restarted == [name]
    deleted = [entry.args[1] for entry in request.call_args_list if entry.args[0] == "DELETE"]
    assert deleted == [f"/api/v1/namespaces/default/pods/pod-on-{name}"]
    assert cluster.messages == [
        f"{name} had no Node object in Kubernetes; its pods were deleted, and its kubelet was restarted to register it again"
    ]


def test_a_node_registers_again_although_a_webhook_keeps_its_pods(cluster, monkeypatch):
    """The webhook's own pod can be on that node."""
    name = "demo-worker-1"
    restarted = _delete_node(cluster, name, monkeypatch)
    cluster.fake.pdb_blocked = {name}
    _answer_deletions(cluster, monkeypatch, 500, b'{"message": "failed calling webhook"}')

    update(cluster, name, **config(name, **LABELS))

    assert restarted == [name]
    (warning,) = cluster.messages
    assert "failed calling webhook" in warning
    assert f"`kubectl delete pods -A --wait=false --field-selector spec.nodeName={name}`" in warning


def test_a_new_node_registers_again_if_its_node_object_is_deleted(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The cloud controller deletes a Node object that a new server took over from the old one."""
    name = "demo-worker-1"
    restarted = _delete_node(cluster, name, monkeypatch)

    readiness.finish(_managed(cluster, name, 600, is_new=True))

    assert restarted == [name]
    assert cluster.fake.clock.now < 120


def test_a_refresh_notices_a_missing_node_object(cluster: RunningCluster) -> None:
    name = "demo-worker-1"
    del cluster.fake.nodes[name]

    assert NodeWithConfig().read(name, cluster.props(name)).outs["pending"] is True


def test_a_change_of_one_control_plane_restores_the_node_objects_of_the_others(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    restarted = _delete_node(cluster, "demo-cp-3", monkeypatch)

    _change_first_control_plane(cluster, monkeypatch)

    assert restarted == ["demo-cp-3"]


def test_a_new_nodes_kubelet_is_not_restarted_while_it_is_preparing(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    restarted = _delete_node(cluster, "demo-cp-3", monkeypatch)
    pulling = Service(state="Preparing", event="Running pre state", is_given_up=False)
    monkeypatch.setattr(TalosNode, "service", lambda *_: pulling)

    with pytest.raises(OxideError, match="has not joined"):
        _finish(cluster, "demo-cp-3", 100, is_new=True)

    assert restarted == []


NO_IMAGE = "Failed to run pre stage: failed to pull image: not found"


@pytest.mark.parametrize("name", ["demo-cp-2", "demo-worker-2"])
def test_a_kubelet_in_the_failed_state_is_started_again(cluster: RunningCluster, name: str) -> None:
    set_not_ready(cluster, name)
    cluster.fake.failed_services[f"kubelet {name}"] = NO_IMAGE

    _finish(cluster, name, 300, is_new=True)

    assert cluster.fake.actions == [f"start kubelet {name}"]
    assert cluster.messages == [f"{name}: restarting its kubelet: {NO_IMAGE}"]


def test_the_kubelet_of_another_control_plane_is_started_again_before_a_node_is_touched(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    set_not_ready(cluster, "demo-cp-3")
    cluster.fake.failed_services["kubelet demo-cp-3"] = NO_IMAGE

    with pytest.raises(OxideError, match="demo-cp-3 not ready"):
        _await_gate(cluster, "demo-cp-1", Do.REBOOT)
    assert cluster.fake.actions == [], "a gate changes nothing"
    _change_first_control_plane(cluster, monkeypatch)

    assert cluster.fake.actions == ["start kubelet demo-cp-3", "apply demo-cp-1 no-reboot"]


@pytest.mark.parametrize(
    ("has_data", "is_cordoned", "restarts"),
    [(False, False, True), (True, True, True), (True, False, False)],
    ids=["never joined", "taken out", "in service"],
)
def test_a_control_plane_with_a_failed_etcd_is_rebooted_unless_in_service(
    cluster: RunningCluster, has_data: bool, is_cordoned: bool, restarts: bool
) -> None:
    fake = cluster.fake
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
    fake.actions.clear()
    if restarts:
        _finish(cluster, name, 300, "boot-1")
        assert cluster.messages == [f"rebooting {name} to restart etcd: {NO_IMAGE}"]
    else:
        with pytest.raises(OxideError, match="demo-cp-3 after 300 s: HTTP 500"):
            _finish(cluster, name, 300, "boot-1")

    assert fake.actions[:1] == [f"reboot {name}"] * restarts


def test_the_reboot_for_a_failed_etcd_waits_for_healthy_peers(cluster: RunningCluster) -> None:
    fake = cluster.fake
    name = "demo-cp-3"
    fake.failed_services[f"etcd {name}"] = NO_IMAGE
    fake.api_unready.add("192.0.2.3")
    fake.set_unschedulable(name, True)
    fake.unhealthy_members.add("demo-cp-2")
    fake.actions.clear()

    with pytest.raises(OxideError, match="demo-cp-3 after 300 s"):
        _finish(cluster, name, 300, "boot-1")

    assert fake.actions == []


def test_a_stopped_etcd_is_reported_without_waiting_for_a_timeout(cluster: RunningCluster) -> None:
    cluster.fake.etcd.cluster_version = Minor(3, 9)

    with pytest.raises(
        OxideError, match=r"etcd is not running on demo-cp-3 \(Waiting: error running"
    ):
        _finish(cluster, "demo-cp-3", 0)

    assert cluster.fake.clock.now < 5


@pytest.mark.parametrize("has_data", [True, False])
def test_a_revived_control_plane_loses_its_etcd_member_only_if_it_has_no_data(cluster, has_data):
    if not has_data:
        cluster.fake.no_etcd_data.add("demo-cp-2")
    member = MemberStatus(not_voting_reason="etcd is not running")

    executor._revive(_managed(cluster, "demo-cp-2", 60, member=member, is_registered=True))

    assert ("demo-cp-2" in cluster.fake.members) == has_data
