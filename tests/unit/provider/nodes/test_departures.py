"""With `--continue-on-error`, the engine deletes undeclared resources even after a failure."""

from pathlib import Path
from typing import Any

import pytest

from oxide_components.errors import OxideError
from oxide_components.provider.nodes.resources import replaced_workers
from oxide_components.provider.nodes.resources.node import NodeLifeCycle
from oxide_components.provider.nodes.resources.replaced_workers import ReplacedWorkersLifeCycle
from oxide_components.provider.nodes.resources.roster import RosterLifeCycle
from tests.support.dict_life_cycle import DictLifeCycle, this_run
from tests.support.removal_cluster import (
    LeavingCluster,
    leaving_cluster,
    roster_props,
    update_roster,
)

BEFORE = roster_props(3, 3)
AFTER = roster_props(3, 2)
GONE = "demo-worker-3"


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> LeavingCluster:
    """A cluster in a run that has a program."""
    this_run().has_program = True
    return leaving_cluster(monkeypatch, tmp_path, control_planes=3, workers=3)


def _delete() -> None:
    DictLifeCycle(NodeLifeCycle()).delete(GONE, {"node_name": GONE})


def _refused() -> None:
    with pytest.raises(OxideError, match=f"{GONE} has not been removed from the cluster"):
        _delete()


def _replaced(nodes: list[Any]) -> dict[str, Any]:
    common = {key: one for key, one in AFTER.items() if key in ("cluster_name", "control_planes")}
    return {**common, "nodes": nodes, "drain_timeout": 0.01, "talosconfig": "planted", "urn": ""}


def test_a_destroy_asks_no_node_to_leave(cluster: LeavingCluster) -> None:
    this_run().has_program = False
    # `pulumi destroy --refresh` diffs the state, even after a failed run.
    DictLifeCycle(RosterLifeCycle()).diff("demo", BEFORE, AFTER)
    _delete()
    assert cluster.done == []


def test_a_run_that_leaves_out_the_roster_deletes_no_node(cluster: LeavingCluster) -> None:
    """As `pulumi up --target '**Server**' --target-dependents` does."""
    _refused()


def test_a_node_stays_until_it_has_left(cluster: LeavingCluster) -> None:
    # The engine may skip the update because an earlier step failed.
    DictLifeCycle(RosterLifeCycle()).diff("demo", BEFORE, AFTER)
    _refused()
    cluster.blocked = {GONE}
    with pytest.raises(OxideError, match="could not be removed"):
        update_roster(BEFORE, AFTER)
    _refused()

    cluster.blocked = set()
    update_roster(BEFORE, AFTER)
    _delete()


def test_a_replaced_worker_stays_until_the_new_ones_are_there(cluster: LeavingCluster) -> None:
    superseded = BEFORE["nodes"][-1:]
    DictLifeCycle(RosterLifeCycle()).diff("demo", {**AFTER, "superseded": superseded}, AFTER)
    _refused()

    DictLifeCycle(ReplacedWorkersLifeCycle()).update("demo", _replaced([]), _replaced(superseded))
    _delete()


def test_a_worker_leaves_although_its_name_was_removed_before(cluster: LeavingCluster) -> None:
    """After switching to another generation and back, the same names must be removed again."""
    superseded = BEFORE["nodes"][-1:]
    DictLifeCycle(RosterLifeCycle()).diff("demo", BEFORE, AFTER)
    provider = DictLifeCycle(ReplacedWorkersLifeCycle())
    recorded = _replaced(superseded)

    assert provider.diff("demo", recorded, recorded).changes
    provider.update("demo", recorded, recorded)
    assert f"delete {GONE}" in cluster.done
    _delete()


@pytest.mark.parametrize("pool", [BEFORE["nodes"][-1:], BEFORE["nodes"][-2:-1]])
def test_a_pool_goes_whose_control_planes_do_not_answer(
    cluster: LeavingCluster, monkeypatch: pytest.MonkeyPatch, pool: list[Any]
) -> None:
    """All its workers are deleted, including those that a failed run could not record."""
    monkeypatch.setattr(replaced_workers, "KubernetesApi", lambda *_: cluster)
    cluster.alive.clear()

    DictLifeCycle(RosterLifeCycle()).diff("demo", AFTER, AFTER)
    DictLifeCycle(ReplacedWorkersLifeCycle()).delete("demo", {**_replaced([]), "pool": pool})
    _delete()


def test_nothing_is_queried_for_workers_that_go_with_their_cluster(
    cluster: LeavingCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise a destroy would wait for a dead cluster."""
    asked: list[object] = []
    monkeypatch.setattr(replaced_workers, "KubernetesApi", lambda *way: asked.append(way))

    DictLifeCycle(ReplacedWorkersLifeCycle()).delete("demo", _replaced([]))
    assert asked == []
