"""The requests with which the client evicts and deletes."""

import pytest

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.helm_history import HelmHistory
from oxide_components.clients.kubernetes.stale_nodes import delete_node_of
from tests.support.certificates import kubeconfig
from tests.support.stored_objects import SYSTEM, StoredObjects

NODES = "/api/v1/nodes"


@pytest.fixture
def store(monkeypatch):
    return StoredObjects(monkeypatch)


@pytest.fixture
def writes(store, monkeypatch):
    """The body of each request other than a GET, by method and path."""
    bodies = {}
    read = KubernetesApi.request_to

    def answer(_api, server, method, path, body=None, *_):
        if method == "GET":
            return read(server, method, path)
        bodies[f"{method} {path}"] = body
        return 200, b"{}"

    monkeypatch.setattr(KubernetesApi, "request_to", answer)
    return bodies


@pytest.fixture
def api():
    return KubernetesApi(kubeconfig(300))


@pytest.mark.parametrize(("is_trial", "options"), [(True, {"dryRun": ["All"]}), (False, None)])
def test_only_a_trial_eviction_is_a_dry_run(api, writes, is_trial, options):
    """The API server ignores a misspelt option, and evicts the pod."""
    api.evict("shop", "web", is_trial=is_trial)

    assert writes["POST /api/v1/namespaces/shop/pods/web/eviction"]["deleteOptions"] == options


def test_the_node_of_a_deleted_server_is_deleted_unless_it_has_a_new_server(api, store, writes):
    for name, server_id in (("old", 1), ("renewed", 2)):
        spec = {"providerID": f"hcloud://{server_id}"}
        store.add(NODES, {"metadata": {"name": name}, "spec": spec})

        delete_node_of(api, name, "1")

    assert list(writes) == [f"DELETE {NODES}/old"]


def test_an_install_deletes_only_the_helm_revisions_of_its_own_release(api, store, writes):
    store.add_revision("cilium", 1, "failed")
    store.add_revision("longhorn", 1, "failed")
    labels = {"name": "cilium", "version": "1"}
    store.add(f"{SYSTEM}/secrets", {"metadata": {"name": "bystander", "labels": labels}})

    HelmHistory(api, "cilium").clear_for_install()

    assert list(writes) == [f"DELETE {SYSTEM}/secrets/cilium.v1"]
