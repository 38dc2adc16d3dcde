"""The preview's warning about a drain that would wait for another node."""

import pytest

from oxide_components.clients.kubernetes.nodes import CORDONED
from oxide_components.clients.kubernetes.scheduling import CORDON
from oxide_components.cluster.nodes.inputs import NodeInputs
from oxide_components.cluster.nodes.preview import restarts
from oxide_components.engine.run import Run
from oxide_components.errors import OxideError
from tests.support.fakes.kubernetes.scheduling import OLD, Api, node_object, pod_object


def _warnings(monkeypatch, other):
    warnings = []
    monkeypatch.setattr(restarts, "KubernetesApi", lambda *_: Api([pod_object()], [other]))
    monkeypatch.setattr(restarts, "log_warning", lambda _urn, text: warnings.append(text))
    names = {"cluster_name": "demo", "node_name": OLD, "role": "worker", "pool": "db"}
    restarts.preview_restart(
        NodeInputs(**names, kubeconfig="known", run=Run()), "", lambda _pod: False
    )
    return warnings


def test_a_node_that_is_not_ready_causes_a_warning(monkeypatch):
    other = node_object("other") | {"status": {}}

    (warning,) = _warnings(monkeypatch, other)

    assert f"The drain of {OLD} will wait" in warning


def test_a_node_that_was_just_uncordoned_causes_no_warning(monkeypatch):
    assert _warnings(monkeypatch, node_object("other", "nbg1", CORDON["key"])) == []


def test_only_a_cordon_of_the_user_rejects_the_restart(monkeypatch):
    other = node_object("other", "nbg1", CORDON["key"])
    other["spec"]["unschedulable"] = True
    with pytest.raises(OxideError, match="kubectl uncordon other"):
        _warnings(monkeypatch, other)

    other["metadata"]["annotations"] = {CORDONED: "true"}
    assert _warnings(monkeypatch, other) == []
