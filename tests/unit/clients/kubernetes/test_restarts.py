"""The restart of system pods in a CA rotation."""

from oxide_components.clients.kubernetes.restarts import restart
from tests.support.fakes.kubernetes.stored_objects import APPS, StoredObjects


def test_the_restart_of_cilium_ends_when_all_agents_are_available():
    cluster = StoredObjects()
    cluster.add(f"{APPS}/daemonsets", {"metadata": {"name": "cilium", "generation": 1}})
    status = cluster.objects[f"{APPS}/daemonsets/cilium"]["status"]

    status["numberAvailable"] = 1
    assert restart(cluster.client(), "daemonsets/cilium", "CA") == "1 of 2 new pods are ready"

    status["numberAvailable"] = 2
    assert restart(cluster.client(), "daemonsets/cilium", "CA") is None
