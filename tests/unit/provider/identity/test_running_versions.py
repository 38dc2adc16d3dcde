"""The output `versions` shows the running versions, and an up-to-date cluster is not queried."""

from typing import Any

import pytest

from oxide_components.cluster.identity.running_versions import RunningVersionsProps
from oxide_components.provider.identity.running_versions import RunningVersionsLifeCycle
from tests.support.certificates import kubeconfig
from tests.support.fakes.kubernetes.stored_objects import APPS, StoredObjects

OLD = {"talos": "v1.14.8", "kubernetes": "1.36.8", "cilium": "1.20.5"}
ROLLED_OUT = {"observedGeneration": 2, "updatedNumberScheduled": 2, "numberAvailable": 2}
NEW = {**OLD, "talos": "v1.14.10"}


class Runs:
    """The checks and calls of successive runs on a cluster of two nodes."""

    def __init__(self, cluster: StoredObjects) -> None:
        self.cluster = cluster
        self._recorded = None

    def node(self, name: str, talos: str) -> None:
        info = {"osImage": f"Talos ({talos})", "kubeletVersion": "v1.36.8"}
        self.cluster.add(
            "/api/v1/nodes", {"metadata": {"name": name}, "status": {"nodeInfo": info}}
        )

    def start(self, desired: dict[str, str]) -> dict[str, Any]:
        """Return the versions that the program gets before any node changes."""
        self._plugin = RunningVersionsLifeCycle()
        self._props = RunningVersionsProps(
            desired=desired, nodes=["a", "b"], kubeconfig=kubeconfig(99)
        )
        self._recorded = self._plugin.with_defaults(self._recorded, self._props)
        return self._plugin.call(RunningVersionsProps(desired={}))

    def end(self) -> dict[str, Any]:
        return self._plugin.call(self._props)


@pytest.fixture
def runs(monkeypatch: pytest.MonkeyPatch) -> Runs:
    runs = Runs(StoredObjects(monkeypatch))
    runs.node("a", "v1.13.0")
    # The outputs of a new cluster wait for no node, whatever its image has.
    assert runs.start(OLD) == OLD
    runs.cluster.install("cilium", "")
    for name in "ab":
        runs.node(name, OLD["talos"])
    runs.node("autoscaled", "v1.13.0")
    return runs


def test_the_new_version_is_reported_once_the_last_node_runs_it(runs: Runs) -> None:
    assert runs.start(NEW) == OLD
    runs.node("a", NEW["talos"])
    assert runs.end() == OLD

    assert runs.start(NEW) == OLD
    runs.node("b", NEW["talos"])
    assert runs.end() == NEW

    assert runs.start(NEW) == NEW
    runs.cluster.objects.clear()
    runs.node("a", "v1.13.0")
    assert runs.start(NEW) == NEW


def test_a_reverted_version_is_not_reported_while_a_node_runs_the_newer_one(runs: Runs) -> None:
    runs.start(NEW)
    runs.node("a", NEW["talos"])

    assert runs.start(OLD) != OLD


def test_an_unreachable_cluster_keeps_its_previous_versions(runs: Runs) -> None:
    runs.start(NEW)
    runs.cluster.unreachable.add("https://127.0.0.1:6443")

    assert (runs.start(NEW), runs.end()) == (OLD, OLD)


@pytest.mark.parametrize("lagging", ROLLED_OUT)
def test_a_cilium_version_runs_only_after_its_agents_have_rolled_out(runs: Runs, lagging) -> None:
    upgraded = {**OLD, "cilium": "1.20.6"}
    runs.start(upgraded)
    status = {**ROLLED_OUT, "desiredNumberScheduled": 2, "numberReady": 2, lagging: 1}
    metadata = {"name": "cilium", "generation": 2}
    runs.cluster.add(f"{APPS}/daemonsets", {"metadata": metadata, "status": status})
    assert runs.start(upgraded) == OLD

    status.update(ROLLED_OUT)
    assert runs.start(upgraded) == upgraded
