"""Worker replacement, reverted removals, and servers that cannot change their location."""

import json
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.errors import OxideError
from oxide_components.provider.hetzner.project import Project
from oxide_components.provider.nodes import journal
from oxide_components.provider.nodes import rescheduling as places
from oxide_components.provider.nodes.preview import removals as foresight
from oxide_components.provider.nodes.rescheduling import LeftBehindError
from oxide_components.provider.nodes.resources import roster
from oxide_components.provider.nodes.resources.roster import RosterLifeCycle
from tests.support.dict_life_cycle import DictLifeCycle
from tests.support.fake_cluster import FakeCluster
from tests.support.removal_cluster import (
    LeavingCluster,
    fake_rebuilds,
    labels_of,
    leaving_cluster,
    roster_props,
    start_run,
    update_roster,
)


@pytest.fixture
def announced(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    said: list[str] = []
    monkeypatch.setattr(roster, "log_info", lambda _urn, text: said.append(text))
    return said


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> LeavingCluster:
    cluster = leaving_cluster(monkeypatch, tmp_path, control_planes=3, workers=3)
    fake_rebuilds(monkeypatch, cluster)
    return cluster


def _refusals(olds: dict[str, Any], news: dict[str, Any]) -> list[str]:
    return [
        failure.reason for failure in DictLifeCycle(RosterLifeCycle()).check(olds, news).failures
    ]


def _generation(props: dict[str, Any], generation: int, location: str = "fsn1") -> dict[str, Any]:
    """The same cluster with its workers in another generation or location."""
    changed = json.loads(json.dumps(props))
    for node in changed["nodes"]:
        node["location"] = "fsn1" if node["role"] == "control-plane" else location
        if node["role"] == "worker" and generation > 1:
            node["name"] = node["name"].replace("worker", f"worker-g{generation}")
    return dict(changed)


def _began_removal(cluster: LeavingCluster, name: str) -> None:
    cluster.labels[name] = {**labels_of(name), journal.LABEL: journal.Do.REMOVE}


def _names(nodes: list[dict[str, Any]]) -> list[str]:
    return [node["name"] for node in nodes]


def test_replaced_workers_stay_until_the_new_ones_are_there(
    cluster: FakeCluster, announced: list[str]
) -> None:
    olds = _generation(roster_props(3, 2), 1)
    news = _generation(roster_props(3, 2), 2)
    assert DictLifeCycle(RosterLifeCycle()).diff("demo", olds, news).changes is True
    outs = update_roster(olds, news)

    assert cluster.done == []
    assert cluster.cordoned() == []
    assert _names(outs["superseded"]) == ["demo-worker-1", "demo-worker-2"]
    assert [text.partition(": ")[0] for text in announced] == [
        f"demo-worker-{i} will be removed once the new workers are Ready" for i in (2, 1)
    ]


@pytest.mark.parametrize(("location", "is_refused"), [("nbg1", True), ("fsn1", False)])
def test_a_pool_that_moves_away_from_its_volumes_is_rejected_in_the_preview(
    cluster: FakeCluster, location: str, is_refused: bool
) -> None:
    cluster.databases = {"demo-worker-1"}
    # The other nodes in the old location accept no pods.
    for name in ("demo-cp-1", "demo-cp-2", "demo-cp-3"):
        cluster.nodes[name]["spec"]["taints"] = [{"key": "cp", "effect": "NoSchedule"}]
    olds = _generation(roster_props(3, 3), 1)
    news = _generation(roster_props(3, 3), 2, location)

    with pytest.raises(LeftBehindError) if is_refused else nullcontext() as caught:
        DictLifeCycle(RosterLifeCycle()).diff("demo", olds, news)

    if caught:
        assert str(caught.value).startswith(
            "No node could run pod default/pod-on-demo-worker-1 (PVC data-demo-worker-1 needs "
            "csi.hetzner.cloud/location=fsn1)"
        )


@pytest.mark.parametrize("problem", ["is not Ready", "is cordoned", "is not in the cluster"])
def test_the_only_working_worker_is_not_removed(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, problem: str
) -> None:
    monkeypatch.setattr(places, "PLACE_TIMEOUT", 0.0)
    for name in ("demo-cp-1", "demo-cp-2", "demo-cp-3"):
        cluster.nodes[name]["spec"]["taints"] = [{"key": "cp", "effect": "NoSchedule"}]
    cluster.blocked = {"demo-worker-2"}
    match problem:
        case "is not Ready":
            cluster.kill("demo-worker-1")
        case "is cordoned":
            cluster.nodes["demo-worker-1"]["spec"]["unschedulable"] = True
        case _:
            del cluster.nodes["demo-worker-1"]
    reason = f"because demo-worker-1 {problem}"

    with pytest.raises(LeftBehindError, match=reason):
        DictLifeCycle(RosterLifeCycle()).diff("demo", roster_props(3, 3), roster_props(3, 1))
    with pytest.raises(LeftBehindError, match=f"{reason}.*Nothing was touched"):
        update_roster(roster_props(3, 3), roster_props(3, 1))
    assert cluster.done == []
    assert "demo-worker-2" not in cluster.cordoned()


def test_a_node_is_not_wiped_if_the_last_other_worker_fails_during_the_removal(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(places, "PLACE_TIMEOUT", 0.0)
    for name in ("demo-cp-1", "demo-cp-2", "demo-cp-3"):
        cluster.nodes[name]["spec"]["taints"] = [{"key": "cp", "effect": "NoSchedule"}]
    cluster.blocked = {"demo-worker-2"}
    cluster.during["reset"] = lambda: cluster.kill("demo-worker-1")

    with pytest.raises(OxideError, match="demo-worker-2: No other node can run"):
        update_roster(roster_props(3, 3), roster_props(3, 1))
    assert cluster.done == ["reset demo-worker-3 graceful", "delete demo-worker-3"]


def test_the_preview_says_that_the_last_workers_are_not_drained(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    said: list[str] = []
    monkeypatch.setattr(foresight, "log_warning", lambda _urn, text: said.append(text))
    for name in ("demo-cp-1", "demo-cp-2", "demo-cp-3"):
        cluster.nodes[name]["spec"]["taints"] = [{"key": "cp", "effect": "NoSchedule"}]
    cluster.blocked = {"demo-worker-2"}

    assert (
        DictLifeCycle(RosterLifeCycle())
        .diff("demo", roster_props(3, 3), roster_props(3, 0))
        .changes
    )
    (text,) = said
    assert "default/pod-on-demo-worker-2" in text
    assert "without a drain" in text


def test_a_cluster_that_does_not_answer_fails_no_preview(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    said: list[str] = []
    monkeypatch.setattr(foresight, "log_info", lambda _urn, text: said.append(text))
    cluster.api_down = True

    assert (
        DictLifeCycle(RosterLifeCycle())
        .diff("demo", roster_props(3, 3), roster_props(3, 2))
        .changes
    )
    assert said == [
        "could not check whether the pods can be rescheduled (https://192.0.2.1:6443: timed out). "
        "The update repeats this check before it removes a node"
    ]


def test_control_planes_leave_at_once_also_where_workers_are_replaced(
    cluster: FakeCluster,
) -> None:
    outs = update_roster(_generation(roster_props(3, 2), 1), _generation(roster_props(1, 2), 2))

    assert [entry for entry in cluster.done if entry.startswith("delete")] == [
        *("delete demo-cp-3", "delete demo-cp-2"),
    ]
    assert _names(outs["superseded"]) == ["demo-worker-1", "demo-worker-2"]


@pytest.mark.parametrize("generation", [2, 3])
def test_workers_whose_successors_were_never_made_stay_through_the_next_change(
    cluster: FakeCluster, announced: list[str], generation: int
) -> None:
    second = update_roster(_generation(roster_props(3, 3), 1), _generation(roster_props(3, 3), 2))
    announced.clear()
    # Hetzner had no room for three more servers.
    fewer = _generation(roster_props(3, 1), generation)

    DictLifeCycle(RosterLifeCycle()).diff("demo", second, fewer)
    outs = update_roster(second, fewer)

    old = [f"demo-worker-{i}" for i in (1, 2, 3)]
    assert cluster.done == []
    assert cluster.cordoned() == []
    assert _names(outs["superseded"])[:3] == old
    once_relieved = [text for text in announced if "once the new workers are Ready" in text]
    assert {text.split(" will be removed")[0] for text in once_relieved} >= set(old)


def test_replaced_workers_are_forgotten_without_server_and_node_object(
    cluster: FakeCluster, announced: list[str]
) -> None:
    second = update_roster(_generation(roster_props(3, 1), 1), _generation(roster_props(3, 1), 2))
    announced.clear()
    del cluster.addresses["demo-worker-1"]
    more = _generation(roster_props(3, 2), 2)

    DictLifeCycle(RosterLifeCycle()).diff("demo", second, more)

    assert announced == []
    assert update_roster(second, more)["superseded"] == second["superseded"]
    del cluster.nodes["demo-worker-1"]
    assert update_roster(second, more)["superseded"] == []


def test_workers_that_are_wanted_again_take_pods_again(cluster: FakeCluster) -> None:
    first = _generation(roster_props(3, 2), 1)
    second = update_roster(first, _generation(roster_props(3, 2), 2))
    cluster.set_unschedulable("demo-worker-1", True)
    cluster.nodes["demo-worker-2"]["spec"]["unschedulable"] = True

    start_run(first)
    outs = update_roster(second, first)

    # The second worker was cordoned by a user.
    assert cluster.cordoned() == ["demo-worker-2"]
    assert cluster.done == []
    assert _names(outs["superseded"]) == ["demo-worker-g2-1", "demo-worker-g2-2"]


def _failed(olds: dict[str, Any], news: dict[str, Any], cluster: FakeCluster) -> dict[str, Any]:
    """Return the state after a run in which a worker cannot be removed."""
    cluster.blocked = {"demo-worker-1"}
    with pytest.raises(OxideError, match="demo-worker-1: timed out waiting for the drain"):
        update_roster(olds, news)
    cluster.blocked = set()
    cluster.done.clear()
    return cluster.recorded[-1]


def test_nodes_that_have_left_come_back_where_the_old_number_is_set_back(
    cluster: FakeCluster, announced: list[str]
) -> None:
    before = roster_props(3, 3)
    recorded = _failed(before, roster_props(3, 0), cluster)
    start_run(before)
    DictLifeCycle(RosterLifeCycle()).diff("demo", recorded, before)
    assert sorted(text.split(" stays")[0] for text in announced) == [
        f"demo-worker-{i}" for i in (1, 2, 3)
    ]

    outs = update_roster(recorded, before)

    assert sorted(cluster.done) == ["rebuild demo-worker-2", "rebuild demo-worker-3"]
    assert sorted(cluster.nodes) == sorted(node["name"] for node in before["nodes"])
    assert cluster.cordoned() == []
    assert outs["leaving"] == []


def test_a_silent_worker_with_a_local_volume_is_not_rebuilt(cluster: LeavingCluster) -> None:
    first = _generation(roster_props(3, 2), 1)
    second = update_roster(first, _generation(roster_props(3, 2), 2))
    cluster.local_volumes = {"demo-worker-1"}
    cluster.kill("demo-worker-1")
    cluster.kill("demo-worker-2")
    for name in ("demo-worker-1", "demo-worker-2"):
        _began_removal(cluster, name)

    start_run(first)
    update_roster(second, first)

    assert cluster.done == ["power on demo-worker-1", "rebuild demo-worker-2"]


def test_a_control_plane_whose_removal_is_reverted_serves_behind_the_load_balancer_again(
    cluster: LeavingCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    served: list[tuple[str, int, bool]] = []
    monkeypatch.setattr(
        Project, "set_target", lambda _, name, server, *, on: served.append((name, server, on))
    )
    before = {**roster_props(3, 3), "load_balancer": "demo-api"}
    stuck = next(node for node in before["nodes"] if node["name"] == "demo-cp-3")
    recorded = {**before, "nodes": roster_props(2, 3)["nodes"], "leaving": [stuck]}
    _began_removal(cluster, "demo-cp-3")

    start_run(before)
    update_roster(recorded, before)

    assert served == [("demo-api", 3, True)]


def test_a_disk_is_wiped_although_the_first_call_is_lost(cluster: FakeCluster) -> None:
    lost = [TalosError("EOF")]

    def lose_the_first() -> None:
        if lost:
            raise lost.pop()

    cluster.during["reset"] = lose_the_first
    update_roster(roster_props(3, 3), roster_props(3, 2))

    assert cluster.done == ["reset demo-worker-3 graceful", "delete demo-worker-3"]


def test_only_those_that_stay_come_back(cluster: FakeCluster) -> None:
    recorded = _failed(roster_props(3, 3), roster_props(3, 0), cluster)
    start_run(roster_props(3, 2))
    update_roster(recorded, roster_props(3, 2))

    assert cluster.done == ["rebuild demo-worker-2"]
    assert cluster.cordoned() == []
    assert "demo-worker-3" not in cluster.nodes


def test_a_failed_run_is_gone_on_with(cluster: FakeCluster) -> None:
    recorded = _failed(roster_props(3, 3), roster_props(3, 0), cluster)
    assert (
        DictLifeCycle(RosterLifeCycle()).diff("demo", recorded, roster_props(3, 0)).changes is True
    )
    outs = update_roster(recorded, roster_props(3, 0))

    assert cluster.done == ["reset demo-worker-1 graceful", "delete demo-worker-1"]
    assert _names(outs["leaving"]) == ["demo-worker-1", "demo-worker-2", "demo-worker-3"]


def test_nodes_come_back_that_have_left_in_a_run_which_failed_before_it_deleted_their_servers(
    cluster: FakeCluster, announced: list[str]
) -> None:
    before = roster_props(3, 3)
    fewest = update_roster(update_roster(before, roster_props(3, 2)), roster_props(3, 1))
    cluster.done.clear()
    announced.clear()

    start_run(before)
    DictLifeCycle(RosterLifeCycle()).diff("demo", fewest, before)
    outs = update_roster(fewest, before)

    assert sorted(cluster.done) == ["rebuild demo-worker-2", "rebuild demo-worker-3"]
    assert sorted(text.split(" stays")[0] for text in announced) == [
        "demo-worker-2",
        "demo-worker-3",
    ]
    assert outs["leaving"] == []


def test_nodes_whose_servers_are_deleted_are_recreated(
    cluster: FakeCluster, announced: list[str]
) -> None:
    before = roster_props(3, 3)
    fewer = update_roster(before, roster_props(3, 2))
    del cluster.addresses["demo-worker-3"]
    cluster.done.clear()
    cluster.alive.clear()

    DictLifeCycle(RosterLifeCycle()).diff("demo", fewer, before)
    update_roster(fewer, before)

    assert announced == []
    assert cluster.done == []


def test_removing_too_many_control_planes_is_rejected_after_a_failed_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = leaving_cluster(monkeypatch, tmp_path, control_planes=5, workers=1)

    with pytest.raises(OxideError, match="4 of 5 control planes would be removed at once"):
        update_roster(roster_props(5, 1), roster_props(1, 1))

    assert cluster.done == []


def test_another_location_is_rejected_with_the_generation_as_the_way() -> None:
    here = _generation(roster_props(3, 2), 1)
    there = _generation(roster_props(3, 2), 1, "nbg1")
    (reason,) = _refusals(here, there)

    assert "pool worker run in fsn1" in reason
    assert "cannot move to nbg1" in reason
    assert "also increase rollout.workersGeneration by one" in reason
    assert _refusals(here, _generation(roster_props(3, 2), 2, "nbg1")) == []


def test_a_worker_that_is_wanted_again_stays_where_its_server_is(cluster: FakeCluster) -> None:
    here = _generation(roster_props(3, 2), 1)
    there = _generation(roster_props(3, 2), 1, "nbg1")
    moved = update_roster(here, _generation(roster_props(3, 2), 2, "nbg1"))
    # No server of the new generation could be created, and only the generation was reverted.
    (reason,) = _refusals(moved, there)

    assert "cannot move to nbg1" in reason
    assert _refusals(moved, here) == []
    del cluster.addresses["demo-worker-1"], cluster.addresses["demo-worker-2"]
    assert _refusals(moved, there) == []


def test_the_location_of_another_pool_names_its_own_setting() -> None:
    here = _generation(roster_props(3, 1), 1)
    there = _generation(roster_props(3, 1), 1, "nbg1")
    for props in (here, there):
        props["nodes"][-1]["pool"] = "db"
    (reason,) = _refusals(here, there)

    assert "the generation of pool db by one" in reason


def test_control_planes_cannot_move_and_the_fix_is_told() -> None:
    here = _generation(roster_props(3, 1), 1)
    there = json.loads(json.dumps(here))
    for node in there["nodes"]:
        node["location"] = "nbg1"
    (reason,) = _refusals(here, there)

    assert "demo-cp-1 has its server or primary IP in fsn1 and cannot move to nbg1" in reason
    assert "`pulumi config set controlPlaneLocations fsn1,fsn1,fsn1`" in reason


def test_nodes_without_a_server_can_move(cluster: FakeCluster) -> None:
    here = _generation(roster_props(3, 1), 1)
    there = json.loads(json.dumps(here))
    for node in there["nodes"][2:]:
        node["location"] = "nbg1"
    del cluster.addresses["demo-cp-3"], cluster.addresses["demo-worker-1"]
    # The primary IP has to move with a control plane.
    assert "demo-cp-3 has its server or primary IP in fsn1" in _refusals(here, there)[0]

    there["control_planes"][2]["public_address"] = "198.51.100.99"
    assert _refusals(here, there) == []
    there["nodes"][1]["location"] = "nbg1"
    assert "controlPlaneLocations fsn1,fsn1,nbg1`" in _refusals(here, there)[0]


def test_control_planes_to_come_may_stand_elsewhere() -> None:
    here = _generation(roster_props(1, 1), 1)
    there = _generation(roster_props(3, 1), 1)
    for node, location in zip(there["nodes"], ("fsn1", "nbg1", "hel1"), strict=False):
        node["location"] = location

    assert _refusals(here, there) == []
    # The last one would move.
    (reason,) = _refusals(there, _generation(roster_props(3, 1), 1))
    assert "demo-cp-2 has its server or primary IP in nbg1 and cannot move to fsn1" in reason


def test_locations_that_are_not_known_yet_are_no_move() -> None:
    here = _generation(roster_props(3, 1), 1)
    there = json.loads(json.dumps(here))
    for node in there["nodes"]:
        node["location"] = None

    assert _refusals(here, there) == []
    assert _refusals(there, here) == []


def _located(locations: str) -> dict[str, Any]:
    names = locations.split(",")
    props = _generation(roster_props(len(names), 1), 1)
    for node, location in zip(props["nodes"], names, strict=False):
        node["location"] = location
    return props


@pytest.mark.parametrize(
    ("present", "needs_scale_down"),
    [
        ("nbg1", False),
        ("nbg1,fsn1,hel1", False),
        ("nbg1,nbg1,hel1", True),
        ("nbg1,nbg1,nbg1", True),
    ],
)
def test_the_advised_locations_are_as_spread_as_the_desired_ones(
    present: str, needs_scale_down: bool
) -> None:
    (reason,) = _refusals(_located(present), _located("fsn1,nbg1,hel1"))

    assert "controlPlaneLocations nbg1,fsn1,hel1`" in reason
    assert ("controlPlanes to 1" in reason) == needs_scale_down
    if needs_scale_down:
        assert _refusals(_located(present), _located("nbg1")) == []
        present = "nbg1"
    assert _refusals(_located(present), _located("nbg1,fsn1,hel1")) == []
