"""`oxide status` and `diagnose` right after an update, while pods or their counts catch up."""

import time
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from oxide_components.commands.survey import cluster
from tests.support.fakes.kubernetes.stored_objects import APPS, SYSTEM

LABELS = {"k8s-app": "cilium"}


@pytest.fixture
def degraded(demo):
    """The status of Cilium's DaemonSet counts one of two pods as ready."""
    daemon_set = demo.kubernetes.objects[f"{APPS}/daemonsets/cilium"]
    daemon_set["spec"]["selector"] = {"matchLabels": LABELS}
    daemon_set["status"]["numberReady"] = 1
    _set_pod(demo, "cilium-a", "True", age=3600)
    return demo


def _set_pod(demo, name, ready, age, labels=LABELS, **metadata):
    since = (datetime.now(UTC) - timedelta(seconds=age)).isoformat()
    status = {"conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": since}]}
    metadata |= {"name": name, "labels": labels}
    demo.kubernetes.add(f"{SYSTEM}/pods", {"metadata": metadata, "status": status})


def _during_pauses(monkeypatch, event=lambda: None):
    """Replace the survey's pauses by an event, and return the list of their lengths."""
    pauses = []

    def sleep(seconds):
        pauses.append(seconds)
        event()

    clock = SimpleNamespace(sleep=sleep, monotonic=lambda: time.monotonic() + sum(pauses))
    monkeypatch.setattr(cluster, "time", clock)
    return pauses


def test_ready_pods_count_although_the_status_of_their_workload_is_outdated(degraded):
    _set_pod(degraded, "cilium-b", "True", age=5)

    assert degraded.status()["health"] == "healthy"


def test_terminating_pods_and_those_of_other_workloads_do_not_count(degraded):
    _set_pod(degraded, "cilium-b", "True", age=3600, deletionTimestamp="2026-01-01T00:00:00Z")
    _set_pod(degraded, "coredns", "True", age=3600, labels={"k8s-app": "kube-dns"})

    assert "has 1 of 2 pods ready" in degraded.findings()["DaemonSet cilium"]


@pytest.mark.parametrize("command", [("status", "--timeout=20"), ("diagnose",)])
def test_a_pod_that_is_starting_is_awaited(degraded, monkeypatch, command):
    _set_pod(degraded, "cilium-b", "False", age=5)
    _during_pauses(monkeypatch, lambda: _set_pod(degraded, "cilium-b", "True", age=0))

    code, text = degraded.run(*command)

    assert code == 0, text


def test_a_pdb_whose_pod_is_starting_after_a_drain_is_awaited(demo, monkeypatch):
    status = {"expectedPods": 2, "currentHealthy": 1, "desiredHealthy": 1}
    budget = {"metadata": {"name": "web", "namespace": "shop"}, "status": status}
    demo.kubernetes.add("/apis/policy/v1/poddisruptionbudgets", budget)
    _set_pod(demo, "cilium-a", "True", age=5)
    _during_pauses(monkeypatch, lambda: status.update(currentHealthy=2, disruptionsAllowed=1))

    assert demo.status()["health"] == "healthy"


def test_a_pod_that_does_not_start_is_reported_after_the_wait(degraded, monkeypatch):
    _set_pod(degraded, "cilium-b", "False", age=5)
    pauses = _during_pauses(monkeypatch)

    assert "has 1 of 2 pods ready" in degraded.findings()["DaemonSet cilium"]
    assert 0 < sum(pauses) <= cluster.STARTING_TIMEOUT


@pytest.mark.parametrize(("age", "node_ready"), [(600, "True"), (5, "Unknown")])
def test_an_old_failure_and_a_failed_node_are_reported_at_once(
    degraded, monkeypatch, age, node_ready
):
    _set_pod(degraded, "cilium-b", "False", age=age)
    degraded.node("demo-worker-2")["status"]["conditions"][0]["status"] = node_ready
    pauses = _during_pauses(monkeypatch)

    assert "has 1 of 2 pods ready" in degraded.findings()["DaemonSet cilium"]
    assert pauses == []
