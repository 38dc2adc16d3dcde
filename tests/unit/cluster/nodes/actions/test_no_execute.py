"""
A new NoExecute taint: Kubernetes would delete pods regardless of PDBs, so they are evicted first.
"""

from types import SimpleNamespace
from typing import Any

import pytest

from oxide_components.cluster.nodes.actions import machine_config
from oxide_components.cluster.nodes.inputs import DrainInputs
from oxide_components.errors import OxideError
from tests.support.fakes.kubernetes.served_cluster import ServedCluster
from tests.support.fakes.kubernetes.workload import CRASHING, PODS, READY, Workload
from tests.support.fakes.nodes.running_cluster import (
    LABELS,
    NodeWithConfig,
    RunningCluster,
    config,
    taints,
    update,
)

WORKER = "demo-worker-1"


def _tainted(name: str, **machine: Any) -> dict[str, str]:
    if name != WORKER:
        return config(name, nodeTaints={"dedicated": "db:NoExecute"}, **machine)
    section = taints("dedicated")
    section["kubelet"]["extraConfig"]["registerWithTaints"][0]["effect"] = "NoExecute"
    return config(name, **section, **machine)


@pytest.mark.parametrize("name", [WORKER, "demo-cp-1"])
def test_the_preview_announces_a_drain(cluster: RunningCluster, name: str) -> None:
    news = cluster.props(name, **_tainted(name))
    cluster.preview(NodeWithConfig(), cluster.props(name), news)

    (message,) = cluster.messages
    assert message.endswith("the taint dedicated:NoExecute are evicted first (drained)")


def test_the_pods_are_evicted_before_the_taint_is_added(cluster: RunningCluster) -> None:
    fake = cluster.fake
    fake.pdb_blocked = {WORKER}
    fake.evict = lambda *_: fake.actions.append("evict") or fake.pdb_blocked.clear()
    update(cluster, WORKER, **_tainted(WORKER))

    assert fake.actions == [
        *(f"cordon {WORKER}", "evict", f"taints {WORKER}"),
        *(f"apply {WORKER} no-reboot", f"uncordon {WORKER}"),
    ]


@pytest.mark.parametrize("name", [WORKER, "demo-cp-1"])
@pytest.mark.parametrize("has_other_node", [True, False])
def test_a_pdb_keeps_the_taint_off_the_node(
    cluster: RunningCluster, name: str, has_other_node: bool
) -> None:
    fake = cluster.fake
    fake.pdb_blocked = {name}
    for other in () if has_other_node else fake.nodes.keys() - {name}:
        fake.nodes[other]["spec"]["taints"] = [{"key": "dedicated", "effect": "NoExecute"}]

    with pytest.raises(OxideError, match="The disruption budget web"):
        update(cluster, name, **_tainted(name))
    assert fake.actions == [f"cordon {name}", f"uncordon {name}"]


@pytest.mark.parametrize("limit", [{}, {"tolerationSeconds": 60}], ids=["forever", "limited"])
def test_pods_that_tolerate_the_taint_forever_stay(
    cluster: RunningCluster, limit: dict[str, int]
) -> None:
    fake = cluster.fake
    items = cluster.fake.items
    fake.pdb_blocked = {WORKER}
    fake.evict = lambda *_: fake.actions.append("evict") or fake.pdb_blocked.clear()
    spec = {"tolerations": [{"key": "dedicated", "operator": "Exists", **limit}]}
    fake.items = lambda path: [
        {**kube_object, "spec": spec} if "/pods" in path else kube_object
        for kube_object in items(path)
    ]
    update(cluster, WORKER, **_tainted(WORKER))

    assert ("evict" in fake.actions) is bool(limit)
    assert f"taints {WORKER}" in fake.actions


def test_a_taint_that_the_node_has_already_needs_no_drain(cluster: RunningCluster) -> None:
    update(cluster, WORKER, **_tainted(WORKER))
    cluster.fake.actions.clear()
    cluster.fake.pdb_blocked = {WORKER}
    update(cluster, WORKER, **_tainted(WORKER, **LABELS))

    assert cluster.fake.actions == [f"apply {WORKER} no-reboot"]


@pytest.mark.parametrize("state", [READY, CRASHING])
def test_the_handover_evicts_no_pod_that_tolerates_the_taint(monkeypatch, state):
    served = ServedCluster(monkeypatch, "12")
    served.deploy(Workload("db", "11", states=(READY, state)))
    for pod in served.named(PODS).values():
        pod["spec"]["tolerations"] = [{"key": "dedicated", "operator": "Exists"}]
    web = served.deploy(Workload("web", "11"))
    served.api.set_unschedulable("1", True)
    taint = {"key": "dedicated", "effect": "NoExecute"}
    monkeypatch.setattr(machine_config, "new_evicting_taints", lambda *_: [taint])
    view = SimpleNamespace(is_down=False, since=lambda _action: ())
    props = DrainInputs(cluster_name="demo")

    machine_config.evict(
        SimpleNamespace(api=served.api, name="1", urn=None, props=props, view=view, wanted=None)
    )

    assert served.evicted == ["web-1", "web-2"]
    assert (web.failures, served.warnings) == ([], [])
