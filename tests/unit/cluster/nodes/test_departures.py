"""With `--continue-on-error`, the engine deletes undeclared resources even after a failure."""

from pathlib import Path
from typing import Any

import pytest

from oxide_components.errors import OxideError
from oxide_components.provider.nodes import replaced_workers
from oxide_components.provider.nodes.node import NodeLifeCycle
from oxide_components.provider.nodes.replaced_workers import ReplacedWorkersLifeCycle
from oxide_components.provider.nodes.roster import RosterLifeCycle
from tests.support.fakes.nodes.removal_cluster import (
    RemovalCluster,
    removal_cluster,
    roster_props,
    update_roster,
)
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, this_run

BEFORE = roster_props(3, 3)
AFTER = roster_props(3, 2)
REMOVED_NODE = "demo-worker-3"


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> RemovalCluster:
    """A cluster in a run that has a program."""
    this_run().is_update = True
    return removal_cluster(monkeypatch, tmp_path, control_planes=3, workers=3)


def _delete() -> None:
    DictLifeCycle(NodeLifeCycle()).delete(REMOVED_NODE, {"node_name": REMOVED_NODE})


def _assert_deletion_refused() -> None:
    with pytest.raises(OxideError, match=f"{REMOVED_NODE} has not been removed from the cluster"):
        _delete()


def _replaced(nodes: list[Any]) -> dict[str, Any]:
    common = {
        key: value for key, value in AFTER.items() if key in ("cluster_name", "control_planes")
    }
    return {**common, "nodes": nodes, "drain_timeout": 0.01, "talosconfig": "planted", "urn": ""}


def test_a_destroy_neither_drains_nor_resets_nodes(cluster: RemovalCluster) -> None:
    this_run().is_update = False
    # `pulumi destroy --refresh` diffs the state, even after a failed run.
    DictLifeCycle(RosterLifeCycle()).diff("demo", BEFORE, AFTER)
    _delete()
    assert cluster.actions == []


def test_a_run_that_leaves_out_the_roster_deletes_no_node(cluster: RemovalCluster) -> None:
    """As `pulumi up --target '**Server**' --target-dependents` does."""
    _assert_deletion_refused()


def test_a_node_resource_cannot_be_deleted_until_its_removal_succeeds(
    cluster: RemovalCluster,
) -> None:
    # The engine may skip the update because an earlier step failed.
    DictLifeCycle(RosterLifeCycle()).diff("demo", BEFORE, AFTER)
    _assert_deletion_refused()
    cluster.pdb_blocked = {REMOVED_NODE}
    with pytest.raises(OxideError, match="could not be removed"):
        update_roster(BEFORE, AFTER)
    _assert_deletion_refused()

    cluster.pdb_blocked = set()
    update_roster(BEFORE, AFTER)
    _delete()


def test_a_replaced_worker_cannot_be_deleted_until_its_deferred_removal(
    cluster: RemovalCluster,
) -> None:
    superseded = BEFORE["nodes"][-1:]
    DictLifeCycle(RosterLifeCycle()).diff("demo", {**AFTER, "superseded": superseded}, AFTER)
    _assert_deletion_refused()

    DictLifeCycle(ReplacedWorkersLifeCycle()).update("demo", _replaced([]), _replaced(superseded))
    _delete()


def test_a_worker_leaves_although_its_name_was_removed_before(cluster: RemovalCluster) -> None:
    """After switching to another generation and back, the same names must be removed again."""
    superseded = BEFORE["nodes"][-1:]
    DictLifeCycle(RosterLifeCycle()).diff("demo", BEFORE, AFTER)
    provider = DictLifeCycle(ReplacedWorkersLifeCycle())
    recorded = _replaced(superseded)

    assert provider.diff("demo", recorded, recorded).changes
    provider.update("demo", recorded, recorded)
    assert f"delete {REMOVED_NODE}" in cluster.actions
    _delete()


@pytest.mark.parametrize("pool", [BEFORE["nodes"][-1:], BEFORE["nodes"][-2:-1]])
def test_a_pool_can_be_deleted_while_its_control_planes_are_down(
    cluster: RemovalCluster, monkeypatch: pytest.MonkeyPatch, pool: list[Any]
) -> None:
    """All its workers are deleted, including those that a failed run could not record."""
    monkeypatch.setattr(replaced_workers, "KubernetesApi", lambda *_: cluster)
    cluster.alive.clear()

    DictLifeCycle(RosterLifeCycle()).diff("demo", AFTER, AFTER)
    DictLifeCycle(ReplacedWorkersLifeCycle()).delete("demo", {**_replaced([]), "pool": pool})
    _delete()


def test_destroying_the_clusters_own_workers_makes_no_kubernetes_call(
    cluster: RemovalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise a destroy would wait for a dead cluster."""
    connections: list[object] = []
    monkeypatch.setattr(replaced_workers, "KubernetesApi", lambda *args: connections.append(args))

    DictLifeCycle(ReplacedWorkersLifeCycle()).delete("demo", _replaced([]))
    assert connections == []
