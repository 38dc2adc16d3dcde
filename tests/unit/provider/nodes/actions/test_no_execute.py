"""
A new NoExecute taint: Kubernetes would delete pods regardless of PDBs, so they are evicted first.
"""

from typing import Any

import pytest

from oxide_components.errors import OxideError
from tests.support.running_cluster import LABELS, Living, Owner, config, taints, update

WORKER = "demo-worker-1"


def _tainted(name: str, **machine: Any) -> dict[str, str]:
    if name != WORKER:
        return config(name, nodeTaints={"dedicated": "db:NoExecute"}, **machine)
    section = taints("dedicated")
    section["kubelet"]["extraConfig"]["registerWithTaints"][0]["effect"] = "NoExecute"
    return config(name, **section, **machine)


@pytest.mark.parametrize("name", [WORKER, "demo-cp-1"])
def test_the_preview_announces_a_drain(living: Living, name: str) -> None:
    news = living.props(name, **_tainted(name))
    living.preview(Owner(), living.props(name), news)

    (message,) = living.said
    assert message.endswith("the taint dedicated:NoExecute are evicted first (drained)")


def test_the_pods_are_evicted_before_the_taint_is_added(living: Living) -> None:
    fake = living.cluster
    fake.pdb_blocked = {WORKER}
    fake.evict = lambda *_: fake.done.append("evict") or fake.pdb_blocked.clear()
    update(living, WORKER, **_tainted(WORKER))

    assert fake.done == [
        *(f"cordon {WORKER}", "evict", f"taints {WORKER}"),
        *(f"apply {WORKER} no-reboot", f"uncordon {WORKER}"),
    ]


@pytest.mark.parametrize("name", [WORKER, "demo-cp-1"])
@pytest.mark.parametrize("has_other_node", [True, False])
def test_a_pdb_keeps_the_taint_off_the_node(
    living: Living, name: str, has_other_node: bool
) -> None:
    fake = living.cluster
    fake.pdb_blocked = {name}
    for other in () if has_other_node else fake.nodes.keys() - {name}:
        fake.nodes[other]["spec"]["taints"] = [{"key": "dedicated", "effect": "NoExecute"}]

    with pytest.raises(OxideError, match="The disruption budget web"):
        update(living, name, **_tainted(name))
    assert fake.done == [f"cordon {name}", f"uncordon {name}"]


@pytest.mark.parametrize("limit", [{}, {"tolerationSeconds": 60}], ids=["forever", "limited"])
def test_pods_that_tolerate_the_taint_forever_stay(living: Living, limit: dict[str, int]) -> None:
    fake = living.cluster
    items = living.cluster.items
    fake.pdb_blocked = {WORKER}
    fake.evict = lambda *_: fake.done.append("evict") or fake.pdb_blocked.clear()
    spec = {"tolerations": [{"key": "dedicated", "operator": "Exists", **limit}]}
    fake.items = lambda path: [
        {**kube_object, "spec": spec} if "/pods" in path else kube_object
        for kube_object in items(path)
    ]
    update(living, WORKER, **_tainted(WORKER))

    assert ("evict" in fake.done) is bool(limit)
    assert f"taints {WORKER}" in fake.done


def test_a_taint_that_the_node_has_already_needs_no_drain(living: Living) -> None:
    update(living, WORKER, **_tainted(WORKER))
    living.cluster.done.clear()
    living.cluster.pdb_blocked = {WORKER}
    update(living, WORKER, **_tainted(WORKER, **LABELS))

    assert living.cluster.done == [f"apply {WORKER} no-reboot"]
