"""Worker replacement, reverted removals, and servers that cannot change their location."""

import json
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.nodes import journal
from oxide_components.cluster.nodes.preview import removals
from oxide_components.cluster.scheduling import refusals
from oxide_components.cluster.scheduling.refusals import LeftBehindError
from oxide_components.errors import OxideError
from oxide_components.provider.nodes import roster
from oxide_components.provider.nodes.roster import RosterLifeCycle
from tests.support.fakes.nodes.cluster import FakeCluster
from tests.support.fakes.nodes.removal_cluster import (
    RemovalCluster,
    fake_rebuilds,
    labels_of,
    removal_cluster,
    roster_props,
    start_run,
    update_roster,
)
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle


@pytest.fixture
def messages(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    logged: list[str] = []
    monkeypatch.setattr(roster, "log_info", lambda _urn, text: logged.append(text))
    return logged


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> RemovalCluster:
    cluster = removal_cluster(monkeypatch, tmp_path, control_planes=3, workers=3)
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


def _began_removal(cluster: RemovalCluster, name: str) -> None:
    cluster.labels[name] = {**labels_of(name), journal.LABEL: journal.Do.REMOVE}


def _names(nodes: list[dict[str, Any]]) -> list[str]:
    return [node["name"] for node in nodes]


def test_the_removal_of_replaced_workers_is_deferred_until_new_ones_are_ready(
    cluster: FakeCluster, messages: list[str]
) -> None:
    olds = _generation(roster_props(3, 2), 1)
    news = _generation(roster_props(3, 2), 2)
    assert DictLifeCycle(RosterLifeCycle()).diff("demo", olds, news).changes is True
    outs = update_roster(olds, news)

    assert cluster.actions == []
    assert cluster.cordoned() == []
    assert _names(outs["superseded"]) == ["demo-worker-1", "demo-worker-2"]
    assert [text.partition(": ")[0] for text in messages] == [
        f"demo-worker-{i} will be removed once the new workers are Ready" for i in (2, 1)
    ]


@pytest.mark.parametrize(("location", "is_refused"), [("nbg1", True), ("fsn1", False)])
def test_a_pool_that_moves_away_from_its_volumes_is_rejected_in_the_preview(
    cluster: FakeCluster, location: str, is_refused: bool
) -> None:
    cluster.volume_nodes = {"demo-worker-1"}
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
    monkeypatch.setattr(refusals, "PLACE_TIMEOUT", 0.0)
    for name in ("demo-cp-1", "demo-cp-2", "demo-cp-3"):
        cluster.nodes[name]["spec"]["taints"] = [{"key": "cp", "effect": "NoSchedule"}]
    cluster.pdb_blocked = {"demo-worker-2"}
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
    assert cluster.actions == []
    assert "demo-worker-2" not in cluster.cordoned()


def test_a_node_is_not_wiped_if_the_last_other_worker_fails_during_the_removal(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(refusals, "PLACE_TIMEOUT", 0.0)
    for name in ("demo-cp-1", "demo-cp-2", "demo-cp-3"):
        cluster.nodes[name]["spec"]["taints"] = [{"key": "cp", "effect": "NoSchedule"}]
    cluster.pdb_blocked = {"demo-worker-2"}
    cluster.before_call["reset"] = lambda: cluster.kill("demo-worker-1")

    with pytest.raises(OxideError, match="demo-worker-2: No other node can run"):
        update_roster(roster_props(3, 3), roster_props(3, 1))
    assert cluster.actions == ["reset demo-worker-3 graceful", "delete demo-worker-3"]


@pytest.mark.parametrize("taint", ["unschedulable", "not-ready", "unreachable"])
def test_a_taint_that_kubernetes_is_about_to_remove_delays_a_scale_down_but_passes_its_preview(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, taint: str
) -> None:
    monkeypatch.setattr(refusals, "PLACE_TIMEOUT", 0.0)
    for name in ("demo-cp-1", "demo-cp-2", "demo-cp-3"):
        cluster.nodes[name]["spec"]["taints"] = [{"key": "cp", "effect": "NoSchedule"}]
    staying = cluster.nodes["demo-worker-1"]["spec"]
    staying["taints"] = [{"key": f"node.kubernetes.io/{taint}", "effect": "NoSchedule"}]
    cluster.pdb_blocked = {"demo-worker-2"}
    change = roster_props(3, 3), roster_props(3, 1)

    assert DictLifeCycle(RosterLifeCycle()).diff("demo", *change).changes
    with pytest.raises(LeftBehindError, match=f"has the taint node.kubernetes.io/{taint}"):
        update_roster(*change)
    assert cluster.actions == []

    staying["unschedulable"] = True
    with pytest.raises(LeftBehindError, match="kubectl uncordon demo-worker-1"):
        DictLifeCycle(RosterLifeCycle()).diff("demo", *change)


@pytest.fixture
def full_nodes(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """A pod on worker 3 and one on control plane 2 request more than any node has."""
    for node in cluster.nodes.values():
        node["status"]["allocatable"] = {"memory": "1Gi"}
    cluster.pdb_blocked = {"demo-worker-3", "demo-cp-2"}
    items = cluster.items

    def with_requests(path: str) -> list[dict[str, Any]]:
        containers = [{"resources": {"requests": {"memory": "2Gi"}}}]
        if not path.startswith("/api/v1/pods"):
            return items(path)
        # The pods end as soon as their node is cordoned.
        is_drained = path.rpartition("%3D")[2] in cluster.cordoned()
        return (
            []
            if is_drained
            else [pod | {"spec": {"containers": containers}} for pod in items(path)]
        )

    monkeypatch.setattr(cluster, "items", with_requests)


@pytest.mark.usefixtures("full_nodes")
def test_no_worker_is_touched_if_the_others_are_full(cluster: FakeCluster) -> None:
    with pytest.raises(LeftBehindError, match="2048Mi of memory"):
        DictLifeCycle(RosterLifeCycle()).diff("demo", roster_props(3, 3), roster_props(3, 1))
    with pytest.raises(LeftBehindError, match=r"2048Mi of memory.*Nothing was touched"):
        update_roster(roster_props(3, 3), roster_props(3, 1))

    assert cluster.actions == []
    assert cluster.cordoned() == []


@pytest.mark.usefixtures("full_nodes")
@pytest.mark.parametrize(
    "news",
    [{**roster_props(3, 2), "autoscaled_pools": ["burst"]}, roster_props(1, 4)],
    ids=["a new autoscaled pool", "a new worker"],
)
def test_full_nodes_only_warn_if_the_update_adds_room_after_the_removal(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, news: dict[str, Any]
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(removals, "log_warning", lambda _urn, text: warnings.append(text))

    DictLifeCycle(RosterLifeCycle()).diff("demo", roster_props(3, 3), news)
    update_roster(roster_props(3, 3), news)

    # The size of a new worker is unknown, so the preview sees no shortage.
    assert len(warnings) == ("autoscaled_pools" in news)
    assert all("stay Pending until the update has added room: 2048Mi" in text for text in warnings)
    assert len(cluster.nodes) < 6


def test_the_preview_warns_that_the_last_workers_are_not_drained(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(removals, "log_warning", lambda _urn, text: warnings.append(text))
    for name in ("demo-cp-1", "demo-cp-2", "demo-cp-3"):
        cluster.nodes[name]["spec"]["taints"] = [{"key": "cp", "effect": "NoSchedule"}]
    cluster.pdb_blocked = {"demo-worker-2"}

    assert (
        DictLifeCycle(RosterLifeCycle())
        .diff("demo", roster_props(3, 3), roster_props(3, 0))
        .changes
    )
    (text,) = warnings
    assert "default/pod-on-demo-worker-2" in text
    assert "without a drain" in text


def test_an_unreachable_api_does_not_fail_the_preview_of_a_scale_down(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    logged: list[str] = []
    monkeypatch.setattr(removals, "log_info", lambda _urn, text: logged.append(text))
    cluster.api_down = True

    assert (
        DictLifeCycle(RosterLifeCycle())
        .diff("demo", roster_props(3, 3), roster_props(3, 2))
        .changes
    )
    assert logged == [
        "could not check whether the pods can be rescheduled (https://192.0.2.1:6443: timed out). "
        "The update repeats this check before it removes a node"
    ]


def test_control_plane_removal_is_not_deferred_by_a_worker_replacement(
    cluster: FakeCluster,
) -> None:
    outs = update_roster(_generation(roster_props(3, 2), 1), _generation(roster_props(1, 2), 2))

    assert [action for action in cluster.actions if action.startswith("delete")] == [
        *("delete demo-cp-3", "delete demo-cp-2"),
    ]
    assert _names(outs["superseded"]) == ["demo-worker-1", "demo-worker-2"]


@pytest.mark.parametrize("generation", [2, 3])
def test_old_workers_without_replacements_survive_the_next_change(
    cluster: FakeCluster, messages: list[str], generation: int
) -> None:
    second = update_roster(_generation(roster_props(3, 3), 1), _generation(roster_props(3, 3), 2))
    messages.clear()
    # Hetzner had no room for three more servers.
    fewer = _generation(roster_props(3, 1), generation)

    DictLifeCycle(RosterLifeCycle()).diff("demo", second, fewer)
    outs = update_roster(second, fewer)

    old = [f"demo-worker-{i}" for i in (1, 2, 3)]
    assert cluster.actions == []
    assert cluster.cordoned() == []
    assert _names(outs["superseded"])[:3] == old
    deferred_removals = [text for text in messages if "once the new workers are Ready" in text]
    assert {text.split(" will be removed")[0] for text in deferred_removals} >= set(old)


def test_replaced_workers_are_forgotten_without_server_and_node_object(
    cluster: FakeCluster, messages: list[str]
) -> None:
    second = update_roster(_generation(roster_props(3, 1), 1), _generation(roster_props(3, 1), 2))
    messages.clear()
    del cluster.addresses["demo-worker-1"]
    more = _generation(roster_props(3, 2), 2)

    DictLifeCycle(RosterLifeCycle()).diff("demo", second, more)

    assert messages == []
    assert update_roster(second, more)["superseded"] == second["superseded"]
    del cluster.nodes["demo-worker-1"]
    assert update_roster(second, more)["superseded"] == []


def test_reverting_a_generation_removes_only_oxides_cordons(cluster: FakeCluster) -> None:
    first = _generation(roster_props(3, 2), 1)
    second = update_roster(first, _generation(roster_props(3, 2), 2))
    cluster.set_unschedulable("demo-worker-1", True)
    cluster.nodes["demo-worker-2"]["spec"]["unschedulable"] = True

    start_run(first)
    outs = update_roster(second, first)

    # The second worker was cordoned by a user.
    assert cluster.cordoned() == ["demo-worker-2"]
    assert cluster.actions == []
    assert _names(outs["superseded"]) == ["demo-worker-g2-1", "demo-worker-g2-2"]


def _failed_removal(
    olds: dict[str, Any], news: dict[str, Any], cluster: FakeCluster
) -> dict[str, Any]:
    """Return the state after a run in which a worker cannot be removed."""
    cluster.pdb_blocked = {"demo-worker-1"}
    with pytest.raises(OxideError, match="demo-worker-1: timed out waiting for the drain"):
        update_roster(olds, news)
    cluster.pdb_blocked = set()
    cluster.actions.clear()
    return cluster.recorded[-1]


def test_reverting_a_failed_scale_down_rebuilds_the_removed_nodes(
    cluster: FakeCluster, messages: list[str]
) -> None:
    before = roster_props(3, 3)
    recorded = _failed_removal(before, roster_props(3, 0), cluster)
    start_run(before)
    DictLifeCycle(RosterLifeCycle()).diff("demo", recorded, before)
    assert sorted(text.split(" stays")[0] for text in messages) == [
        f"demo-worker-{i}" for i in (1, 2, 3)
    ]

    outs = update_roster(recorded, before)

    assert sorted(cluster.actions) == ["rebuild demo-worker-2", "rebuild demo-worker-3"]
    assert sorted(cluster.nodes) == sorted(node["name"] for node in before["nodes"])
    assert cluster.cordoned() == []
    assert outs["leaving"] == []


def test_an_unreachable_worker_with_a_local_volume_is_not_rebuilt(cluster: RemovalCluster) -> None:
    first = _generation(roster_props(3, 2), 1)
    second = update_roster(first, _generation(roster_props(3, 2), 2))
    cluster.local_volumes = {"demo-worker-1"}
    cluster.kill("demo-worker-1")
    cluster.kill("demo-worker-2")
    for name in ("demo-worker-1", "demo-worker-2"):
        _began_removal(cluster, name)

    start_run(first)
    update_roster(second, first)

    assert cluster.actions == ["power on demo-worker-1", "rebuild demo-worker-2"]


def test_a_control_plane_whose_removal_is_reverted_serves_behind_the_load_balancer_again(
    cluster: RemovalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    target_changes: list[tuple[str, int, bool]] = []
    monkeypatch.setattr(
        Project,
        "set_target",
        lambda _, name, server, *, on: target_changes.append((name, server, on)),
    )
    before = {**roster_props(3, 3), "load_balancer": "demo-api"}
    stuck = next(node for node in before["nodes"] if node["name"] == "demo-cp-3")
    recorded = {**before, "nodes": roster_props(2, 3)["nodes"], "leaving": [stuck]}
    _began_removal(cluster, "demo-cp-3")

    start_run(before)
    update_roster(recorded, before)

    assert target_changes == [("demo-api", 3, True)]


def test_a_disk_is_wiped_although_the_first_call_is_lost(cluster: FakeCluster) -> None:
    lost = [TalosError("EOF")]

    def lose_the_first() -> None:
        if lost:
            raise lost.pop()

    cluster.before_call["reset"] = lose_the_first
    update_roster(roster_props(3, 3), roster_props(3, 2))

    assert cluster.actions == ["reset demo-worker-3 graceful", "delete demo-worker-3"]


def test_a_partial_revert_rebuilds_only_the_nodes_that_are_declared_again(
    cluster: FakeCluster,
) -> None:
    recorded = _failed_removal(roster_props(3, 3), roster_props(3, 0), cluster)
    start_run(roster_props(3, 2))
    update_roster(recorded, roster_props(3, 2))

    assert cluster.actions == ["rebuild demo-worker-2"]
    assert cluster.cordoned() == []
    assert "demo-worker-3" not in cluster.nodes


def test_a_failed_scale_down_is_resumed(cluster: FakeCluster) -> None:
    recorded = _failed_removal(roster_props(3, 3), roster_props(3, 0), cluster)
    assert (
        DictLifeCycle(RosterLifeCycle()).diff("demo", recorded, roster_props(3, 0)).changes is True
    )
    outs = update_roster(recorded, roster_props(3, 0))

    assert cluster.actions == ["reset demo-worker-1 graceful", "delete demo-worker-1"]
    assert _names(outs["leaving"]) == ["demo-worker-1", "demo-worker-2", "demo-worker-3"]


def test_a_revert_rebuilds_removed_nodes_whose_servers_still_exist(
    cluster: FakeCluster, messages: list[str]
) -> None:
    before = roster_props(3, 3)
    fewest = update_roster(update_roster(before, roster_props(3, 2)), roster_props(3, 1))
    cluster.actions.clear()
    messages.clear()

    start_run(before)
    DictLifeCycle(RosterLifeCycle()).diff("demo", fewest, before)
    outs = update_roster(fewest, before)

    assert sorted(cluster.actions) == ["rebuild demo-worker-2", "rebuild demo-worker-3"]
    assert sorted(text.split(" stays")[0] for text in messages) == [
        "demo-worker-2",
        "demo-worker-3",
    ]
    assert outs["leaving"] == []


def test_a_revert_does_not_rebuild_nodes_whose_servers_are_deleted(
    cluster: FakeCluster, messages: list[str]
) -> None:
    before = roster_props(3, 3)
    fewer = update_roster(before, roster_props(3, 2))
    del cluster.addresses["demo-worker-3"]
    cluster.actions.clear()
    cluster.alive.clear()

    DictLifeCycle(RosterLifeCycle()).diff("demo", fewer, before)
    update_roster(fewer, before)

    assert messages == []
    assert cluster.actions == []


def test_removing_too_many_control_planes_is_rejected_after_a_failed_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = removal_cluster(monkeypatch, tmp_path, control_planes=5, workers=1)

    with pytest.raises(OxideError, match="4 of 5 control planes would be removed at once"):
        update_roster(roster_props(5, 1), roster_props(1, 1))

    assert cluster.actions == []


def test_moving_workers_to_another_location_requires_a_new_generation() -> None:
    original = _generation(roster_props(3, 2), 1)
    relocated = _generation(roster_props(3, 2), 1, "nbg1")
    (reason,) = _refusals(original, relocated)

    assert "pool worker run in fsn1" in reason
    assert "cannot move to nbg1" in reason
    assert "also increase rollout.workersGeneration by one" in reason
    assert _refusals(original, _generation(roster_props(3, 2), 2, "nbg1")) == []


def test_a_reverted_generation_must_keep_the_location_of_its_servers(cluster: FakeCluster) -> None:
    original = _generation(roster_props(3, 2), 1)
    relocated = _generation(roster_props(3, 2), 1, "nbg1")
    moved = update_roster(original, _generation(roster_props(3, 2), 2, "nbg1"))
    # No server of the new generation could be created, and only the generation was reverted.
    (reason,) = _refusals(moved, relocated)

    assert "cannot move to nbg1" in reason
    assert _refusals(moved, original) == []
    del cluster.addresses["demo-worker-1"], cluster.addresses["demo-worker-2"]
    assert _refusals(moved, relocated) == []


def test_the_location_error_names_the_generation_of_the_affected_pool() -> None:
    original = _generation(roster_props(3, 1), 1)
    relocated = _generation(roster_props(3, 1), 1, "nbg1")
    for props in (original, relocated):
        props["nodes"][-1]["pool"] = "db"
    (reason,) = _refusals(original, relocated)

    assert "the generation of pool db by one" in reason


def test_moving_control_planes_is_rejected_with_the_locations_to_set() -> None:
    original = _generation(roster_props(3, 1), 1)
    relocated = json.loads(json.dumps(original))
    for node in relocated["nodes"]:
        node["location"] = "nbg1"
    (reason,) = _refusals(original, relocated)

    assert "demo-cp-1 has its server or primary IP in fsn1 and cannot move to nbg1" in reason
    assert "`pulumi config set controlPlaneLocations fsn1,fsn1,fsn1`" in reason


def test_nodes_without_a_server_can_move(cluster: FakeCluster) -> None:
    original = _generation(roster_props(3, 1), 1)
    relocated = json.loads(json.dumps(original))
    for node in relocated["nodes"][2:]:
        node["location"] = "nbg1"
    del cluster.addresses["demo-cp-3"], cluster.addresses["demo-worker-1"]
    # The primary IP has to move with a control plane.
    assert "demo-cp-3 has its server or primary IP in fsn1" in _refusals(original, relocated)[0]

    relocated["control_planes"][2]["public_address"] = "198.51.100.99"
    assert _refusals(original, relocated) == []
    relocated["nodes"][1]["location"] = "nbg1"
    assert "controlPlaneLocations fsn1,fsn1,nbg1`" in _refusals(original, relocated)[0]


def test_new_control_planes_may_be_in_other_locations() -> None:
    original = _generation(roster_props(1, 1), 1)
    relocated = _generation(roster_props(3, 1), 1)
    for node, location in zip(relocated["nodes"], ("fsn1", "nbg1", "hel1"), strict=False):
        node["location"] = location

    assert _refusals(original, relocated) == []
    # The last one would move.
    (reason,) = _refusals(relocated, _generation(roster_props(3, 1), 1))
    assert "demo-cp-2 has its server or primary IP in nbg1 and cannot move to fsn1" in reason


def test_an_unknown_location_is_not_rejected_as_a_move() -> None:
    original = _generation(roster_props(3, 1), 1)
    relocated = json.loads(json.dumps(original))
    for node in relocated["nodes"]:
        node["location"] = None

    assert _refusals(original, relocated) == []
    assert _refusals(relocated, original) == []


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
