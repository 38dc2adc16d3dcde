"""New nodes join, nodes on replaced servers rejoin, and a failed node stays in the state."""

import re
import threading
from typing import Any

import pytest
from pulumi.output import Unknown

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.talos import etcd
from oxide_components.common.process import progress
from oxide_components.errors import OxideError
from oxide_components.provider.nodes import node as node_resource
from tests.support.fakes.nodes.cluster import address_of
from tests.support.fakes.nodes.hetzner_server import FakeServer
from tests.support.fakes.nodes.running_cluster import (
    LABELS,
    SECRETS,
    NodeWithConfig,
    RunningCluster,
    config,
)
from tests.support.fakes.pulumi.dict_life_cycle import this_run
from tests.support.fakes.pulumi.engine_command import set_engine_command


@pytest.fixture
def server(cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch) -> FakeServer:
    """The server of demo-worker-1. No other node's server should be queried."""
    server = FakeServer(cluster.fake, "demo-worker-1")
    monkeypatch.setattr(hetzner_api, "client", lambda *_options: server)
    return server


def _replaced(cluster: RunningCluster, name: str) -> tuple[dict[str, Any], dict[str, Any]]:
    """The old and new inputs of a node whose replacement server is up but has not joined."""
    cluster.fake.no_etcd_data.add(name)
    return cluster.props(name, server_id="10"), cluster.props(name, server_id="11")


# The preview


def test_inputs_that_do_not_affect_the_node_cause_no_diff(cluster: RunningCluster) -> None:
    olds = cluster.props("demo-worker-1")
    news = {**olds, "drain_timeout": 5.0, "made_as": "cpx11"}

    assert not cluster.preview(NodeWithConfig(), olds, news)
    assert cluster.messages == []


def test_a_type_listed_as_unavailable_does_not_block_a_replacement(
    cluster: RunningCluster, server: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hetzner_api, "lookup_client", lambda _account: server)
    olds = cluster.props("demo-worker-1")
    server.offers.available = False

    assert cluster.preview(NodeWithConfig(), olds, {**olds, "server_id": Unknown()})


def test_a_server_is_not_deleted_for_a_replacement_if_the_command_is_unknown(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    olds = cluster.props("demo-worker-1")
    before_deletion = {**olds, "server_id": Unknown(), "kubeconfig": ""}
    monkeypatch.setattr(node_resource, "_refuse_erasure", lambda _: None)
    set_engine_command(monkeypatch, ["pulumi", "up", "--replace=**"])
    assert cluster.preview(NodeWithConfig(), olds, before_deletion)

    set_engine_command(monkeypatch, [])
    with pytest.raises(OxideError, match=r"demo-worker-1 keeps its server.*OXIDE_IGNORE_STOCK"):
        cluster.preview(NodeWithConfig(), olds, before_deletion)

    monkeypatch.setenv("OXIDE_IGNORE_STOCK", "true")
    assert cluster.preview(NodeWithConfig(), olds, before_deletion)


def test_the_preview_of_a_type_change_mentions_disk_price_and_reboot(
    cluster: RunningCluster, server: FakeServer
) -> None:
    olds = cluster.props("demo-worker-1")

    assert cluster.preview(NodeWithConfig(), olds, {**olds, "server_type": "cpx31"})
    (text,) = cluster.messages
    assert (
        text
        == "cpx21 -> cpx31, keeping its disk size, billed at the new type's current price (drained and rebooted)"
    )
    assert cluster.fake.calls == []


def test_a_missing_firewall_causes_a_diff_once_per_refresh(cluster: RunningCluster) -> None:
    olds = cluster.props("demo-worker-1")
    news = {**olds, "lacks": {"firewall_ids": [3]}}

    assert not cluster.preview(NodeWithConfig(), olds, {**olds, "lacks": {}})
    assert not cluster.preview(NodeWithConfig(), olds, {**olds, "lacks": Unknown()})
    assert cluster.preview(NodeWithConfig(), olds, news)
    assert cluster.messages == ["restores missing settings of its server: its firewall (no reboot)"]
    # The state shows no diff until a refresh reads the actual value.
    assert not cluster.preview(NodeWithConfig(), news, news)
    assert cluster.preview(NodeWithConfig(), NodeWithConfig().read("id", news).outs, news)


@pytest.mark.parametrize(
    ("drift", "is_queried"),
    [({"firewall_ids": [3]}, False), ({"subnet_id": "1-10.0.1.0/24"}, True)],
)
def test_a_node_is_queried_after_a_network_repair_but_not_a_firewall_repair(
    cluster: RunningCluster,
    server: FakeServer,
    monkeypatch: pytest.MonkeyPatch,
    drift: dict[str, Any],
    is_queried: bool,
) -> None:
    monkeypatch.setattr(
        "oxide_components.provider.nodes.node_update.restore_missing",
        lambda *_: "10.0.1.1",
    )
    olds = cluster.props("demo-worker-1")
    NodeWithConfig().update("demo-worker-1", olds, {**olds, "lacks": drift})

    assert bool(cluster.fake.calls) is is_queried


@pytest.mark.parametrize(
    ("node", "wanted", "fix"),
    [
        ("demo-worker-1", "cax21", "workerServerType: .* increase rollout.workersGeneration"),
        (
            "demo-cp-1",
            "cax21",
            "controlPlaneServerType: .* recreate all of them from an etcd snapshot",
        ),
    ],
)
def test_another_architecture_is_rejected_before_anything_happens(
    cluster: RunningCluster, node: str, wanted: str, fix: str
) -> None:
    olds = cluster.props(node)
    (failure,) = NodeWithConfig().check(olds, {**olds, "server_type": wanted}).failures

    assert re.search(fix, failure.reason)
    # If the state already has such a value, reverting it is allowed.
    assert not NodeWithConfig().check({**olds, "server_type": wanted}, olds).failures
    for harmless in ({"skip_nodes": [node]}, {"made_as": Unknown()}, {"made_as": "cax11"}):
        assert (
            not NodeWithConfig().check(olds, {**olds, "server_type": wanted, **harmless}).failures
        )


def test_a_new_server_is_announced_as_a_new_node(cluster: RunningCluster) -> None:
    olds = cluster.props("demo-worker-1")

    assert cluster.preview(NodeWithConfig(), olds, {**olds, "server_id": "12"})
    assert cluster.messages == ["a new server replaces the old one (created)"]


def test_an_unset_talos_version_never_upgrades_an_existing_node(cluster: RunningCluster) -> None:
    """
    After a bad canary or a failed upgrade, the settings were reverted. The state has the failed
    version.
    """
    olds = cluster.props("demo-worker-1", talos_version="v1.13.8")
    news = {**olds, "talos_version": "v1.13.9", "is_chosen": False}

    with pytest.raises(
        OxideError, match=r"talosVersion is not set, .*: demo-worker-1 runs v1\.13\.8"
    ):
        cluster.preview(NodeWithConfig(), olds, news)
    assert cluster.preview(NodeWithConfig(), olds, {**news, "is_chosen": True})
    # A refresh runs no program, so it has no desired values and no credentials from one.
    recorded = {key: value for key, value in news.items() if key != "kubeconfig"}
    assert cluster.preview(NodeWithConfig(), olds, recorded)
    # A new node's server was created with the version in the state.
    assert cluster.preview(NodeWithConfig(), olds, {**news, "server_id": "12"})


def test_the_upgrade_path_is_checked_from_the_running_version(cluster: RunningCluster) -> None:
    """
    The engine passes the last run's inputs to the check, and that upgrade may have been paused.
    """
    running = cluster.props("demo-worker-1", talos_version="v1.14.8")
    paused = {**running, "talos_version": "v1.15.0", "held": "rollout.pause"}
    rollback = {**running, "talos_version": "v1.13.9"}

    assert not NodeWithConfig().check(paused, rollback).failures
    assert cluster.preview(NodeWithConfig(), running, rollback)
    with pytest.raises(
        OxideError, match=r"demo-worker-1: Talos v1\.13\.9 cannot go directly to v1\.15\.0"
    ):
        cluster.preview(NodeWithConfig(), rollback, paused)


def test_a_preview_logs_nothing_for_an_unknown_version(cluster: RunningCluster) -> None:
    olds = cluster.props("demo-worker-1")

    cluster.preview(NodeWithConfig(), olds, {**olds, "talos_version": Unknown(), "held": Unknown()})
    assert cluster.messages == []


def test_an_unfinished_change_resumes(cluster: RunningCluster) -> None:
    news = cluster.props("demo-worker-1")

    assert cluster.preview(NodeWithConfig(), {**news, "pending": True}, news)
    assert "resumes" in cluster.messages[0]


# New and replaced servers


def test_creating_a_healthy_node_changes_nothing_in_the_cluster(
    cluster: RunningCluster, server: FakeServer
) -> None:
    created = NodeWithConfig().create(cluster.props("demo-worker-1"))

    assert created.id == "demo-worker-1"
    assert (created.outs or {})["pending"] is False
    assert cluster.fake.actions == []


def test_creating_a_healthy_worker_reads_only_its_boot_id_config_and_stage(
    cluster: RunningCluster, server: FakeServer
) -> None:
    NodeWithConfig().create(cluster.props("demo-worker-1"))

    # Every call counts, because a hundred nodes are created one after another.
    assert cluster.fake.calls == [
        "read /proc/sys/kernel/random/boot_id demo-worker-1",
        "get machineconfig v1alpha1 -o yaml demo-worker-1",
        "get machinestatus -o yaml demo-worker-1",
    ]
    assert server.lookup_count == 0


def test_a_talos_version_reported_for_an_earlier_boot_is_ignored(
    cluster: RunningCluster, server: FakeServer
) -> None:
    cluster.fake.versions["demo-worker-1"] = "v1.13.8"
    info = cluster.fake.nodes["demo-worker-1"]["status"]["nodeInfo"]
    info |= {"bootID": "boot-0", "osImage": "Talos (v1.13.9)"}

    NodeWithConfig().create(cluster.props("demo-worker-1"))

    assert "upgrade demo-worker-1 v1.13.9" in cluster.fake.actions


def test_a_node_that_boots_slowly_is_waited_for(
    cluster: RunningCluster, server: FakeServer
) -> None:
    address = cluster.fake.addresses["demo-worker-1"]
    del cluster.fake.alive[address]
    cluster.fake.clock.after(250, lambda: cluster.fake.alive.update({address: "demo-worker-1"}))

    NodeWithConfig().create(cluster.props("demo-worker-1"))

    assert cluster.fake.clock.now >= 250


def test_a_new_node_on_an_image_with_another_talos_gets_the_wanted_one(
    cluster: RunningCluster, server: FakeServer
) -> None:
    cluster.fake.versions["demo-cp-2"] = "v1.13.8"

    created = NodeWithConfig().create(cluster.props("demo-cp-2"))

    assert (created.outs or {})["pending"] is False
    assert cluster.fake.versions["demo-cp-2"] == "v1.13.9"


def test_a_restored_control_plane_is_waited_for_until_it_reports_its_boot_id(
    cluster: RunningCluster, server: FakeServer
) -> None:
    """The snapshot brings the Node object of an earlier server, which looks Ready."""
    name = "demo-cp-1"
    report = cluster.fake.nodes[name]["status"]["nodeInfo"]
    report["bootID"] = "boot-0"
    cluster.fake.clock.after(60, lambda: report.update(bootID="boot-1"))
    NodeWithConfig().create(cluster.props(name))

    assert cluster.fake.clock.now >= 60


def test_a_new_node_that_never_boots_times_out_and_is_recorded_as_pending(
    cluster: RunningCluster, server: FakeServer
) -> None:
    props = cluster.props("demo-worker-1")
    cluster.fake.kill("demo-worker-1")

    with pytest.raises(OxideError, match="demo-worker-1"):
        NodeWithConfig().create(props)

    ((id_, outs, reason),) = cluster.recorded
    assert (id_, outs["pending"]) == ("demo-worker-1", True)
    assert "`oxide replace demo-worker-1`" in reason
    assert cluster.fake.clock.now < 600
    assert not [secret for secret in SECRETS if secret in reason]


def test_the_ready_state_of_the_old_server_is_not_taken_for_the_new_one(
    cluster: RunningCluster, server: FakeServer
) -> None:
    olds, news = _replaced(cluster, "demo-worker-1")
    # The Node object still shows the boot of the old server, and that it was Ready.
    cluster.fake.boots["demo-worker-1"] = 2
    status = cluster.fake.nodes["demo-worker-1"]["status"]
    cluster.fake.clock.after(35, lambda: status["nodeInfo"].update(bootID="boot-2"))

    NodeWithConfig().update("demo-worker-1", olds, news)

    assert cluster.fake.clock.now >= 35


def test_a_replaced_control_plane_joins_after_its_stale_member_is_gone(
    cluster: RunningCluster, server: FakeServer
) -> None:
    olds, news = _replaced(cluster, "demo-cp-2")
    outs = NodeWithConfig().update("demo-cp-2", olds, news).outs or {}

    assert cluster.fake.actions[0] == "remove demo-cp-2"
    assert "demo-cp-2" not in cluster.fake.members
    assert outs["pending"] is False
    assert cluster.messages == ["demo-cp-2: removing the etcd member of its previous server"]


@pytest.mark.parametrize("olds", [{}, {"server_id": "10"}, {"server_id": "11", "pending": True}])
def test_a_running_member_is_never_removed(
    cluster: RunningCluster, server: FakeServer, olds: dict[str, Any]
) -> None:
    NodeWithConfig().update("demo-cp-2", olds, cluster.props("demo-cp-2", server_id="11"))

    assert "demo-cp-2" in cluster.fake.members
    assert [action for action in cluster.fake.actions if action.startswith("remove")] == []


def test_an_etcd_member_that_joins_during_the_check_is_not_removed(
    cluster: RunningCluster, server: FakeServer
) -> None:
    olds, news = _replaced(cluster, "demo-cp-2")
    # The new server finishes joining just after the members were read.
    cluster.fake.before_call["list"] = lambda: cluster.fake.no_etcd_data.discard("demo-cp-2")
    NodeWithConfig().update("demo-cp-2", olds, news)

    assert "demo-cp-2" in cluster.fake.members


def test_a_stale_etcd_member_is_not_removed_while_a_peer_is_unhealthy(
    cluster: RunningCluster, server: FakeServer
) -> None:
    olds, news = _replaced(cluster, "demo-cp-2")
    cluster.fake.unhealthy_members.add("demo-cp-3")

    with pytest.raises(
        OxideError, match=r"member of its previous server must be removed first.*cp-3"
    ):
        NodeWithConfig().update("demo-cp-2", olds, news)

    assert "demo-cp-2" in cluster.fake.members


def test_a_stale_member_that_could_not_be_removed_is_removed_by_the_next_run(
    cluster: RunningCluster, server: FakeServer
) -> None:
    olds, news = _replaced(cluster, "demo-cp-2")
    cluster.fake.unhealthy_members.add("demo-cp-3")
    with pytest.raises(OxideError):
        NodeWithConfig().update("demo-cp-2", olds, news)
    ((_, outs, _),) = cluster.recorded
    cluster.fake.unhealthy_members.clear()
    assert cluster.preview(NodeWithConfig(), outs, news)

    NodeWithConfig().update("demo-cp-2", outs, news)

    assert "demo-cp-2" not in cluster.fake.members


def test_creating_the_first_control_plane_does_not_wait_for_the_others(
    cluster: RunningCluster, server: FakeServer
) -> None:
    cluster.fake.kill("demo-cp-2")
    cluster.fake.kill("demo-cp-3")

    created = NodeWithConfig().create(cluster.props("demo-cp-1"))

    assert (created.outs or {})["pending"] is False


def test_a_skipped_control_plane_does_not_keep_another_from_joining(
    cluster: RunningCluster, server: FakeServer
) -> None:
    olds, news = _replaced(cluster, "demo-cp-2")
    cluster.fake.kill("demo-cp-3")

    NodeWithConfig().update("demo-cp-2", olds, {**news, "skip_nodes": ["demo-cp-3"]})

    assert "demo-cp-2" not in cluster.fake.members


def test_an_unstarted_etcd_member_is_removed_after_a_grace_period(
    cluster: RunningCluster, server: FakeServer
) -> None:
    olds, news = _replaced(cluster, "demo-cp-2")
    del cluster.fake.members["demo-cp-2"]
    cluster.fake.members[""] = address_of(2)

    NodeWithConfig().update("demo-cp-2", olds, news)

    assert "" not in cluster.fake.members
    # A member that was about to start has had enough time.
    assert cluster.fake.clock.now >= 120


def test_the_grace_period_of_an_unstarted_member_begins_when_it_appears(
    cluster: RunningCluster, server: FakeServer
) -> None:
    """A server may take minutes to boot before it joins."""
    olds, news = _replaced(cluster, "demo-cp-2")
    fake = cluster.fake
    # The old server's member stays as long as the quorum needs it.
    fake.unhealthy_members.add("demo-cp-3")

    def joins() -> None:
        del fake.members["demo-cp-2"]
        fake.members[""] = address_of(2)
        fake.unhealthy_members.clear()

    def starts() -> None:
        fake.members["demo-cp-2"] = fake.members.pop("", address_of(2))
        fake.no_etcd_data.clear()

    fake.clock.after(170, joins)
    fake.clock.after(230, starts)
    NodeWithConfig().update("demo-cp-2", olds, news)

    assert [action for action in fake.actions if action.startswith("remove")] == []


def test_replacing_a_worker_makes_no_etcd_call(cluster: RunningCluster, server: FakeServer) -> None:
    olds, news = _replaced(cluster, "demo-worker-1")
    NodeWithConfig().update("demo-worker-1", olds, news)

    assert not [call for call in cluster.fake.calls if call.startswith("etcd")]


# Skipped nodes


def test_a_skipped_node_is_left_alone_and_picked_up_later(
    cluster: RunningCluster, server: FakeServer
) -> None:
    provider = NodeWithConfig()
    olds, news = _replaced(cluster, "demo-cp-2")
    skipped = {**news, "skip_nodes": ["demo-cp-2"]}
    assert not cluster.preview(provider, olds, skipped)
    outs = provider.create(skipped).outs or {}

    assert cluster.messages == ["skipped (rollout.skipNodes); a new server replaces the old one"]
    assert cluster.fake.calls == []
    assert outs["pending"] is True
    assert cluster.preview(provider, outs, news)
    provider.update("demo-cp-2", outs, news)
    assert "demo-cp-2" not in cluster.fake.members


def test_with_a_dead_cluster_destroying_and_refreshing_work(cluster: RunningCluster) -> None:
    cluster.fake.alive.clear()
    cluster.fake.api_down = True
    props = cluster.props("demo-cp-1")

    NodeWithConfig().delete("demo-cp-1", props)
    assert NodeWithConfig().read("demo-cp-1", props).outs == props
    assert cluster.fake.calls == []


def test_the_preview_announces_that_a_node_that_is_down_may_be_restarted(
    cluster: RunningCluster,
) -> None:
    name = "demo-worker-1"
    cluster.fake.kill(name)

    cluster.preview(
        NodeWithConfig(), cluster.props(name), cluster.props(name, **config(name, **LABELS))
    )

    assert cluster.messages[-1].startswith(f"{name} is down")
    assert "may be restarted without a drain" in cluster.messages[-1]


@pytest.mark.parametrize("is_update", [False, True])
def test_a_refresh_does_not_announce_the_revert_of_a_manual_change(cluster, is_update):
    this_run().is_update = is_update
    recorded = cluster.props("demo-worker-1", server_type="cx33")
    refreshed = {**recorded, "server_type": "cx43"}

    assert cluster.preview(NodeWithConfig(), refreshed, {**recorded, "kubeconfig": ""})
    assert cluster.messages == []


def test_a_refresh_does_not_announce_the_repair_of_the_last_update(cluster: RunningCluster) -> None:
    repaired = {**cluster.props("demo-worker-1"), "lacks": {"firewall_ids": [3]}}
    refreshed = NodeWithConfig().read("id", repaired).outs

    assert not cluster.preview(NodeWithConfig(), refreshed, {**repaired, "kubeconfig": ""})
    assert cluster.messages == []


def test_an_etcd_member_that_joins_between_the_two_disk_checks_is_not_removed(
    cluster: RunningCluster, server: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    olds, news = _replaced(cluster, "demo-cp-2")
    has_data = etcd.has_data

    def join_after_the_check(*args: Any) -> bool:
        answer = has_data(*args)
        cluster.fake.no_etcd_data.clear()
        return answer

    monkeypatch.setattr(etcd, "has_data", join_after_the_check)

    NodeWithConfig().update("demo-cp-2", olds, news)

    assert "demo-cp-2" in cluster.fake.members


def test_no_stale_etcd_member_is_removed_after_ctrl_c(
    cluster: RunningCluster, server: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    olds, news = _replaced(cluster, "demo-cp-2")
    monkeypatch.setattr(progress, "_interrupted", threading.Event())
    cluster.fake.before_call["list"] = progress.interrupt

    with pytest.raises(OxideError, match="interrupted"):
        NodeWithConfig().update("demo-cp-2", olds, news)

    assert "demo-cp-2" in cluster.fake.members
