"""The requests with which the client evicts and deletes."""

import pytest

from oxide_components.clients.kubernetes.api import ApiUnavailableError
from oxide_components.clients.kubernetes.helm_history import HelmHistory
from oxide_components.clients.kubernetes.stale_nodes import delete_node_of, delete_with_pods
from oxide_components.cluster.autoscaling import autoscaler_groups
from tests.support.fakes.kubernetes.stored_objects import NODES, SYSTEM, StoredObjects


@pytest.fixture
def store():
    return StoredObjects()


@pytest.fixture
def api(store):
    return store.client()


@pytest.mark.parametrize(("is_trial", "evicted"), [(True, []), (False, ["web"])])
def test_only_a_trial_eviction_is_a_dry_run(api, store, is_trial, evicted):
    store.add_pod("shop", "web", "worker-1")

    api.evict("shop", "web", is_trial=is_trial)

    assert store.writes == [("POST", "/api/v1/namespaces/shop/pods/web/eviction")]
    assert store.evicted == evicted


def test_a_stale_node_is_deleted_with_its_own_pods_only(api, store):
    for node in ("worker-1", "worker-10"):
        store.add(NODES, {"metadata": {"name": node}})
        store.add_pod("shop", f"web-on-{node}", node)
        store.add_pod("kube-system", f"agent-on-{node}", node)

    delete_with_pods(api, "worker-1")

    assert list(store.named(NODES)) == ["worker-10"]
    assert list(store.named("/api/v1/pods")) == ["web-on-worker-10", "agent-on-worker-10"]


def test_a_pod_that_a_policy_keeps_does_not_keep_the_other_pods(api, store, monkeypatch):
    for namespace in ("bank", "shop"):
        store.add_pod(namespace, f"web-of-{namespace}", "worker-1")
    write = store._write

    def write_or_deny(method, path, body):
        return (403, {"message": "denied."}) if "/bank/" in path else write(method, path, body)

    monkeypatch.setattr(store, "_write", write_or_deny)

    with pytest.raises(ApiUnavailableError, match=r"pod bank/web-of-bank: denied$"):
        delete_with_pods(api, "worker-1")

    assert list(store.named("/api/v1/pods")) == ["web-of-bank"]


def test_a_restart_of_the_autoscaler_deletes_only_its_pod(api, store):
    store.add_pod("kube-system", "autoscaler", "cp-1", labels={"app": "cluster-autoscaler"})
    store.add_pod("kube-system", "coredns", "cp-1", labels={"app": "coredns"})
    store.add_pod("shop", "namesake", "cp-1", labels={"app": "cluster-autoscaler"})

    autoscaler_groups.restart(api)

    assert store.writes == [("DELETE", f"{SYSTEM}/pods/autoscaler")]


def test_the_node_of_a_deleted_server_is_deleted_unless_it_has_a_new_server(api, store):
    for name, server_id in (("old", 1), ("renewed", 2)):
        spec = {"providerID": f"hcloud://{server_id}"}
        store.add(NODES, {"metadata": {"name": name}, "spec": spec})

        delete_node_of(api, name, "1")

    assert store.writes == [("DELETE", f"{NODES}/old")]


def test_an_install_deletes_only_the_helm_revisions_of_its_own_release(api, store):
    store.add_revision("cilium", 1, "failed")
    store.add_revision("longhorn", 1, "failed")
    labels = {"name": "cilium", "version": "1"}
    store.add(f"{SYSTEM}/secrets", {"metadata": {"name": "bystander", "labels": labels}})

    HelmHistory(api, "cilium").clear_for_install()

    assert store.writes == [("DELETE", f"{SYSTEM}/secrets/cilium.v1")]
