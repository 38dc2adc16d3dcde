"""`oxide diagnose` reports the pods that the scheduler rejects."""

import pytest

from oxide_components.common.facts.naming import CLUSTER_AUTOSCALER

FULL = "0/5 nodes are available: 2 Insufficient memory"


def _add_pod(demo, name, reason=None, kind="ReplicaSet"):
    owners = [{"kind": kind, "uid": "shop", "controller": True}] if kind else []
    node = "" if reason else "demo-worker-1"
    demo.kubernetes.add_pod("default", name, node, ownerReferences=owners)
    if reason:
        condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}
        status = {"phase": "Pending", "conditions": [{**condition, "message": reason}]}
        demo.kubernetes.named("/api/v1/pods")[name]["status"] = status


def test_an_application_without_room_for_any_pod_is_one_problem(demo):
    _add_pod(demo, "shop-1", FULL)
    _add_pod(demo, "shop-2", FULL)

    findings = demo.findings()

    assert findings["pod default/shop-1"].startswith(
        "problem: no node accepts it or default/shop-2"
    )
    assert FULL in findings["pod default/shop-1"]
    assert "pod default/shop-2" not in findings


@pytest.mark.parametrize("excuse", ["a replica", "a job", "an autoscaler"])
def test_a_pod_that_may_wait_for_room_is_a_warning(demo, excuse):
    _add_pod(demo, "shop-1", FULL, "Job" if excuse == "a job" else "ReplicaSet")
    if excuse == "a replica":
        _add_pod(demo, "shop-2")
    if excuse == "an autoscaler":
        _add_autoscaler(demo, most=2)

    assert demo.findings()["pod default/shop-1"].startswith("warning: ")


def _add_autoscaler(demo, most):
    container = {"command": [f"--nodes=0:{most}:cx33:nbg1:demo-burst"]}
    metadata = {"name": CLUSTER_AUTOSCALER, "namespace": "kube-system"}
    deployment = {"metadata": metadata, "spec": {"template": {"spec": {"containers": [container]}}}}
    demo.kubernetes.add("/apis/apps/v1/namespaces/kube-system/deployments", deployment)
    demo.record("AutoscaledPool", "burst", pool="burst", option=f"0:{most}:cx33:nbg1:demo-burst")


def test_an_autoscaler_that_cannot_add_a_node_is_no_excuse(demo):
    _add_pod(demo, "shop-1", FULL)
    _add_autoscaler(demo, most=0)

    assert demo.findings()["pod default/shop-1"].startswith("problem: ")


@pytest.mark.parametrize(
    "reason",
    [
        "1 node(s) exceed max volume count",
        "2 node(s) didn't match pod topology spread constraints",
        "2 node(s) didn't match Pod's node affinity/selector",
        'persistentvolumeclaim "data" not found',
    ],
)
def test_every_reason_of_the_scheduler_is_reported(demo, reason):
    _add_pod(demo, "db-0", f"0/5 nodes are available: {reason}", "StatefulSet")

    finding = demo.findings()["pod default/db-0"]

    assert finding.startswith("problem: ")
    assert reason in finding
    assert ("nodeTaintsPolicy" in finding) == ("spread" in reason)
    assert ("add a worker" in finding) != ("not found" in reason)


def test_replicas_with_different_reasons_are_reported_separately(demo):
    _add_pod(demo, "db-0", FULL)
    _add_pod(demo, "db-1", "0/5 nodes are available: 1 node(s) exceed max volume count")

    assert {"pod default/db-0", "pod default/db-1"} <= demo.findings().keys()


def test_a_pod_without_a_controller_is_a_warning(demo):
    _add_pod(demo, "debug", FULL, kind="")

    assert demo.findings()["pod default/debug"].startswith("warning: ")


def test_a_placeholder_for_spare_room_is_not_reported(demo):
    _add_pod(demo, "spare", FULL)
    demo.kubernetes.named("/api/v1/pods")["spare"]["spec"]["priority"] = -10

    assert "pod default/spare" not in demo.findings()


def test_a_pod_that_waits_for_its_volume_is_not_reported(demo):
    _add_pod(demo, "shop-1", "0/5 nodes are available: pod has unbound PersistentVolumeClaims")

    assert "pod default/shop-1" not in demo.findings()


@pytest.mark.parametrize("healthy", [2, 3])
def test_a_pdb_gets_no_advice_to_add_a_replica_while_one_is_missing(demo, healthy):
    status = {"expectedPods": 3, "currentHealthy": healthy, "desiredHealthy": healthy}
    budget = {"metadata": {"name": "shop", "namespace": "default"}, "status": status}
    demo.kubernetes.add("/apis/policy/v1/poddisruptionbudgets", budget)

    assert ("add a replica" in demo.findings()["PDB default/shop"]) == (healthy == 3)
