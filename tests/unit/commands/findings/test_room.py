"""`oxide diagnose` reports the pods that no node has room for."""

import pytest

FULL = "0/5 nodes are available: 2 Insufficient memory"


def _add_pod(demo, name, reason=None, kind="ReplicaSet"):
    owners = [{"kind": kind, "uid": "shop", "controller": True}]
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

    assert findings["pod default/shop-1"].startswith("problem: no node has room")
    assert FULL in findings["pod default/shop-1"]
    assert "pod default/shop-2" not in findings


@pytest.mark.parametrize("excuse", ["a replica", "a job", "an autoscaler"])
def test_a_pod_that_may_wait_for_room_is_a_warning(demo, excuse):
    _add_pod(demo, "shop-1", FULL, "Job" if excuse == "a job" else "ReplicaSet")
    if excuse == "a replica":
        _add_pod(demo, "shop-2")
    if excuse == "an autoscaler":
        demo.record("AutoscaledPool", "burst", pool="burst", option="0:2:cx33:nbg1:demo-burst")

    assert demo.findings()["pod default/shop-1"].startswith("warning: ")


def test_a_pod_that_is_pending_for_another_reason_is_not_reported(demo):
    _add_pod(demo, "shop-1", "0/5 nodes are available: pod has unbound PersistentVolumeClaims")

    assert "pod default/shop-1" not in demo.findings()
