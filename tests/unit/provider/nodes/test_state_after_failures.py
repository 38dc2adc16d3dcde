"""
The state after a change that succeeds, fails or fails twice, and how the next run handles it.

Each test calls the plugin as the engine does, so the next run knows only the saved state.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.cluster import access as cluster_access
from oxide_components.provider.autoscaled_pool import AutoscaledPool
from oxide_components.provider.nodes import kubernetes_version
from oxide_components.provider.nodes.kubernetes_version import KubernetesVersion
from oxide_components.provider.nodes.node import Node
from oxide_components.provider.nodes.replaced_workers import ReplacedWorkers
from oxide_components.provider.nodes.roster import Roster
from tests.support.fakes.nodes.autoscaled_pool import Pool
from tests.support.fakes.nodes.cluster import FakeCluster
from tests.support.fakes.nodes.hetzner_server import FakeServer, refused
from tests.support.fakes.nodes.mixed_cluster import MixedCluster, use_mixed_nodes
from tests.support.fakes.nodes.removal_cluster import (
    fake_rebuilds,
    removal_cluster,
    roster_props,
    start_run,
    update_roster,
)
from tests.support.fakes.nodes.running_cluster import (
    LABELS,
    RunningCluster,
    config,
    config_of,
    taints,
)
from tests.support.fakes.pulumi.engine import Engine, FailedError
from tests.support.fakes.servers.object_storage import (
    ACCESS_KEY,
    REGION,
    SECRET_KEY,
    object_storage,
)

WORKER = "demo-worker-1"
OLD = "v1.13.9"
NEW = "v1.13.8"


@pytest.fixture
def nodes(cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch) -> MixedCluster:
    """A running cluster, and Hetzner with the server of one of its workers."""
    mixed_nodes = use_mixed_nodes(cluster)
    server = FakeServer(mixed_nodes, WORKER)
    monkeypatch.setattr(hetzner_api, "client", lambda *_, **__: server)
    monkeypatch.setattr(kubernetes_version, "KubernetesApi", lambda *_, **__: mixed_nodes)
    return mixed_nodes


def _fails(engine: Engine, wanted: dict[str, Any], reason: str) -> dict[str, Any]:
    """Return the state after a run that fails for this reason."""
    with pytest.raises(FailedError, match=reason):
        engine.up(wanted)
    return engine.outputs


# A node and its system


def _node(cluster: RunningCluster, **changes: Any) -> dict[str, Any]:
    return cluster.props(WORKER, schematic_id=f"made-for-{WORKER}", **changes)


def test_a_paused_upgrade_survives_another_change_and_runs_when_unpaused(
    cluster: RunningCluster, nodes: MixedCluster
) -> None:
    """Another change to the node runs in the meantime, and records the running version."""
    engine = Engine(Node)
    engine.up(_node(cluster))
    paused = _node(cluster, talos_version=NEW, held="rollout.pause", server_type="cpx31")

    assert engine.up(paused)
    assert (engine.outputs["talos_version"], engine.outputs["server_type"]) == (OLD, "cpx31")
    assert not engine.up(paused)
    assert nodes.versions[WORKER] == OLD

    assert engine.up({**paused, "held": ""})
    assert (nodes.versions[WORKER], engine.outputs["talos_version"]) == (NEW, NEW)


def test_an_upgrade_that_fails_twice_records_the_running_version(
    cluster: RunningCluster, nodes: MixedCluster
) -> None:
    engine = Engine(Node)
    engine.up(_node(cluster))
    nodes.images_missing = True
    for _ in range(2):
        recorded = _fails(engine, _node(cluster, talos_version=NEW), "not found")
        assert (recorded["talos_version"], recorded["pending"]) == (OLD, True)

    nodes.images_missing = False
    assert engine.up(_node(cluster, talos_version=NEW))
    assert (engine.outputs["talos_version"], engine.outputs["pending"]) == (NEW, False)
    assert not engine.up(_node(cluster, talos_version=NEW))


def test_an_upgrade_uploads_a_snapshot_without_recording_the_buckets_secret(
    cluster: RunningCluster, nodes: MixedCluster
) -> None:
    name = "demo-cp-1"
    system = {"schematic_id": "made-for-demo-cp-1"}
    engine = Engine(Node)
    engine.up(cluster.props(name, **system))
    with object_storage("backups") as storage:
        bucket = {
            "endpoint": storage.endpoint,
            "name": "backups",
            "region": REGION,
            "prefix": "etcd",
        }
        bucket |= {"access_key": ACCESS_KEY, "secret_key": SECRET_KEY}
        engine.up(cluster.props(name, **system, talos_version=NEW, etcd_snapshot_bucket=bucket))

    assert len(storage.buckets["backups"]) == 1
    assert SECRET_KEY not in str((engine.inputs, engine.outputs))


def test_a_server_type_that_hetzner_rejects_twice_is_not_recorded(
    cluster: RunningCluster, nodes: MixedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    server = FakeServer(nodes, WORKER)
    monkeypatch.setattr(hetzner_api, "client", lambda *_, **__: server)
    engine = Engine(Node)
    engine.up(_node(cluster))
    server.refusal = refused()
    for _ in range(2):
        recorded = _fails(engine, _node(cluster, server_type="cpx31"), "not available")
        assert (recorded["server_type"], recorded["pending"]) == ("cpx21", True)

    # After the revert, the node is checked once more and is unchanged.
    assert engine.up(_node(cluster))
    assert (engine.outputs["server_type"], engine.outputs["pending"]) == ("cpx21", False)
    assert server.status == "running"


# A node's config


def test_a_config_that_fails_twice_stays_pending_until_it_is_reverted(
    cluster: RunningCluster, nodes: MixedCluster
) -> None:
    engine = Engine(Node)
    engine.up(cluster.props(WORKER))
    changed = cluster.props(WORKER, **config(WORKER, **LABELS))
    nodes.alive.pop(nodes.addresses[WORKER])
    for _ in range(2):
        recorded = _fails(engine, changed, "does not answer")
        assert recorded["pending"] is True

    nodes.alive[nodes.addresses[WORKER]] = WORKER
    assert engine.up(cluster.props(WORKER))
    assert engine.outputs["pending"] is False
    assert not engine.up(cluster.props(WORKER))


def test_a_replaced_worker_loses_its_predecessors_taints_after_two_runs_that_failed(
    cluster: RunningCluster, nodes: MixedCluster
) -> None:
    old = {"key": "old", "value": "", "effect": "NoSchedule"}
    before = cluster.props(WORKER, server_id="10", **config(WORKER, **taints("old")))
    after = cluster.props(WORKER, server_id="11", **config(WORKER, **taints("new")))
    engine = Engine(Node)
    engine.recorded(before, {**before, "pending": False})
    # The kubelet of the new server has found the Node object of the earlier one, with its taints.
    nodes.nodes[WORKER]["spec"]["taints"] = [old]
    nodes.configs[WORKER] = config_of(WORKER, **taints("new"))
    nodes.alive.pop(nodes.addresses[WORKER])
    for _ in range(2):
        _fails(engine, after, "no route to host")
    nodes.alive[nodes.addresses[WORKER]] = WORKER

    assert engine.up(after)
    assert [taint["key"] for taint in nodes.nodes[WORKER]["spec"]["taints"]] == ["new"]
    assert engine.outputs["server_id"] == "11"


# The Kubernetes version


def _kubernetes(cluster: RunningCluster, version: str) -> dict[str, Any]:
    return cluster.props("demo-cp-1", version=version, cilium_version="1.19.6")


def test_an_upgrade_of_kubernetes_that_fails_twice_is_not_recorded_as_reached(
    cluster: RunningCluster, nodes: MixedCluster
) -> None:
    """With the new minor version in the state, the old one would be rejected as a downgrade."""
    engine = Engine(KubernetesVersion)
    engine.up(_kubernetes(cluster, "1.35.4"))
    nodes.stuck = {"demo-cp-1"}
    for _ in range(2):
        recorded = _fails(engine, _kubernetes(cluster, "1.36.0"), "demo-cp-1 is stuck")
        assert (recorded["version"], recorded["pending"]) == ("1.35.4", True)

    assert engine.up(_kubernetes(cluster, "1.35.4"))
    assert (engine.outputs["version"], engine.outputs["pending"]) == ("1.35.4", False)
    assert not engine.up(_kubernetes(cluster, "1.35.4"))


def test_an_upgrade_that_also_reaches_a_skipped_node_is_not_pending(
    cluster: RunningCluster, nodes: MixedCluster
) -> None:
    engine = Engine(KubernetesVersion)
    engine.up(_kubernetes(cluster, "1.35.4"))
    wanted = {**_kubernetes(cluster, "1.36.0"), "skip_nodes": ["demo-worker-2"]}

    assert engine.up(wanted)
    assert engine.outputs["pending"] is False
    assert not engine.up(wanted)


def test_an_upgrade_of_kubernetes_resumes_and_is_recorded(
    cluster: RunningCluster, nodes: MixedCluster
) -> None:
    engine = Engine(KubernetesVersion)
    engine.up(_kubernetes(cluster, "1.35.4"))
    nodes.stuck = {"demo-worker-2"}
    _fails(engine, _kubernetes(cluster, "1.36.0"), "demo-worker-2 is stuck")
    nodes.stuck = set()

    assert engine.up(_kubernetes(cluster, "1.36.0"))
    assert (engine.outputs["version"], engine.outputs["pending"]) == ("1.36.0", False)
    assert set(nodes.kubernetes.values()) == {"v1.36.0"}
    assert not engine.up(_kubernetes(cluster, "1.36.0"))


# Nodes of the autoscaler


def test_nodes_that_could_not_be_replaced_twice_are_replaced_by_the_next_run(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    pool = Pool(cluster, monkeypatch)
    engine = Engine(AutoscaledPool)
    cluster.fake.pdb_blocked = {"demo-worker-1"}
    for _ in range(2):
        _fails(engine, pool.props(), "demo-worker-1: timed out waiting for the drain")
        assert engine.previewed(pool.props())
        assert cluster.fake.cordoned() == []
    cluster.fake.pdb_blocked = set()

    assert engine.up(pool.props())
    assert [server.name for server in pool.servers] == ["demo-worker-3"]
    assert not engine.up(pool.props())


# Node removal


@pytest.fixture
def removal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[tuple[FakeCluster, list[str]]]:
    """A cluster for node removal, and the credentials that were used to reach it."""
    cluster = removal_cluster(monkeypatch, tmp_path, control_planes=3, workers=3)
    talosconfigs: list[str] = []

    def talosctl(talosconfig: str) -> FakeCluster:
        talosconfigs.append(talosconfig)
        return cluster

    monkeypatch.setattr(cluster_access, "Talosctl", talosctl)
    return cluster, talosconfigs


def _names(planned_nodes: list[dict[str, Any]]) -> list[str]:
    return sorted(node["name"] for node in planned_nodes)


def test_a_scale_down_that_fails_twice_can_be_reverted(
    removal: tuple[FakeCluster, list[str]], monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster, _ = removal
    engine = Engine(Roster)
    engine.up(roster_props(3, 3))
    cluster.pdb_blocked = {"demo-worker-2"}
    for _ in range(2):
        recorded = _fails(
            engine, roster_props(3, 1), "demo-worker-2: timed out waiting for the drain"
        )
        assert _names(recorded["nodes"]) == _names(roster_props(3, 3)["nodes"])
        assert _names(recorded["leaving"]) == ["demo-worker-2", "demo-worker-3"]

    # The engine of this test declares no `NodeConfig`, which a rebuild needs.
    fake_rebuilds(monkeypatch, cluster)
    start_run(roster_props(3, 3))
    outputs = update_roster(engine.outputs, roster_props(3, 3))

    assert "rebuild demo-worker-3" in cluster.actions
    assert cluster.cordoned() == []
    assert outputs["leaving"] == []


def _pool(*names: str, talosconfig: str = "planted-talosconfig") -> dict[str, Any]:
    """Another program's workers, which are removed with their pool."""
    props = roster_props(3, 3)
    pool = [node for node in props.pop("nodes") if node["name"] in names]
    return {**props, "nodes": [], "pool": pool, "talosconfig": talosconfig, "kubeconfig": "k"}


def test_a_pool_is_deleted_with_its_renewed_credentials(
    removal: tuple[FakeCluster, list[str]],
) -> None:
    cluster, talosconfigs = removal
    engine = Engine(ReplacedWorkers)
    engine.up(_pool("demo-worker-1"))
    assert not engine.up(_pool("demo-worker-1", talosconfig="renewed"))
    engine.delete()

    assert set(talosconfigs) == {"renewed"}
    assert "delete demo-worker-1" in cluster.actions


def test_replaced_workers_whose_drain_fails_twice_are_removed_by_the_next_run(
    removal: tuple[FakeCluster, list[str]],
) -> None:
    cluster, _ = removal
    engine = Engine(ReplacedWorkers)
    engine.up(_pool())
    (worker,) = _pool("demo-worker-1")["pool"]
    cluster.pdb_blocked = {"demo-worker-1"}
    for _ in range(2):
        _fails(
            engine, {**_pool(), "nodes": [worker]}, "demo-worker-1: timed out waiting for the drain"
        )
        assert engine.previewed({**_pool(), "nodes": [worker]})
    cluster.pdb_blocked = set()

    assert engine.up({**_pool(), "nodes": [worker]})
    assert cluster.actions[-1] == "delete demo-worker-1"
    assert not engine.up({**_pool(), "nodes": [worker]})
