"""Oxide uncordons only the nodes that it has cordoned."""

from collections.abc import Mapping
from typing import Any

import pytest

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.objects import CORDONED, KubeNode
from oxide_components.common.facts.naming import NOT_A_LOAD_BALANCER_TARGET
from oxide_components.errors import OxideError
from oxide_components.provider.nodes.actions import cluster_node
from oxide_components.provider.nodes.actions.cluster_node import ClusterNode, undo_on_failure
from oxide_components.provider.nodes.inputs import DrainInputs
from oxide_components.provider.nodes.rescheduling import Answer, Placement, Verdict


class _Api(KubernetesApi):
    """The real client on two nodes that take merge patches."""

    def __init__(self) -> None:
        self.nodes = {name: _node(name) for name in ("one", "two")}
        self.pods: list[dict[str, Any]] = []
        self.evicted: list[str] = []

    def node(self, name: str) -> KubeNode | None:
        return KubeNode(self.nodes[name]) if name in self.nodes else None

    def items(self, path: str) -> list[dict[str, Any]]:
        return list(self.nodes.values()) if path == "/api/v1/nodes" else self.pods

    def evict(self, namespace: str, pod: str) -> str | None:
        self.evicted.append(pod)
        return "a budget holds it"

    def patch_node(self, name: str, patch: Mapping[str, Any]) -> bool:
        _merge(self.nodes[name], patch)
        return True


def _node(name: str) -> dict[str, Any]:
    return {
        "metadata": {"name": name, "annotations": {"other": "kept"}, "labels": {}},
        "spec": {},
        "status": {"conditions": [{"type": "Ready", "status": "True"}]},
    }


def _cluster_node(api: _Api, name: str) -> ClusterNode:
    return ClusterNode(api, DrainInputs(cluster_name="demo", drain_timeout=0), name)


def _merge(target: dict[str, Any], patch: Mapping[str, Any]) -> None:
    for key, value in patch.items():
        if value is None:
            target.pop(key, None)
        elif isinstance(value, Mapping):
            _merge(target.setdefault(key, {}), value)
        else:
            target[key] = value


@pytest.fixture
def api() -> _Api:
    return _Api()


def test_uncordoning_restores_the_original_node_object(api: _Api) -> None:
    _cluster_node(api, "one").cordon()
    assert api.nodes["one"]["spec"] == {"unschedulable": True}
    assert CORDONED in api.nodes["one"]["metadata"]["annotations"]

    _cluster_node(api, "one").put_back()
    assert api.nodes["one"] == _node("one")


def test_a_node_cordoned_by_a_user_stays_cordoned(api: _Api) -> None:
    api.nodes["one"]["spec"]["unschedulable"] = True
    _cluster_node(api, "one").cordon()
    _cluster_node(api, "one").put_back()

    assert api.nodes["one"]["spec"] == {"unschedulable": True}
    assert CORDONED not in api.nodes["one"]["metadata"]["annotations"]


def test_a_node_cordoned_by_an_interrupted_run_is_uncordoned_by_the_next(api: _Api) -> None:
    _cluster_node(api, "one").cordon()
    # The next run finds it cordoned.
    _cluster_node(api, "one").cordon()
    _cluster_node(api, "one").put_back()

    assert api.nodes["one"] == _node("one")


def test_a_drained_node_is_excluded_from_load_balancers_until_uncordoned(api: _Api) -> None:
    _cluster_node(api, "one").cordon()
    _cluster_node(api, "one").drain()
    assert NOT_A_LOAD_BALANCER_TARGET in api.nodes["one"]["metadata"]["labels"]

    _cluster_node(api, "one").put_back()
    assert api.nodes["one"] == _node("one")


@pytest.mark.parametrize("value", ["", "true"])
def test_a_users_load_balancer_exclusion_label_is_kept(api: _Api, value: str) -> None:
    labels = api.nodes["one"]["metadata"]["labels"]
    labels[NOT_A_LOAD_BALANCER_TARGET] = value
    _cluster_node(api, "one").cordon()
    _cluster_node(api, "one").drain()
    _cluster_node(api, "one").put_back()

    assert labels == {NOT_A_LOAD_BALANCER_TARGET: value}


def test_a_node_that_does_not_exist_is_no_error(api: _Api) -> None:
    _cluster_node(api, "gone").cordon()
    _cluster_node(api, "gone").drain()
    _cluster_node(api, "gone").put_back()


def test_pods_that_no_other_node_accepts_stay_with_a_warning(
    api: _Api, monkeypatch: pytest.MonkeyPatch
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(cluster_node, "log_warning", lambda _urn, text: warnings.append(text))
    api.pods = [{"metadata": {"name": "web", "namespace": "default"}}]
    verdict = Verdict(pod="default/web", node="one", answer=Answer.NEVER, stays=True)

    assert not _cluster_node(api, "one").drain(Placement(verdicts=[verdict]))
    assert api.evicted == []
    assert api.nodes["one"]["metadata"]["labels"] == {}, "its pods still serve"
    assert warnings == [
        "one is not drained completely: no other node accepts default/web. "
        "These pods stop when the node stops"
    ]


def test_the_only_load_balancer_target_is_not_excluded_by_a_drain(api: _Api) -> None:
    api.nodes["two"]["metadata"]["labels"][NOT_A_LOAD_BALANCER_TARGET] = ""
    _cluster_node(api, "one").drain()

    assert api.nodes["one"]["metadata"]["labels"] == {}


def test_the_drain_error_names_pods_that_cannot_be_evicted(api: _Api) -> None:
    api.pods = [{"metadata": {"name": "web", "namespace": "default"}}]

    with pytest.raises(OxideError, match=r"pod default/web \(a budget holds it\)"):
        _cluster_node(api, "one").drain()

    assert api.evicted == ["web"]
    assert api.nodes["one"]["metadata"]["labels"] == {}, "what stays goes on serving"


@pytest.mark.parametrize("undo_outcome", ["works", "fails"])
def test_the_original_error_is_raised_even_if_the_undo_fails(
    api: _Api, monkeypatch: pytest.MonkeyPatch, undo_outcome: str
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(cluster_node, "log_warning", lambda _urn, text: warnings.append(text))

    def undo() -> None:
        if undo_outcome == "fails":
            raise ApiUnavailableError("timed out")
        _cluster_node(api, "one").put_back()

    _cluster_node(api, "one").cordon()
    with (
        pytest.raises(OxideError, match="budget web holds pod default/web"),
        undo_on_failure(None, "one", undo),
    ):
        raise OxideError("budget web holds pod default/web")

    if undo_outcome == "works":
        assert api.nodes["one"] == _node("one")
        assert warnings == []
    else:
        assert warnings == ["one is not back in service yet: timed out. Run `pulumi up` again"]
