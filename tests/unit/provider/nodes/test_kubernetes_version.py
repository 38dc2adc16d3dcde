"""The checks that prevent a Kubernetes upgrade from starting."""

from pathlib import Path
from typing import Any

import pytest

from oxide_components.cluster import access as cluster_access
from oxide_components.cluster.nodes import kubernetes_upgrade
from oxide_components.errors import OxideError
from oxide_components.provider.nodes import kubernetes_version
from oxide_components.provider.nodes.kubernetes_version import KubernetesVersionLifeCycle
from tests.support.fakes.nodes.mixed_cluster import use_mixed_nodes
from tests.support.fakes.nodes.running_cluster import RunningCluster
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, this_run


def test_a_paused_upgrade_can_be_reverted_but_cannot_skip_a_minor_version(
    cluster: RunningCluster,
) -> None:
    """
    The engine passes the last run's inputs to the check, and the cluster's outputs to the diff.
    """
    running = cluster.props("demo-cp-1", version="1.35.4", cilium_version="1.19.6")
    paused = {**running, "version": "1.36.0", "held": "rollout.pause"}
    provider = DictLifeCycle(KubernetesVersionLifeCycle())
    this_run().is_update = True

    assert not cluster.preview(provider, running, paused)
    assert not provider.check(paused, running).failures
    assert not cluster.preview(provider, running, running)
    with pytest.raises(OxideError, match=r"1\.35\.4 cannot go directly to 1\.37\.0, only one"):
        cluster.preview(provider, running, {**paused, "version": "1.37.0"})


@pytest.mark.parametrize(
    ("scheduler", "outcome"),
    [
        (
            "v1.36.0",
            r"1\.36\.0 cannot be downgraded to 1\.35\.4, an older minor version; .* stay at 1\.36",
        ),
        ("v1.35.4", "talosctl's turn"),
    ],
)
def test_an_upgrade_can_be_reverted_until_the_last_component_is_upgraded(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch, scheduler: str, outcome: str
) -> None:
    fake: Any = cluster.fake

    def talosctl(_talosconfig: str) -> None:
        raise OxideError("talosctl's turn")

    nodes = cluster.fake.items("/api/v1/nodes")
    pods = [
        {"metadata": {"name": name}, "spec": {"containers": [{"image": f"k8s/{name}:{tag}"}]}}
        for name, tag in (("kube-apiserver", "v1.36.0"), ("kube-scheduler", scheduler))
    ]
    monkeypatch.setattr(fake, "items", lambda path: pods if "/pods" in path else nodes)
    monkeypatch.setattr(kubernetes_version, "KubernetesApi", lambda *_, **__: fake)
    monkeypatch.setattr(cluster_access, "Talosctl", talosctl)
    monkeypatch.setattr(kubernetes_upgrade, "has_attempt", lambda _: True)
    props = cluster.props("demo-cp-1", version="1.35.4", cilium_version="1.19.6")

    with pytest.raises(OxideError, match=outcome):
        DictLifeCycle(KubernetesVersionLifeCycle()).update(
            "demo", {**props, "pending": True}, props
        )


def _pod(name: str, node: str, tag: str) -> dict[str, Any]:
    return {
        "metadata": {"name": name},
        "spec": {"nodeName": node, "containers": [{"image": f"k8s/any:{tag}"}]},
    }


@pytest.mark.parametrize(("tag", "pending"), [("v1.35.4", None), ("v1.35.3", True)])
def test_a_refresh_checks_the_versions_of_talos_static_pods_only(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch, tag: str, pending: bool | None
) -> None:
    """The Kubernetes documentation labels a second scheduler like the first."""
    fake: Any = cluster.fake
    nodes = cluster.fake.items("/api/v1/nodes")
    for node in nodes:
        node["status"]["nodeInfo"]["kubeletVersion"] = "v1.35.4"
    pods = [
        _pod("kube-apiserver-demo-cp-1", "demo-cp-1", tag),
        _pod("my-scheduler-7c5b-x", "demo-worker-1", "v1.31.0"),
        _pod("kube-scheduler-extender", "demo-worker-1", "latest"),
    ]
    monkeypatch.setattr(fake, "items", lambda path: pods if "/pods" in path else nodes)
    monkeypatch.setattr(kubernetes_version, "KubernetesApi", lambda *_, **__: fake)
    props = cluster.props("demo-cp-1", version="1.35.4")

    assert (
        DictLifeCycle(KubernetesVersionLifeCycle()).read("demo", props).outs.get("pending")
        is pending
    )


def test_a_skipped_not_ready_node_fails_the_upgrade_before_talosctl_runs(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake: Any = cluster.fake
    monkeypatch.setattr(kubernetes_version, "KubernetesApi", lambda *_, **__: fake)
    cluster.fake.kill("demo-worker-2")
    props = cluster.props(
        "demo-cp-1",
        version="1.36.0",
        cilium_version="1.19.6",
        skip_nodes=["demo-worker-2"],
    )

    with pytest.raises(
        OxideError, match=r"demo-worker-2 is not Ready.*rollout.skipNodes.*kubectl delete node"
    ):
        DictLifeCycle(KubernetesVersionLifeCycle()).update(
            "demo", {**props, "version": "1.35.4"}, props
        )

    assert cluster.fake.calls == []


def test_an_unhealthy_control_plane_blocks_the_upgrade_even_if_skipped(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """talosctl upgrades all control planes, and the upgrade cannot be reverted."""
    fake = use_mixed_nodes(cluster)
    fake.unhealthy_members = {"demo-cp-3"}
    monkeypatch.setattr(kubernetes_version, "KubernetesApi", lambda *_, **__: fake)
    props = cluster.props(
        "demo-cp-1",
        version="1.36.0",
        cilium_version="1.19.6",
        skip_nodes=["demo-cp-3"],
        etcd_snapshot_directory=str(tmp_path / "kept"),
    )

    with pytest.raises(OxideError, match="demo-cp-3"):
        DictLifeCycle(KubernetesVersionLifeCycle()).update(
            "demo", {**props, "version": "1.35.4"}, props
        )
    assert fake.actions == []


def test_an_upgrade_neither_prunes_nor_prints_manifests(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    fake = use_mixed_nodes(cluster)
    progress_lines = ['updating "kube-apiserver" to version "1.36.0"', "updating manifests"]
    fake.upgrade_output = [*progress_lines, "< created Secret/shop/orders", "+  key: planted-value"]
    monkeypatch.setattr(kubernetes_version, "KubernetesApi", lambda *_, **__: fake)
    props = cluster.props(
        "demo-cp-1",
        version="1.36.0",
        cilium_version="1.19.6",
        etcd_snapshot_directory=str(tmp_path / "kept"),
    )

    DictLifeCycle(KubernetesVersionLifeCycle()).update(
        "demo", {**props, "version": "1.35.4"}, props
    )

    assert "upgrade Kubernetes to 1.36.0" in fake.actions
    assert not fake.has_pruned
    assert cluster.progress[-2:] == progress_lines


def test_an_outdated_talosctl_fails_the_upgrade_before_any_change(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake = use_mixed_nodes(cluster)
    fake.client = "v1.13.13"
    monkeypatch.setattr(kubernetes_version, "KubernetesApi", lambda *_, **__: fake)
    props = cluster.props(
        "demo-cp-1", version="1.36.0", cilium_version="1.19.6", talos_version="v1.14.8"
    )

    with pytest.raises(OxideError, match=r"talosctl v1\.13\.13 is older"):
        DictLifeCycle(KubernetesVersionLifeCycle()).update(
            "demo", {**props, "version": "1.35.4"}, props
        )
    assert fake.actions == []


@pytest.mark.parametrize(("skipped", "pending"), [([], True), (["demo-worker-2"], None)])
def test_a_refresh_finds_a_node_that_has_come_back_with_an_older_version(
    cluster: RunningCluster,
    monkeypatch: pytest.MonkeyPatch,
    skipped: list[str],
    pending: bool | None,
) -> None:
    fake: Any = cluster.fake
    monkeypatch.setattr(kubernetes_version, "KubernetesApi", lambda *_, **__: fake)
    monkeypatch.setattr(
        kubernetes_version, "not_at_version", lambda _api, _version, _nodes: ["demo-worker-2"]
    )
    props = cluster.props("demo-cp-1", version="1.35.4", skip_nodes=skipped)

    outs = DictLifeCycle(KubernetesVersionLifeCycle()).read("demo", props).outs

    assert outs.get("pending") is pending


@pytest.mark.parametrize("is_chosen", [True, False])
def test_after_an_upgrade_by_hand_the_preview_names_the_setting(cluster, monkeypatch, is_chosen):
    nodes = cluster.fake.items("/api/v1/nodes")
    pods = [_pod("kube-apiserver", "demo-cp-1", "v1.36.2")]
    monkeypatch.setattr(cluster.fake, "items", lambda path: pods if "/pods" in path else nodes)
    monkeypatch.setattr(kubernetes_version, "KubernetesApi", lambda *_, **__: cluster.fake)
    props = cluster.props("demo-cp-1", version="1.35.4", cilium_version="1.19.6")
    provider = DictLifeCycle(KubernetesVersionLifeCycle())

    refreshed = provider.read("demo", props).outs
    assert provider.diff("demo", refreshed, props).changes

    this_run().is_update = True
    with pytest.raises(OxideError, match=r"`pulumi config set kubernetesVersion 1\.36\.2`"):
        cluster.preview(provider, refreshed, {**props, "is_chosen": is_chosen})
    assert cluster.preview(provider, refreshed, {**props, "version": "1.36.2"})


def test_a_refresh_of_an_unreachable_cluster_changes_nothing(cluster: RunningCluster) -> None:
    props = cluster.props("demo-cp-1", version="1.35.4", kubeconfig="no kubeconfig")

    assert DictLifeCycle(KubernetesVersionLifeCycle()).read("demo", props).outs == props


def test_without_an_etcd_snapshot_nothing_is_upgraded(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake: Any = cluster.fake
    monkeypatch.setattr(kubernetes_version, "KubernetesApi", lambda *_, **__: fake)
    monkeypatch.setattr(cluster_access, "Talosctl", lambda _talosconfig: fake)
    props = cluster.props(
        "demo-cp-1",
        version="1.36.0",
        cilium_version="1.19.6",
        etcd_snapshot_directory="/dev/null/snapshots",
    )

    with pytest.raises(OxideError, match=r"backup\.directory /dev/null/snapshots"):
        DictLifeCycle(KubernetesVersionLifeCycle()).update(
            "demo", {**props, "version": "1.35.4"}, props
        )

    assert not [call for call in cluster.fake.calls if call.startswith("upgrade")]


def test_a_partial_upgrade_stays_pending_and_can_be_reverted(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(kubernetes_version, "KubernetesApi", lambda *_, **__: cluster.fake)
    monkeypatch.setattr(kubernetes_version, "upgrade", lambda *_, **__: ["demo-worker-2"])
    before = cluster.props("demo-cp-1", version="1.35.4", cilium_version="1.19.6")
    provider = DictLifeCycle(KubernetesVersionLifeCycle())

    recorded = provider.update("demo", before, {**before, "version": "1.36.0"}).outs

    assert (recorded["version"], recorded["pending"]) == ("1.35.4", True)
    assert provider.diff("demo", recorded, before).changes


def test_an_outdated_node_causes_a_diff_once_it_is_no_longer_skipped(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    name = "demo-worker-2"
    fake: Any = cluster.fake
    monkeypatch.setattr(kubernetes_version, "KubernetesApi", lambda *_, **__: fake)
    monkeypatch.setattr(kubernetes_upgrade, "not_at_version", lambda *_: [name])
    skipping = cluster.props(
        "demo-cp-1", version="1.35.4", cilium_version="1.19.6", skip_nodes=[name]
    )
    provider = DictLifeCycle(KubernetesVersionLifeCycle())

    recorded = provider.update("demo", {**skipping, "pending": True}, skipping).outs

    assert not provider.diff("demo", recorded, skipping).changes
    assert provider.diff("demo", recorded, {**skipping, "skip_nodes": []}).changes


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"is_chosen": False}, "kubernetesVersion is not set, but an upgrade"),
        ({"talos_version": "v1.14.8"}, r"Talos.* supports"),
    ],
)
def test_an_upgrade_needs_the_setting_and_a_talos_that_supports_the_old_version(
    cluster, change, message
):
    running = cluster.props("demo-cp-1", version="1.31.4")
    wanted = {**running, "version": "1.32.0", **change}
    this_run().is_update = True

    with pytest.raises(OxideError, match=message):
        cluster.preview(DictLifeCycle(KubernetesVersionLifeCycle()), running, wanted)


def test_an_upgrade_fails_if_talosctl_succeeds_without_upgrading(cluster, monkeypatch):
    fake = use_mixed_nodes(cluster)
    run = fake.run

    def run_without_upgrade(command, *arguments, **options):
        return "" if command == "upgrade-k8s" else run(command, *arguments, **options)

    monkeypatch.setattr(fake, "run", run_without_upgrade)
    monkeypatch.setattr(kubernetes_version, "KubernetesApi", lambda *_, **__: fake)
    props = cluster.props("demo-cp-1", version="1.36.0", cilium_version="1.19.6")

    with pytest.raises(OxideError, match=r"still not at Kubernetes 1\.36\.0 after the upgrade"):
        DictLifeCycle(KubernetesVersionLifeCycle()).update(
            "demo", {**props, "version": "1.35.4"}, props
        )
