"""The roster, tested with a fake cluster in place of talosctl and the Kubernetes API."""

import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest
from pulumi.output import Unknown

from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.nodes import removal
from oxide_components.cluster.nodes.actions import cluster_node, etcd_membership
from oxide_components.cluster.nodes.roster_props import RosterProps
from oxide_components.cluster.run_data.deletion_blocks import require_removed
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.facts import naming
from oxide_components.common.process import progress
from oxide_components.engine.properties import load
from oxide_components.errors import OxideError, UntouchedError
from oxide_components.provider.nodes import roster
from oxide_components.provider.nodes.roster import RosterLifeCycle
from oxide_components.provider.nodes.roster_quota import make_room
from tests.support.fakes.nodes.cluster import FakeCluster, address_of
from tests.support.fakes.nodes.removal_cluster import (
    RemovalCluster,
    removal_cluster,
    roster_props,
    update_roster,
)
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, this_run
from tests.support.fakes.pulumi.engine_command import set_engine_command


@pytest.fixture
def warnings(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    logged: list[str] = []
    for module in (removal, cluster_node):
        monkeypatch.setattr(module, "log_warning", lambda _urn, text: logged.append(text))
    return logged


@pytest.fixture
def messages(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    logged: list[str] = []
    monkeypatch.setattr(roster, "log_info", lambda _urn, text: logged.append(text))
    return logged


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, warnings: list[str]) -> RemovalCluster:
    return removal_cluster(monkeypatch, tmp_path, control_planes=3, workers=3)


def test_nodes_leave_one_by_one_workers_first_and_the_highest_index_first(
    cluster: FakeCluster,
) -> None:
    outs = update_roster(roster_props(3, 3), roster_props(1, 1))
    removed_names = {node["name"] for node in outs.pop("leaving")}

    assert outs == {**roster_props(1, 1), "superseded": []}
    assert removed_names == {"demo-worker-2", "demo-worker-3", "demo-cp-2", "demo-cp-3"}
    assert cluster.actions == [
        *("reset demo-worker-3 graceful", "delete demo-worker-3"),
        *("reset demo-worker-2 graceful", "delete demo-worker-2"),
        *("leave demo-cp-3", "reset demo-cp-3 hard", "delete demo-cp-3"),
        *("leave demo-cp-2", "reset demo-cp-2 hard", "delete demo-cp-2"),
    ]
    assert cluster.cordoned() == []


def test_a_larger_cluster_is_recorded_without_a_call(cluster: FakeCluster) -> None:
    assert update_roster(roster_props(1, 1), roster_props(3, 3)) == {
        **roster_props(3, 3),
        "superseded": [],
        "leaving": [],
    }
    assert cluster.actions == []


def test_a_blocked_worker_is_named_with_its_pod_and_stops_the_removal(cluster: FakeCluster) -> None:
    cluster.pdb_blocked = {"demo-worker-3"}

    with pytest.raises(OxideError) as caught:
        update_roster(roster_props(3, 3), roster_props(3, 1))

    text = str(caught.value)
    assert "2 of 2 nodes could not be removed; no server was deleted" in text
    assert "demo-worker-3: timed out waiting for the drain" in text
    assert "pod default/pod-on-demo-worker-3 (The disruption budget web needs 3" in text
    assert "stays cordoned" in text
    assert "demo-worker-2: not tried, because demo-worker-3 could not be removed" in text
    assert "planted" not in text
    assert cluster.actions == []
    assert cluster.cordoned() == ["demo-worker-3"]


def test_a_failed_removal_records_no_bucket_that_the_settings_no_longer_have(
    cluster: FakeCluster,
) -> None:
    """The engine keeps an output secret only while the input with the same name is secret."""
    bucket = {"endpoint": "https://s3.invalid", "name": "backups", "region": "fsn1", "prefix": ""}
    bucket |= {"access_key": "planted-access-key", "secret_key": "planted-secret-key"}
    cluster.pdb_blocked = {"demo-worker-3"}

    with pytest.raises(OxideError, match="could not be removed"):
        update_roster({**roster_props(3, 3), "etcd_snapshot_bucket": bucket}, roster_props(3, 2))

    assert "planted-secret-key" not in str(cluster.recorded[-1])


def test_after_ctrl_c_no_further_node_leaves(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in (progress, removal):
        monkeypatch.setattr(module, "is_interrupted", lambda: "demo-worker-3" not in cluster.nodes)

    with pytest.raises(OxideError) as caught:
        update_roster(roster_props(3, 3), roster_props(2, 0))

    assert cluster.actions == ["reset demo-worker-3 graceful", "delete demo-worker-3"]
    assert "demo-worker-1: not tried, because the run was interrupted" in str(caught.value)
    assert "demo-cp-3: not tried, because the run was interrupted" in str(caught.value)
    assert cluster.cordoned() == []


def test_ctrl_c_ends_a_drain_without_removing_the_node(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.pdb_blocked = {"demo-worker-3"}
    logged: list[str] = []
    monkeypatch.setattr(progress, "_log", lambda _urn, text, **_: logged.append(text))
    monkeypatch.setattr(
        progress, "is_interrupted", lambda: any("waiting for the drain" in text for text in logged)
    )

    with pytest.raises(OxideError, match="demo-worker-3: interrupted while waiting for the drain"):
        update_roster(roster_props(3, 3), {**roster_props(3, 2), "drain_timeout": 600})

    assert cluster.actions == []


def test_the_next_run_resumes_where_a_failed_one_stopped(cluster: FakeCluster) -> None:
    cluster.pdb_blocked = {"demo-worker-2"}
    with pytest.raises(OxideError):
        update_roster(roster_props(3, 3), roster_props(3, 1))
    cluster.pdb_blocked = set()
    cluster.actions = []
    update_roster(roster_props(3, 3), roster_props(3, 1))

    assert cluster.actions == ["reset demo-worker-2 graceful", "delete demo-worker-2"]


@pytest.mark.parametrize("steps", range(10))
def test_a_removal_killed_at_any_step_is_finished_by_the_next_run(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, steps: int
) -> None:
    class Killed(BaseException):
        pass

    class KillingLog(list[str]):
        def append(self, entry: str) -> None:
            if len(self) == steps:
                raise Killed
            super().append(entry)

    cluster.actions = KillingLog()
    with pytest.raises(Killed):
        update_roster(roster_props(3, 3), roster_props(1, 1))
    cluster.actions = []
    update_roster(roster_props(3, 3), roster_props(1, 1))

    assert set(cluster.nodes) == {"demo-cp-1", "demo-worker-1"}
    assert set(cluster.members) == {"demo-cp-1"}


def test_a_dead_worker_is_taken_out_of_kubernetes_with_a_warning(
    cluster: FakeCluster, warnings: list[str]
) -> None:
    cluster.kill("demo-worker-3")
    cluster.pdb_blocked = {"demo-worker-3"}
    update_roster(roster_props(3, 3), roster_props(3, 2))

    assert cluster.actions == ["delete demo-worker-3"]
    assert any("demo-worker-3 does not answer" in text for text in warnings)


def test_a_removed_dead_node_is_powered_off(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Another resource may fail before its server is deleted, and the node would register again."""
    powered: list[tuple[str, bool]] = []
    monkeypatch.setattr(Project, "power", lambda _, name, *, on: powered.append((name, on)))
    cluster.kill("demo-worker-3")

    update_roster(roster_props(3, 3), roster_props(3, 2))

    assert powered == [("demo-worker-3", False)]


def test_an_unreachable_node_whose_kubelet_still_reports_is_drained(cluster: FakeCluster) -> None:
    cluster.kill("demo-worker-3")
    cluster.reporting = cluster.pdb_blocked = {"demo-worker-3"}

    with pytest.raises(OxideError, match="pod-on-demo-worker-3"):
        update_roster(roster_props(3, 3), roster_props(3, 2))

    assert cluster.actions == []


def test_a_dead_control_plane_leaves_first_by_its_member_id(cluster: FakeCluster) -> None:
    cluster.kill("demo-cp-2")
    update_roster(roster_props(3, 3), roster_props(1, 3))

    assert cluster.actions == [
        *("remove demo-cp-2", "delete demo-cp-2"),
        *("leave demo-cp-3", "reset demo-cp-3 hard", "delete demo-cp-3"),
    ]


def test_a_member_that_cannot_leave_by_itself_is_removed(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.leave_refused = True
    monkeypatch.setattr(etcd_membership, "ETCD_TIMEOUT", 5.0)
    update_roster(roster_props(3, 3), roster_props(2, 3))

    assert cluster.actions == [
        *("remove demo-cp-3", "reset demo-cp-3 hard", "delete demo-cp-3"),
    ]


def test_removing_a_node_that_never_joined_changes_nothing(cluster: FakeCluster) -> None:
    update_roster(roster_props(5, 5), roster_props(3, 3))

    assert cluster.actions == []


def test_a_member_that_was_added_and_never_started_is_removed(cluster: FakeCluster) -> None:
    cluster.members["demo-cp-4"] = address_of(4)
    update_roster(roster_props(5, 3), roster_props(3, 3))

    assert cluster.actions == ["remove demo-cp-4"]


def test_an_unhealthy_remaining_control_plane_blocks_the_scale_down(
    cluster: FakeCluster,
) -> None:
    cluster.unhealthy_members = {"demo-cp-2"}

    with pytest.raises(OxideError, match=r"demo-cp-2: unwell.*Nothing was touched"):
        update_roster(roster_props(3, 3), roster_props(2, 1))

    assert cluster.actions == []
    assert cluster.cordoned() == []


@pytest.mark.parametrize("workers", [3, 2])
def test_a_dead_remaining_control_plane_blocks_the_scale_down(
    cluster: FakeCluster, workers: int
) -> None:
    cluster.kill("demo-cp-2")

    with pytest.raises(OxideError, match=r"demo-cp-3 cannot be removed.*demo-cp-2"):
        update_roster(roster_props(3, 3), roster_props(2, workers))

    assert cluster.actions == cluster.cordoned() == []


def test_a_machine_that_got_the_address_of_a_lost_worker_is_not_reset(
    cluster: FakeCluster, warnings: list[str]
) -> None:
    (address,) = (a for a, name in cluster.alive.items() if name == "demo-worker-3")
    cluster.alive[address] = "demo-worker-2"
    cluster.boots["demo-worker-2"] = 7
    update_roster(roster_props(3, 3), roster_props(3, 2))

    assert cluster.actions == ["delete demo-worker-3"]
    assert any(
        "IP address of demo-worker-3 now belongs to another server" in text for text in warnings
    )


def _drop_responses(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, count: int) -> None:
    """Drop a worker's next responses to queries of its boot ID."""
    remaining_drops = [None] * count

    def drop_response() -> None:
        if remaining_drops:
            remaining_drops.pop()
            raise TalosError("talosctl read on node: connection reset by peer")

    monkeypatch.setattr(removal, "DEAD_AFTER", 5.0)
    cluster.before_call["read"] = drop_response


def test_a_worker_whose_answer_is_lost_once_is_drained_and_reset(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Drop one response for each control plane that proxies the query.
    _drop_responses(cluster, monkeypatch, 3)
    update_roster(roster_props(3, 3), roster_props(3, 2))

    assert cluster.actions == ["reset demo-worker-3 graceful", "delete demo-worker-3"]


def test_a_worker_is_not_removed_if_its_boot_id_check_times_out(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    _drop_responses(cluster, monkeypatch, 10**6)
    monkeypatch.setattr(removal, "DEAD_AFTER", 0.01)

    with pytest.raises(
        OxideError, match=r"demo-worker-3: its IP address answered, but the check .* timed out"
    ):
        update_roster(roster_props(3, 3), roster_props(3, 2))

    assert cluster.actions == []


def test_workers_leave_although_a_control_plane_is_dead(cluster: FakeCluster) -> None:
    cluster.kill("demo-cp-1")
    update_roster(roster_props(3, 3), roster_props(3, 2))

    assert cluster.actions == ["reset demo-worker-3 graceful", "delete demo-worker-3"]


def test_a_failed_control_plane_removal_stops_further_removals(cluster: FakeCluster) -> None:
    cluster.pdb_blocked = {"demo-cp-3"}
    for name in ("demo-cp-1", "demo-cp-2", "demo-cp-3"):
        cluster.nodes[name]["spec"]["taints"] = [{"key": "cp", "effect": "NoSchedule"}]

    with pytest.raises(OxideError) as caught:
        update_roster(roster_props(3, 3), roster_props(1, 3))

    assert "demo-cp-2: not tried, because demo-cp-3 could not be removed" in str(caught.value)
    assert cluster.actions == []
    assert cluster.cordoned() == ["demo-cp-3"]


def test_the_drain_is_skipped_with_a_warning_if_no_other_node_is_schedulable(
    cluster: FakeCluster, warnings: list[str]
) -> None:
    for name in ("demo-cp-1", "demo-cp-2", "demo-cp-3"):
        cluster.nodes[name]["spec"]["taints"] = [{"key": "cp", "effect": "NoSchedule"}]
    cluster.pdb_blocked = {"demo-worker-1"}
    update_roster(roster_props(3, 3), roster_props(3, 0))

    assert cluster.actions[-2:] == ["reset demo-worker-1 hard", "delete demo-worker-1"]
    assert any("demo-worker-1 is not drained" in text for text in warnings)


def test_the_error_for_an_unreachable_cluster_suggests_admin_cidrs(cluster: FakeCluster) -> None:
    cluster.alive.clear()

    with pytest.raises(OxideError, match=r"demo-worker-3 cannot be removed.*adminCidrs"):
        update_roster(roster_props(3, 3), roster_props(3, 2))


def test_a_node_removed_before_the_bootstrap_is_only_powered_off(
    cluster: FakeCluster,
) -> None:
    cluster.members.clear()
    cluster.api_down = True

    update_roster(roster_props(3, 3), roster_props(3, 2))

    assert cluster.actions == ["power off demo-worker-3"]


def test_a_scale_down_to_a_control_plane_without_etcd_data_is_rejected(
    cluster: FakeCluster,
) -> None:
    cluster.no_etcd_data = {"demo-cp-1"}
    cluster.unhealthy_members = {"demo-cp-1"}

    with pytest.raises(OxideError, match=r"etcd would lose its quorum.*Nothing was touched"):
        update_roster(roster_props(3, 1), roster_props(1, 1))

    assert cluster.actions == []


def test_a_control_plane_without_a_server_can_be_removed_before_the_bootstrap(
    cluster: FakeCluster,
) -> None:
    cluster.members.clear()
    cluster.api_down = True
    cluster.kill("demo-cp-3")
    del cluster.addresses["demo-cp-3"]

    update_roster(roster_props(3, 1), roster_props(1, 1))

    assert cluster.actions == ["power off demo-cp-2"]


def test_a_removed_server_that_has_not_joined_yet_is_powered_off(
    cluster: FakeCluster,
) -> None:
    del cluster.nodes["demo-worker-3"]
    update_roster(roster_props(3, 3), roster_props(3, 2))

    assert cluster.actions == ["power off demo-worker-3"]


def test_a_cluster_with_an_unreachable_control_plane_is_not_assumed_to_be_new(
    cluster: FakeCluster,
) -> None:
    cluster.members.clear()
    cluster.api_down = True
    cluster.kill("demo-cp-2")

    with pytest.raises(OxideError, match="Kubernetes API does not answer"):
        update_roster(roster_props(3, 3), roster_props(3, 2))


@pytest.mark.parametrize("is_unreachable", [False, True])
def test_a_token_that_sees_no_server_removes_no_node(cluster, is_unreachable, monkeypatch):
    monkeypatch.setattr(cluster, "_servers", lambda **_: [])
    if is_unreachable:
        cluster.alive.clear()

    with pytest.raises(OxideError, match="adminCidrs" if is_unreachable else "another project"):
        update_roster(roster_props(3, 3), roster_props(3, 2))
    assert cluster.actions == []


def test_an_unreachable_kubernetes_api_fails_before_anything_is_touched(
    cluster: FakeCluster,
) -> None:
    cluster.api_down = True

    with pytest.raises(OxideError, match=r"Kubernetes API does not answer.*Nothing was touched"):
        update_roster(roster_props(3, 3), roster_props(3, 2))

    assert cluster.actions == []


def _refusals(olds: dict[str, Any], news: dict[str, Any]) -> list[str]:
    return [
        failure.reason for failure in DictLifeCycle(RosterLifeCycle()).check(olds, news).failures
    ]


def test_a_protected_server_is_rejected_in_the_preview_with_the_command_that_lifts_it(
    cluster: RemovalCluster,
) -> None:
    cluster.protected = frozenset({"demo-worker-1", "demo-worker-3"})
    (reason,) = _refusals(roster_props(3, 3), roster_props(3, 2))

    assert reason.startswith(
        "demo-worker-3 cannot be removed: protected against deletion at Hetzner."
    )
    assert "`hcloud server disable-protection demo-worker-3 delete rebuild`" in reason
    assert _refusals(roster_props(3, 3), roster_props(2, 3)) == []


def test_a_server_that_is_protected_after_the_preview_is_rejected_before_its_node_is_touched(
    cluster: RemovalCluster,
) -> None:
    cluster.protected = frozenset({"demo-worker-3"})
    with pytest.raises(UntouchedError, match="demo-worker-3 cannot be removed"):
        update_roster(roster_props(3, 3), roster_props(3, 1))

    assert cluster.actions == cluster.cordoned() == []


def test_a_protected_server_that_a_user_has_renamed_keeps_its_node(
    cluster: RemovalCluster,
) -> None:
    cluster.protected = frozenset({"demo-worker-3"})
    cluster.renamed = {"demo-worker-3": "db-primary"}
    (reason,) = _refusals(roster_props(3, 3), roster_props(3, 2))
    with pytest.raises(UntouchedError):
        update_roster(roster_props(3, 3), roster_props(3, 2))

    assert "`hcloud server disable-protection db-primary delete rebuild`" in reason
    assert cluster.actions == []


def _hetzner_object(name: str, *, protected: bool = False, **fields: Any) -> Any:
    labels = {"cluster": "demo", **fields.pop("labels", {})}
    if "servers" not in fields:
        # Placement groups have no protection.
        fields["protection"] = {"delete": protected}
    return SimpleNamespace(id=77, name=name, labels=labels, **fields)


def _address(index: int, **fields: Any) -> Any:
    labels = {"pool": "cp", "index": str(index)}
    return _hetzner_object(
        f"demo-cp-{index}-ipv4", labels=labels, **{"assignee_id": index, **fields}
    )


def test_a_protected_primary_ip_blocks_the_removal_of_its_node(cluster: RemovalCluster) -> None:
    """
    Regression: Hetzner rejected the deletion of a protected primary IP after two control planes
    were wiped, and in every later run.
    """
    cluster.hetzner_objects = {
        "primary_ips": [_address(1, protected=True), _address(3, protected=True)]
    }
    (reason,) = _refusals(roster_props(3, 3), roster_props(1, 3))
    assert reason.startswith(
        "primary IP demo-cp-3-ipv4 cannot be removed: protected against deletion"
    )
    assert "`hcloud primary-ip disable-protection demo-cp-3-ipv4 delete`" in reason

    with pytest.raises(UntouchedError, match="demo-cp-3-ipv4 cannot be removed"):
        update_roster(roster_props(3, 3), roster_props(1, 3))
    assert cluster.actions == cluster.cordoned() == []
    assert _refusals(roster_props(3, 3), roster_props(3, 1)) == []


def test_a_primary_ip_or_placement_group_in_use_elsewhere_blocks_the_removal(
    cluster: RemovalCluster,
) -> None:
    cluster.foreign_servers = {99: "bastion"}
    labels = {"pool": "worker"}
    cluster.hetzner_objects = {
        "primary_ips": [_address(3, assignee_id=99)],
        # The workers are the servers 4 to 6.
        "placement_groups": [
            _hetzner_object("demo-worker-1", labels=labels, servers=[4, 5, 6, 99])
        ],
    }
    (address,) = _refusals(roster_props(3, 3), roster_props(1, 3))
    (group,) = _refusals(roster_props(3, 3), roster_props(3, 0))

    assert "primary IP demo-cp-3-ipv4: still in use by bastion" in address
    assert "`hcloud server remove-from-placement-group bastion`" in group
    # Its deletion would take the address from a node that stays.
    cluster.hetzner_objects = {"primary_ips": [_address(3, assignee_id=4)]}
    (moved,) = _refusals(roster_props(3, 3), roster_props(1, 3))
    assert "primary IP demo-cp-3-ipv4: still in use by demo-worker-1" in moved
    # The group stays with the first worker.
    assert _refusals(roster_props(3, 3), roster_props(3, 1)) == []


def test_a_protected_load_balancer_is_not_disabled(cluster: RemovalCluster) -> None:
    cluster.hetzner_objects = {"load_balancers": [_hetzner_object("front", protected=True)]}
    before = {**roster_props(3, 3), "load_balancer": "demo-api"}
    (reason,) = _refusals(before, roster_props(3, 3))

    assert "`hcloud load-balancer disable-protection front delete`" in reason
    assert _refusals(before, before) == []


def test_an_unreachable_hetzner_api_fails_the_removal_but_not_the_preview(
    cluster: RemovalCluster,
) -> None:
    cluster.hetzner_is_down = True
    fewer = roster_props(3, 2)
    assert _refusals(roster_props(3, 3), fewer) == []
    recorded = {**fewer, "leaving": roster_props(3, 3)["nodes"][-1:]}
    assert DictLifeCycle(RosterLifeCycle()).diff("demo", recorded, roster_props(3, 3)).changes

    with pytest.raises(UntouchedError, match="Hetzner: timed out"):
        update_roster(roster_props(3, 3), fewer)
    assert cluster.actions == cluster.cordoned() == []


@pytest.mark.parametrize("after", [1, 3])
def test_two_control_planes_may_leave_in_one_run(after: int) -> None:
    assert _refusals(roster_props(after + 2, 3), roster_props(after, 3)) == []


def test_removing_more_than_two_control_planes_is_rejected_with_steps_to_take() -> None:
    (reason,) = _refusals(roster_props(7, 3), roster_props(1, 3))

    assert "6 of 7 control planes" in reason
    assert "in steps (7 -> 5 -> 3 -> 1)" in reason


def test_removing_all_control_planes_is_rejected() -> None:
    (reason,) = _refusals(roster_props(1, 1), roster_props(0, 1))

    assert "pulumi destroy" in reason


def test_a_state_without_nodes_passes_the_removal_checks() -> None:
    assert _refusals({}, roster_props(3, 3)) == []
    assert _refusals({"nodes": None}, roster_props(1, 1)) == []


def test_the_order_of_nodes_is_no_change(messages: list[str]) -> None:
    news = json.loads(json.dumps(roster_props(3, 3)))
    news["nodes"].reverse()
    news["control_planes"].reverse()

    assert DictLifeCycle(RosterLifeCycle()).diff("demo", roster_props(3, 3), news).changes is False
    assert messages == []


@pytest.mark.parametrize(
    "changed",
    [{"talosconfig": "renewed"}, {"talosconfig": Unknown()}, {"control_planes": Unknown()}],
)
def test_new_credentials_or_addresses_are_recorded(changed: dict[str, Any]) -> None:
    assert (
        DictLifeCycle(RosterLifeCycle())
        .diff("demo", roster_props(3, 3), {**roster_props(3, 3), **changed})
        .changes
        is True
    )


def test_the_preview_lists_nodes_in_the_order_of_their_removal(messages: list[str]) -> None:
    assert (
        DictLifeCycle(RosterLifeCycle())
        .diff("demo", roster_props(3, 2), roster_props(1, 1))
        .changes
        is True
    )

    assert [text.partition(" will be removed: ")[0] for text in messages] == [
        *("demo-worker-2", "demo-cp-3", "demo-cp-2"),
    ]
    assert "removed from etcd" in messages[-1]
    assert "removed from etcd" not in messages[0]


def test_destroying_makes_no_call(cluster: FakeCluster) -> None:
    DictLifeCycle(RosterLifeCycle()).delete("demo", roster_props(3, 3))

    assert cluster.actions == []


def test_a_joined_pool_cannot_reuse_a_pool_name_of_the_cluster() -> None:
    """
    Its nodes would be mistaken for the cluster's, which renaming or deleting the pool would then
    remove.
    """
    node = {"name": "demo-worker-1", "role": "worker", "pool": "worker", "index": 1}
    news = {"nodes": [node], "taken_pools": ["worker", "db"]}

    (failure,) = DictLifeCycle(RosterLifeCycle()).check({}, news).failures
    assert failure.reason.startswith("The cluster already has a pool worker")
    assert not DictLifeCycle(RosterLifeCycle()).check({}, {**news, "taken_pools": ["db"]}).failures


def test_a_pool_cannot_be_converted_between_fixed_size_and_autoscaled() -> None:
    node = {"name": "demo-batch-1", "role": "worker", "pool": "batch", "index": 1}
    fixed = {"nodes": [node]}
    scaled = {"nodes": [], "autoscaled_pools": ["batch"]}

    for olds, news, kind in ((fixed, scaled, "fixed-size"), (scaled, fixed, "autoscaled")):
        (failure,) = DictLifeCycle(RosterLifeCycle()).check(olds, news).failures
        assert failure.reason.startswith(f"Pool batch cannot be converted from {kind} to ")
    assert not DictLifeCycle(RosterLifeCycle()).check(scaled, scaled).failures


def test_a_preview_with_unknown_node_names_announces_no_removal(messages: list[str]) -> None:
    node = {"name": "demo-batch-1", "role": "worker", "pool": "batch", "index": 1}
    unknown = {**node, "name": Unknown()}

    assert (
        DictLifeCycle(RosterLifeCycle())
        .diff("demo", {"nodes": [node]}, {"nodes": [unknown]})
        .changes
    )
    assert messages == []


@pytest.mark.parametrize("reset", ["is refused", "hangs"])
def test_a_node_that_still_runs_after_its_reset_is_powered_off(
    cluster: FakeCluster, warnings: list[str], monkeypatch: pytest.MonkeyPatch, reset: str
) -> None:
    """
    Another resource may fail before its server is deleted, and the node would register again,
    uncordoned.
    """
    run = cluster.run

    def without_reset(*args: str, **options: Any) -> str:
        if args[0] == "reset" and reset == "is refused":
            raise TalosError("permission denied")
        return "" if args[0] == "reset" else run(*args, **options)

    monkeypatch.setattr(cluster, "run", without_reset)
    monkeypatch.setattr(removal, "RESET_TIMEOUT", 0.0)

    update_roster(roster_props(3, 3), roster_props(3, 2))

    assert cluster.actions[-2:] == ["power off demo-worker-3", "delete demo-worker-3"]
    assert len(warnings) == 1


def test_an_empty_list_of_members_does_not_prove_that_a_member_has_left(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    run = cluster.run

    def without_members(*args: str, **options: Any) -> str:
        return "" if args == ("etcd", "members") else run(*args, **options)

    monkeypatch.setattr(cluster, "run", without_members)

    with pytest.raises(OxideError, match="etcd lists no members"):
        update_roster(roster_props(3, 3), roster_props(2, 3))
    assert cluster.actions == []


@pytest.mark.parametrize("missing", ["demo-cp-1", "demo-cp-2"])
def test_nodes_leave_a_cluster_that_never_started_because_a_control_plane_got_no_server(
    cluster: FakeCluster, missing: str
) -> None:
    cluster.members.clear()
    cluster.api_down = True
    cluster.kill(missing)
    del cluster.addresses[missing]
    control_planes = 1 if missing == "demo-cp-1" else 3

    update_roster(roster_props(3, 3), roster_props(control_planes, 2))

    # A full project has room for the missing server only after this.
    assert "delete the server of demo-worker-3" in cluster.actions


def _primary_ip(cluster: RemovalCluster, index: int, uid: str = "own", **fields: Any) -> Any:
    labels = {**naming.labels("demo", pool="cp", index=index), naming.LABEL_UID: uid}
    defaults = {"name": f"demo-cp-{index}-ipv4", "assignee_id": None, "protection": {}}
    primary_ip = SimpleNamespace(**{**defaults, **fields}, labels=labels)
    primary_ip.delete = lambda: cluster.actions.append(f"delete {primary_ip.name}")
    return primary_ip


def test_create_deletes_only_the_clusters_unused_primary_ips(cluster: RemovalCluster) -> None:
    this_run().shared(Handovers, "demo").record_uid("own")
    cluster.addresses.clear()
    kept = [
        _primary_ip(cluster, 1),
        _primary_ip(cluster, 3, assignee_id=7),
        _primary_ip(cluster, 4, protection={"delete": True}),
        _primary_ip(cluster, 5, uid="of-a-namesake"),
        _primary_ip(cluster, 2, name="demo-cp-2-ipv4-4711"),
    ]
    cluster.hetzner_objects = {"primary_ips": [*kept, _primary_ip(cluster, 2)]}

    DictLifeCycle(RosterLifeCycle()).create(roster_props(1, 1))

    assert cluster.actions == ["delete demo-cp-2-ipv4"]


def test_removed_servers_are_deleted_early_after_a_new_node_got_no_server(
    cluster: RemovalCluster,
) -> None:
    this_run().is_update = True
    cluster.hetzner_objects = {"primary_ips": [_primary_ip(cluster, 2)]}
    wanted = roster_props(1, 4)
    outs = update_roster(roster_props(3, 3), wanted)
    assert "delete demo-cp-2-ipv4" not in cluster.actions

    assert DictLifeCycle(RosterLifeCycle()).diff("demo", outs, wanted).changes
    update_roster(outs, wanted)
    assert cluster.actions[-2:] == ["delete the server of demo-cp-3", "delete demo-cp-2-ipv4"]


def test_only_removed_servers_that_are_off_are_deleted_early(cluster: RemovalCluster) -> None:
    for name in ("demo-worker-1", "demo-worker-3"):
        cluster.kill(name)
    props = load(RosterProps, roster_props(3, 1))

    make_room(props, left={"demo-worker-2", "demo-worker-3"}, staying={"demo-new-1"})

    assert cluster.actions == ["delete the server of demo-worker-3"]


def test_a_member_that_has_rejoined_leaves_etcd_before_its_server_is_powered_off() -> None:
    calls = Mock()

    etcd_membership.power_off(calls.project, "demo-cp-3", calls.membership)

    assert [call[0] for call in calls.mock_calls] == [
        "membership.end",
        "project.power",
        "membership.end",
    ]


def test_superseded_workers_are_unknown_in_a_preview_only_if_nodes_change() -> None:
    olds, more = (load(RosterProps, roster_props(3, workers)) for workers in (1, 2))

    assert RosterLifeCycle().previewed(olds, olds).superseded == ()
    assert RosterLifeCycle().previewed(olds, more).superseded is None


@pytest.mark.parametrize(("flag", "names"), [("--diff", ["demo-worker-2"]), ("--strict", None)])
def test_a_preview_outputs_the_removals_unless_an_update_plan_would_record_them(
    monkeypatch: pytest.MonkeyPatch, flag: str, names: list[str] | None
) -> None:
    set_engine_command(monkeypatch, ["pulumi", "up", flag])
    olds, news = (load(RosterProps, roster_props(1, workers)) for workers in (2, 1))

    assert RosterLifeCycle().previewed(olds, news).to_remove == names


def test_ctrl_c_stops_the_power_offs_before_the_bootstrap(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.members.clear()
    cluster.api_down = True
    monkeypatch.setattr(progress, "is_interrupted", lambda: bool(cluster.actions))

    with pytest.raises(OxideError, match="interrupted"):
        update_roster(roster_props(3, 3), roster_props(3, 1))

    assert cluster.actions == ["power off demo-worker-3"]


def test_no_node_is_powered_off_if_a_control_plane_answers_only_the_second_check(
    cluster: FakeCluster,
) -> None:
    cluster.members.clear()
    cluster.api_down = True
    alive = dict(cluster.alive)
    cluster.kill("demo-cp-2")
    cluster.before_call["list"] = lambda: cluster.alive.update(alive)

    with pytest.raises(OxideError, match="Kubernetes API does not answer"):
        update_roster(roster_props(3, 3), roster_props(3, 2))

    assert cluster.actions == []


def test_no_node_is_removed_while_its_protection_cannot_be_checked(cluster, monkeypatch):
    monkeypatch.setattr(removal, "deletion_refusal", Mock(side_effect=OxideError("timed out")))

    with pytest.raises(UntouchedError, match="timed out"):
        update_roster(roster_props(3, 3), roster_props(3, 1))

    assert cluster.actions == cluster.cordoned() == []


def test_a_removed_nodes_server_is_kept_until_hetzner_confirms_that_it_is_off(cluster, monkeypatch):
    olds = update_roster(roster_props(3, 3), roster_props(3, 2))
    this_run().is_update = True
    monkeypatch.setattr(Project, "by_node", Mock(side_effect=OxideError("timed out")))

    DictLifeCycle(RosterLifeCycle()).diff("demo", olds, roster_props(3, 2))

    with pytest.raises(OxideError, match="its server was not deleted"):
        require_removed(this_run(), "demo-worker-3", needs_roster=True)
