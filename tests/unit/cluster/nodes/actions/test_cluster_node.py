"""Oxide uncordons only the nodes that it has cordoned."""

from typing import Any

import pytest

from oxide_components.clients.kubernetes.api import ApiUnavailableError
from oxide_components.clients.kubernetes.nodes import CORDONED
from oxide_components.cluster.nodes.actions import cluster_node
from oxide_components.cluster.nodes.actions.cluster_node import ClusterNode, undo_on_failure
from oxide_components.cluster.nodes.inputs import DrainInputs
from oxide_components.cluster.scheduling.destinations import Answer, Verdict
from oxide_components.cluster.scheduling.forecast import Drain, Move
from oxide_components.common.facts.naming import NOT_A_LOAD_BALANCER_TARGET
from oxide_components.errors import OxideError
from tests.support.fakes.kubernetes.stored_objects import NODES, StoredObjects


def _node(name: str) -> dict[str, Any]:
    return {
        "metadata": {"name": name, "annotations": {"other": "kept"}, "labels": {}},
        "spec": {},
        "status": {"conditions": [{"type": "Ready", "status": "True"}]},
    }


def _cluster_node(store: StoredObjects, name: str) -> ClusterNode:
    return ClusterNode(store.client(), DrainInputs(cluster_name="demo", drain_timeout=0), name)


@pytest.fixture
def store() -> StoredObjects:
    store = StoredObjects()
    for name in ("one", "two"):
        store.add(NODES, _node(name))
    store.add_pod("default", "bystander", "two")
    return store


def test_uncordoning_restores_the_original_node_object(store: StoredObjects) -> None:
    _cluster_node(store, "one").cordon()
    assert store.named(NODES)["one"]["spec"] == {"unschedulable": True}
    assert CORDONED in store.named(NODES)["one"]["metadata"]["annotations"]

    _cluster_node(store, "one").put_back()
    assert store.named(NODES)["one"] == _node("one")


def test_a_node_cordoned_by_a_user_stays_cordoned(store: StoredObjects) -> None:
    store.named(NODES)["one"]["spec"]["unschedulable"] = True
    _cluster_node(store, "one").cordon()
    _cluster_node(store, "one").put_back()

    assert store.named(NODES)["one"]["spec"] == {"unschedulable": True}
    assert CORDONED not in store.named(NODES)["one"]["metadata"]["annotations"]


def test_a_node_cordoned_by_an_interrupted_run_is_uncordoned_by_the_next(
    store: StoredObjects,
) -> None:
    _cluster_node(store, "one").cordon()
    # The next run finds it cordoned.
    _cluster_node(store, "one").cordon()
    _cluster_node(store, "one").put_back()

    assert store.named(NODES)["one"] == _node("one")


def test_a_drained_node_is_excluded_from_load_balancers_until_uncordoned(
    store: StoredObjects,
) -> None:
    _cluster_node(store, "one").cordon()
    _cluster_node(store, "one").drain()
    assert NOT_A_LOAD_BALANCER_TARGET in store.named(NODES)["one"]["metadata"]["labels"]

    _cluster_node(store, "one").put_back()
    assert store.named(NODES)["one"] == _node("one")


@pytest.mark.parametrize("value", ["", "true"])
def test_a_users_load_balancer_exclusion_label_is_kept(store: StoredObjects, value: str) -> None:
    labels = store.named(NODES)["one"]["metadata"]["labels"]
    labels[NOT_A_LOAD_BALANCER_TARGET] = value
    _cluster_node(store, "one").cordon()
    _cluster_node(store, "one").drain()
    _cluster_node(store, "one").put_back()

    assert labels == {NOT_A_LOAD_BALANCER_TARGET: value}


def test_a_node_that_does_not_exist_is_no_error(store: StoredObjects) -> None:
    _cluster_node(store, "gone").cordon()
    _cluster_node(store, "gone").drain()
    _cluster_node(store, "gone").put_back()


def test_pods_that_no_other_node_accepts_stay_with_a_warning(
    store: StoredObjects, monkeypatch: pytest.MonkeyPatch
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(cluster_node, "log_warning", lambda _urn, text: warnings.append(text))
    store.add_pod("default", "web", "one")
    move = Move(
        store.client().pod("default", "web"), "one", Verdict(answer=Answer.NEVER, stays=True)
    )

    assert not _cluster_node(store, "one").drain(Drain(moves=[move]))
    assert store.evicted == []
    assert store.named(NODES)["one"]["metadata"]["labels"] == {}, "its pods still serve"
    assert warnings == [
        "one is not drained completely: no other node accepts default/web. "
        "These pods stop when the node stops"
    ]


def test_the_only_load_balancer_target_is_not_excluded_by_a_drain(store: StoredObjects) -> None:
    store.named(NODES)["two"]["metadata"]["labels"][NOT_A_LOAD_BALANCER_TARGET] = ""
    _cluster_node(store, "one").drain()

    assert store.named(NODES)["one"]["metadata"]["labels"] == {}


def test_the_drain_error_names_pods_that_cannot_be_evicted(store: StoredObjects) -> None:
    store.add_pod("default", "web", "one")
    store.blocked["web"] = "a budget holds it"

    with pytest.raises(OxideError, match=r"pod default/web \(a budget holds it\)"):
        _cluster_node(store, "one").drain()

    assert store.paths_of("POST") == ["/api/v1/namespaces/default/pods/web/eviction"]
    assert store.named(NODES)["one"]["metadata"]["labels"] == {}, "what stays goes on serving"


@pytest.mark.parametrize("undo_outcome", ["works", "fails"])
def test_the_original_error_is_raised_even_if_the_undo_fails(
    store: StoredObjects, monkeypatch: pytest.MonkeyPatch, undo_outcome: str
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(cluster_node, "log_warning", lambda _urn, text: warnings.append(text))

    def undo() -> None:
        if undo_outcome == "fails":
            raise ApiUnavailableError("timed out")
        _cluster_node(store, "one").put_back()

    _cluster_node(store, "one").cordon()
    with (
        pytest.raises(OxideError, match="budget web holds pod default/web"),
        undo_on_failure(None, "one", undo),
    ):
        raise OxideError("budget web holds pod default/web")

    if undo_outcome == "works":
        assert store.named(NODES)["one"] == _node("one")
        assert warnings == []
    else:
        assert warnings == ["one is not back in service yet: timed out. Run `pulumi up` again"]
