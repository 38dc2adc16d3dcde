"""Nodes and pods that are not at the same step of a CA rotation as the stack."""

from unittest.mock import Mock

import pytest
import yaml

from oxide_components.clients.kubernetes.restarts import restart_advice
from oxide_components.cluster.nodes import config_change
from oxide_components.cluster.nodes.actions import new_authorities
from oxide_components.errors import OxideError
from tests.support.fakes.kubernetes.stored_objects import StoredObjects


def _documents(stage, *names):
    machine = {"nodeAnnotations": {"oxide/ca": stage}, "certSANs": list(names)}
    return [{"kind": "HostnameConfig"}, {"machine": machine}]


def _applied_to_worker(monkeypatch, documents, *, is_new):
    monkeypatch.setattr(new_authorities, "SETTLE", 0)
    node = Mock(view=Mock(is_control_plane=False, is_new=is_new, recorded=None))
    node.wanted.config = yaml.safe_dump_all(documents)
    node.machine.config.return_value = node.wanted.config

    new_authorities.follow_up(node)

    return [list(yaml.safe_load_all(call.args[0])) for call in node.machine.apply.call_args_list]


@pytest.mark.parametrize("leftovers", [[], ["renewal.invalid"]], ids=["first", "resumed"])
def test_a_new_worker_renews_its_certificate_and_keeps_its_config(monkeypatch, leftovers):
    live = _documents("2-issue", "own", *leftovers)

    assert _applied_to_worker(monkeypatch, live, is_new=True) == [
        _documents("2-issue", "own", "renewal.invalid"),
        _documents("2-issue", "own"),
    ]


@pytest.mark.parametrize(("stage", "is_new"), [("2-issue", False), ("1", True)])
def test_other_workers_get_no_extra_config(monkeypatch, stage, is_new):
    assert _applied_to_worker(monkeypatch, _documents(stage), is_new=is_new) == []


def test_an_outdated_stack_does_not_revert_the_cas_of_a_node():
    live = yaml.safe_dump_all(_documents("2"))
    wanted = yaml.safe_dump_all(_documents("2-accept"))

    with pytest.raises(OxideError, match="demo-db-1 has newer CAs than this stack"):
        config_change.refuse(Mock(node_name="demo-db-1"), live, wanted)


def test_a_restart_is_advised_only_for_the_users_running_pods_with_a_token():
    cluster = StoredObjects()
    cluster.add_pod("without-token", "pod", "node")
    for namespace, phase in [("shop", "Running"), ("job", "Succeeded"), ("kube-system", "Running")]:
        pod = {
            "metadata": {"name": "pod", "namespace": namespace},
            "spec": {"volumes": [{"name": "kube-api-access-x7k2p"}]},
            "status": {"phase": phase},
        }
        cluster.add(f"/api/v1/namespaces/{namespace}/pods", pod)

    assert "Kubernetes API in shop, such as" in restart_advice(cluster.client())
