"""Replaced workers are removed after the other nodes, and before any server is deleted."""

from pathlib import Path
from typing import Any

import pytest
from pulumi.output import Unknown

from oxide_components.cluster.nodes.preview import removals
from oxide_components.cluster.run_data import deletion_blocks
from oxide_components.common.facts.naming import NODE_GROUP_LABEL, POOL_NODE_LABEL
from oxide_components.errors import OxideError
from oxide_components.provider.nodes import replaced_workers
from oxide_components.provider.nodes.replaced_workers import ReplacedWorkersLifeCycle
from tests.support.fakes.nodes.cluster import FakeCluster, address_of
from tests.support.fakes.nodes.removal_cluster import RemovalCluster, removal_cluster
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, this_run


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> RemovalCluster:
    return removal_cluster(monkeypatch, tmp_path, control_planes=1, workers=3)


def _props(*removed: int) -> dict[str, Any]:
    return {
        "cluster_name": "demo",
        "nodes": [
            {"name": f"demo-worker-{i}", "role": "worker", "pool": "worker", "index": float(i)}
            for i in removed
        ],
        "control_planes": [
            {
                "name": "demo-cp-1",
                "private_address": address_of(1),
                "public_address": "192.0.2.1",
            }
        ],
        "talosconfig": "planted-talosconfig",
        "drain_timeout": 0.01,
        "urn": "",
    }


def test_replaced_workers_are_removed_one_by_one(cluster: FakeCluster) -> None:
    outs = DictLifeCycle(ReplacedWorkersLifeCycle()).update("demo", _props(), _props(1, 2)).outs

    assert outs == _props(1, 2)
    assert cluster.actions == [
        *("reset demo-worker-2 graceful", "delete demo-worker-2"),
        *("reset demo-worker-1 graceful", "delete demo-worker-1"),
    ]


@pytest.mark.parametrize("nodes", [[], None])
def test_create_without_old_workers_needs_no_reachable_cluster(
    cluster: FakeCluster, nodes: list[Any] | None
) -> None:
    cluster.alive.clear()

    DictLifeCycle(ReplacedWorkersLifeCycle()).create({**_props(), "nodes": nodes})


def test_resumed_create_removes_old_workers(cluster: FakeCluster) -> None:
    DictLifeCycle(ReplacedWorkersLifeCycle()).create(_props(1))

    assert cluster.actions == ["reset demo-worker-1 graceful", "delete demo-worker-1"]


def test_different_old_workers_cause_a_diff_but_new_credentials_do_not(
    cluster: FakeCluster,
) -> None:
    provider = DictLifeCycle(ReplacedWorkersLifeCycle())

    assert provider.diff("demo", _props(1), {**_props(1), "talosconfig": "new"}).changes is False
    assert provider.diff("demo", _props(1), _props(2)).changes is True
    # The value is unknown during the preview.
    assert provider.diff("demo", _props(), {**_props(), "nodes": Unknown()}).changes is True


def test_a_blocked_drain_fails_the_update_before_servers_are_deleted(cluster: FakeCluster) -> None:
    cluster.pdb_blocked = {"demo-worker-1"}

    with pytest.raises(
        OxideError,
        match=r"no server was deleted.*\n.*demo-worker-1: timed out waiting for the drain",
    ):
        DictLifeCycle(ReplacedWorkersLifeCycle()).update("demo", _props(), _props(1, 2))

    assert cluster.actions == ["reset demo-worker-2 graceful", "delete demo-worker-2"]


def test_a_pool_is_not_deleted_while_one_of_its_servers_is_protected(
    cluster: RemovalCluster,
) -> None:
    """With an unreachable cluster, the other servers would be deleted without a drain."""
    cluster.protected = frozenset({"demo-worker-2"})
    props = {**_props(), "pool": _props(1, 2)["nodes"]}
    for inject_fault in (lambda: None, cluster.alive.clear):
        inject_fault()
        with pytest.raises(OxideError, match="demo-worker-2 cannot be removed: protected"):
            DictLifeCycle(ReplacedWorkersLifeCycle()).delete("demo", props)

    assert cluster.actions == cluster.cordoned() == []


def test_no_worker_is_drained_if_no_remaining_node_can_attach_its_volume(
    cluster: RemovalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.volume_nodes = {"demo-worker-1"}
    for name in ("demo-cp-1", "demo-worker-3"):
        cluster.nodes[name]["metadata"]["labels"]["csi.hetzner.cloud/location"] = "nbg1"
    provider = DictLifeCycle(ReplacedWorkersLifeCycle())
    pool = _props(1, 2)["nodes"]

    warnings: list[str] = []
    monkeypatch.setattr(removals, "log_warning", lambda _urn, text: warnings.append(text))

    # The workers that take over may not exist yet.
    provider.diff("demo", _props(), _props(1, 2))
    assert "PVC data-demo-worker-1 needs" in warnings[0]

    with pytest.raises(OxideError, match=r"PVC data-demo-worker-1 needs .*Nothing was touched"):
        provider.update("demo", _props(), _props(1, 2))
    with pytest.raises(OxideError, match="PVC data-demo-worker-1 needs"):
        provider.delete("demo", {**_props(), "pool": pool})

    assert cluster.actions == cluster.cordoned() == []


def test_no_replaced_worker_is_wiped_with_a_local_volume(cluster: RemovalCluster) -> None:
    cluster.local_volumes = {"demo-worker-1"}
    provider = DictLifeCycle(ReplacedWorkersLifeCycle())
    erased = "default/local-demo-worker-1 would be erased"

    for change in (provider.diff, provider.update):
        with pytest.raises(OxideError, match=erased):
            change("demo", _props(), _props(1, 2))
    with pytest.raises(OxideError, match=erased):
        provider.delete("demo", {**_props(), "pool": _props(1, 2)["nodes"]})
    assert cluster.actions == cluster.cordoned() == []


def test_an_update_keeps_a_pool_whose_running_cluster_is_unreachable(
    cluster: RemovalCluster,
) -> None:
    cluster.api_down = True
    provider = DictLifeCycle(ReplacedWorkersLifeCycle())
    props = {**_props(), "pool": _props(1, 2)["nodes"]}
    this_run().is_update = True

    with pytest.raises(OxideError, match="the Kubernetes API does not answer"):
        provider.delete("demo", props)
    workers = ["demo-worker-1", "demo-worker-2"]
    assert all(deletion_blocks.is_blocked(this_run(), [name]) for name in workers)

    cluster.kill("demo-cp-1")
    provider.delete("demo", props)
    assert not deletion_blocks.is_blocked(this_run(), workers)


def test_a_destroy_keeps_a_pool_whose_running_cluster_is_unreachable(
    cluster: RemovalCluster,
) -> None:
    cluster.api_down = True
    provider = DictLifeCycle(ReplacedWorkersLifeCycle())
    props = {**_props(), "pool": _props(1, 2)["nodes"]}

    with pytest.raises(OxideError, match=r"local volumes.*`hcloud server poweroff demo-cp-1`"):
        provider.delete("demo", props)

    cluster.kill("demo-cp-1")
    provider.delete("demo", props)


@pytest.mark.parametrize(
    "bystander", [{POOL_NODE_LABEL: "db"}, {NODE_GROUP_LABEL: "demo-worker"}], ids=str
)
def test_deleting_a_pool_keeps_the_nodes_of_other_pools_and_of_the_autoscaler(
    cluster: RemovalCluster, monkeypatch: pytest.MonkeyPatch, bystander: dict[str, str]
) -> None:
    monkeypatch.setattr(replaced_workers, "KubernetesApi", lambda *_: cluster)
    for index in (1, 2, 3):
        cluster.nodes[f"demo-worker-{index}"]["metadata"]["labels"][POOL_NODE_LABEL] = "worker"
    cluster.nodes["demo-worker-3"]["metadata"]["labels"] |= bystander
    props = {**_props(), "pool": _props(1)["nodes"]}

    DictLifeCycle(ReplacedWorkersLifeCycle()).delete("demo", props)

    assert list(cluster.nodes) == ["demo-cp-1", "demo-worker-3"]
