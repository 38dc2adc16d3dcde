"""`pulumi up --refresh` restores what was deleted from a Helm release."""

from contextlib import nullcontext

import pytest

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.cluster.addons.chart_objects import APPROVER_BINDING
from oxide_components.engine.properties import dump
from oxide_components.provider.addons import release_drift
from oxide_components.provider.addons.release_drift import ReleaseDrift
from tests.support.certificates import kubeconfig
from tests.support.fakes.kubernetes.stored_objects import APPS, SYSTEM, StoredObjects
from tests.support.fakes.pulumi.engine import Engine, FailedError

MANIFEST = """
apiVersion: v1
kind: ConfigMap
metadata: {name: cilium-config, labels: {team: a, team: b}}
data: {since: 2026-01-01}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: cilium}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: cilium, namespace: kube-system}
---
apiVersion: batch/v1
kind: Job
metadata: {name: certificate}
"""
AGENTS = f"{APPS}/daemonsets/cilium"
CONFIG = f"{SYSTEM}/configmaps/cilium-config"
ROLE = "/apis/rbac.authorization.k8s.io/v1/clusterroles/cilium"
WANTED = {"cluster_name": "demo", "releases": ["cilium", "absent"], "kubeconfig": kubeconfig(300)}


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> StoredObjects:
    cluster = StoredObjects(monkeypatch)
    cluster.install("cilium", MANIFEST)
    return cluster


@pytest.fixture
def engine() -> Engine:
    engine = Engine(ReleaseDrift)
    engine.up(WANTED)
    return engine


def test_an_update_after_a_refresh_recreates_deleted_objects(
    cluster: StoredObjects, engine: Engine
) -> None:
    for path in (AGENTS, CONFIG, ROLE):
        del cluster.objects[path]
    assert not engine.up(WANTED)

    engine.refresh()
    assert engine.up(WANTED)

    assert cluster.objects.keys() >= {AGENTS, CONFIG, ROLE}
    config = cluster.objects[CONFIG]
    assert config["data"] == {"since": "2026-01-01"}
    assert config["metadata"]["labels"] == {"team": "b", "app.kubernetes.io/managed-by": "Helm"}
    assert config["metadata"]["annotations"]["meta.helm.sh/release-name"] == "cilium"
    assert not engine.up(WANTED)


def test_a_finished_job_is_no_drift(cluster: StoredObjects, engine: Engine) -> None:
    del cluster.objects["/apis/batch/v1/namespaces/kube-system/jobs/certificate"]
    engine.refresh()

    assert not engine.previewed(WANTED)


def test_a_rejected_object_fails_the_update_and_is_retried_by_the_next(
    cluster: StoredObjects, engine: Engine
) -> None:
    del cluster.objects[AGENTS]
    cluster.post_status = 403
    engine.refresh()
    with pytest.raises(FailedError, match="rejects DaemonSet cilium of the Helm release cilium"):
        engine.up(WANTED)

    cluster.post_status = 201
    assert engine.up(WANTED)
    assert AGENTS in cluster.objects


def test_a_refresh_with_an_unreachable_api_warns_and_keeps_the_known_drift(
    cluster: StoredObjects, engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(release_drift, "log_warning", lambda _, text: warnings.append(text))
    del cluster.objects[AGENTS]
    engine.refresh()
    cluster.unreachable.add("https://127.0.0.1:6443")
    engine.refresh()

    assert "were not checked" in warnings[0]
    assert engine.previewed(WANTED)


@pytest.mark.parametrize(
    ("release", "manager", "count"),
    [("cilium", "Helm", 1), ("cilium", "pulumi-kubernetes", 0), ("hcloud-csi", "Helm", 0)],
)
def test_the_update_after_a_refresh_announces_the_revert_of_a_manual_revision_once(
    cluster, engine, monkeypatch, release, manager, count
):
    warnings = []
    monkeypatch.setattr(release_drift, "log_warning", lambda _urn, text: warnings.append(text))
    cluster.add_revision(release, 2, "deployed", manifest=MANIFEST)
    metadata = cluster.objects[f"{SYSTEM}/secrets/{release}.v2"]["metadata"]
    metadata["managedFields"] = [{"manager": manager}]

    engine.refresh()
    assert warnings == []
    engine.up(WANTED)
    assert not engine.up(WANTED)

    assert len(warnings) == count
    assert all("revision 2 of the Helm release cilium" in warning for warning in warnings)


def test_a_refresh_downloads_a_release_once(cluster, engine, monkeypatch):
    paths = []
    items = KubernetesApi.items

    def recorded_items(api, path):
        paths.append(path)
        return items(api, path)

    monkeypatch.setattr(KubernetesApi, "items", recorded_items)

    engine.refresh()

    assert sum("cilium" in path for path in paths) == 1


@pytest.mark.parametrize("prefix", ["certificates:", ""], ids=["official manifest", "Oxide's own"])
def test_only_a_foreign_approver_keeps_oxides_from_being_installed(cluster, engine, prefix):
    name = APPROVER_BINDING.name
    binding = {"metadata": {"name": name}, "roleRef": {"name": prefix + name}}
    cluster.add("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding)
    refusal = pytest.raises(FailedError, match=f"kubectl delete clusterrolebinding/{name}")

    with refusal if prefix else nullcontext():
        engine.up({**WANTED, "objects": dump([APPROVER_BINDING])})
