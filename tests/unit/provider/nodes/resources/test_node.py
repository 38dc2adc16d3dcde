"""New nodes join, nodes on replaced servers rejoin, and a failed node stays in the state."""

import re
from typing import Any

import pytest
from pulumi.output import Unknown

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.errors import OxideError
from tests.support.engine_command import set_engine_command
from tests.support.fake_cluster import address_of
from tests.support.fake_hetzner import FakeServer
from tests.support.running_cluster import LABELS, SECRETS, Living, Owner, config


@pytest.fixture
def server(living: Living, monkeypatch: pytest.MonkeyPatch) -> FakeServer:
    """The server of demo-worker-1. No other node's server should be queried."""
    server = FakeServer(living.cluster, "demo-worker-1")
    monkeypatch.setattr(hetzner_api, "client", lambda *_options: server)
    return server


def _replaced(living: Living, name: str) -> tuple[dict[str, Any], dict[str, Any]]:
    """The old and new inputs of a node whose replacement server is up but has not joined."""
    living.cluster.no_etcd_data.add(name)
    return living.props(name, server_id="10"), living.props(name, server_id="11")


# The preview


def test_inputs_that_do_not_affect_the_node_cause_no_diff(living: Living) -> None:
    olds = living.props("demo-worker-1")
    news = {**olds, "drain_timeout": 5.0, "made_as": "cpx11"}

    assert not living.preview(Owner(), olds, news)
    assert living.said == []


def test_a_type_listed_as_unavailable_does_not_block_a_replacement(
    living: Living, server: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hetzner_api, "lookup_client", lambda _account: server)
    olds = living.props("demo-worker-1")
    server.offers.available = False

    assert living.preview(Owner(), olds, {**olds, "server_id": Unknown()})


def test_a_server_is_not_deleted_for_a_replacement_if_the_command_is_unknown(
    living: Living, monkeypatch: pytest.MonkeyPatch
) -> None:
    olds = living.props("demo-worker-1")
    before_deletion = {**olds, "server_id": Unknown(), "kubeconfig": ""}
    set_engine_command(monkeypatch, ["pulumi", "up", "--replace=**"])
    assert living.preview(Owner(), olds, before_deletion)

    set_engine_command(monkeypatch, [])
    with pytest.raises(OxideError, match=r"demo-worker-1 keeps its server.*OXIDE_IGNORE_STOCK"):
        living.preview(Owner(), olds, before_deletion)

    monkeypatch.setenv("OXIDE_IGNORE_STOCK", "true")
    assert living.preview(Owner(), olds, before_deletion)


def test_the_preview_of_a_type_change_mentions_disk_price_and_reboot(
    living: Living, server: FakeServer
) -> None:
    olds = living.props("demo-worker-1")

    assert living.preview(Owner(), olds, {**olds, "server_type": "cpx31"})
    (text,) = living.said
    assert (
        text
        == "cpx21 -> cpx31, keeping its disk size, billed at the new type's current price (drained and rebooted)"
    )
    assert living.cluster.calls == []


def test_a_missing_firewall_causes_a_diff_once_per_refresh(living: Living) -> None:
    olds = living.props("demo-worker-1")
    news = {**olds, "lacks": {"firewall_ids": [3]}}

    assert not living.preview(Owner(), olds, {**olds, "lacks": {}})
    assert not living.preview(Owner(), olds, {**olds, "lacks": Unknown()})
    assert living.preview(Owner(), olds, news)
    assert living.said == ["restores missing settings of its server: its firewall (no reboot)"]
    # The state shows no diff until a refresh reads the actual value.
    assert not living.preview(Owner(), news, news)
    assert living.preview(Owner(), Owner().read("id", news).outs, news)


@pytest.mark.parametrize(
    ("drift", "is_queried"),
    [({"firewall_ids": [3]}, False), ({"subnet_id": "1-10.0.1.0/24"}, True)],
)
def test_a_node_is_queried_after_a_network_repair_but_not_a_firewall_repair(
    living: Living,
    server: FakeServer,
    monkeypatch: pytest.MonkeyPatch,
    drift: dict[str, Any],
    is_queried: bool,
) -> None:
    monkeypatch.setattr(
        "oxide_components.provider.nodes.resources.node_update.restore_missing",
        lambda *_: "10.0.1.1",
    )
    olds = living.props("demo-worker-1")
    Owner().update("demo-worker-1", olds, {**olds, "lacks": drift})

    assert bool(living.cluster.calls) is is_queried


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
    living: Living, node: str, wanted: str, fix: str
) -> None:
    olds = living.props(node)
    (failure,) = Owner().check(olds, {**olds, "server_type": wanted}).failures

    assert re.search(fix, failure.reason)
    # If the state already has such a value, reverting it is allowed.
    assert not Owner().check({**olds, "server_type": wanted}, olds).failures
    for harmless in ({"skip_nodes": [node]}, {"made_as": Unknown()}, {"made_as": "cax11"}):
        assert not Owner().check(olds, {**olds, "server_type": wanted, **harmless}).failures


def test_a_new_server_is_announced_as_a_new_node(living: Living) -> None:
    olds = living.props("demo-worker-1")

    assert living.preview(Owner(), olds, {**olds, "server_id": "12"})
    assert living.said == ["a new server replaces the old one (created)"]


def test_an_unset_talos_version_never_upgrades_an_existing_node(living: Living) -> None:
    """
    After a bad canary or a failed upgrade, the settings were reverted. The state has the failed
    version.
    """
    olds = living.props("demo-worker-1", talos_version="v1.13.8")
    news = {**olds, "talos_version": "v1.13.9", "is_chosen": False}

    with pytest.raises(
        OxideError, match=r"talosVersion is not set, .*: demo-worker-1 runs v1\.13\.8"
    ):
        living.preview(Owner(), olds, news)
    assert living.preview(Owner(), olds, {**news, "is_chosen": True})
    # A refresh runs no program, so it has no desired values and no credentials from one.
    recorded = {key: value for key, value in news.items() if key != "kubeconfig"}
    assert living.preview(Owner(), olds, recorded)
    # A new node's server was created with the version in the state.
    assert living.preview(Owner(), olds, {**news, "server_id": "12"})


def test_the_upgrade_path_is_checked_from_the_running_version(living: Living) -> None:
    """
    The engine passes the last run's inputs to the check, and that upgrade may have been paused.
    """
    running = living.props("demo-worker-1", talos_version="v1.14.8")
    paused = {**running, "talos_version": "v1.15.0", "held": "rollout.pause"}
    rollback = {**running, "talos_version": "v1.13.9"}

    assert not Owner().check(paused, rollback).failures
    assert living.preview(Owner(), running, rollback)
    with pytest.raises(
        OxideError, match=r"demo-worker-1: Talos v1\.13\.9 cannot go directly to v1\.15\.0"
    ):
        living.preview(Owner(), rollback, paused)


def test_a_preview_logs_nothing_for_an_unknown_version(living: Living) -> None:
    olds = living.props("demo-worker-1")

    living.preview(Owner(), olds, {**olds, "talos_version": Unknown(), "held": Unknown()})
    assert living.said == []


def test_an_unfinished_change_resumes(living: Living) -> None:
    news = living.props("demo-worker-1")

    assert living.preview(Owner(), {**news, "pending": True}, news)
    assert "resumes" in living.said[0]


# New and replaced servers


def test_creating_a_healthy_node_changes_nothing_in_the_cluster(
    living: Living, server: FakeServer
) -> None:
    created = Owner().create(living.props("demo-worker-1"))

    assert created.id == "demo-worker-1"
    assert (created.outs or {})["pending"] is False
    assert living.cluster.done == []


def test_creating_a_healthy_worker_reads_only_its_boot_id_config_and_stage(
    living: Living, server: FakeServer
) -> None:
    Owner().create(living.props("demo-worker-1"))

    # Every call counts, because a hundred nodes are created one after another.
    assert living.cluster.calls == [
        "read /proc/sys/kernel/random/boot_id demo-worker-1",
        "get machineconfig v1alpha1 -o yaml demo-worker-1",
        "get machinestatus -o yaml demo-worker-1",
    ]
    assert server.lookup_count == 0


def test_a_talos_version_reported_for_an_earlier_boot_is_ignored(
    living: Living, server: FakeServer
) -> None:
    living.cluster.versions["demo-worker-1"] = "v1.13.8"
    info = living.cluster.nodes["demo-worker-1"]["status"]["nodeInfo"]
    info |= {"bootID": "boot-0", "osImage": "Talos (v1.13.9)"}

    Owner().create(living.props("demo-worker-1"))

    assert "upgrade demo-worker-1 v1.13.9" in living.cluster.done


def test_a_node_that_boots_slowly_is_waited_for(living: Living, server: FakeServer) -> None:
    address = living.cluster.addresses["demo-worker-1"]
    del living.cluster.alive[address]
    living.cluster.clock.after(250, lambda: living.cluster.alive.update({address: "demo-worker-1"}))

    Owner().create(living.props("demo-worker-1"))

    assert living.cluster.clock.now >= 250


def test_a_new_node_on_an_image_with_another_talos_gets_the_wanted_one(
    living: Living, server: FakeServer
) -> None:
    living.cluster.versions["demo-cp-2"] = "v1.13.8"

    created = Owner().create(living.props("demo-cp-2"))

    assert (created.outs or {})["pending"] is False
    assert living.cluster.versions["demo-cp-2"] == "v1.13.9"


def test_a_restored_control_plane_is_waited_for_until_it_reports_its_boot_id(
    living: Living, server: FakeServer
) -> None:
    """The snapshot brings the Node object of an earlier server, which looks Ready."""
    name = "demo-cp-1"
    report = living.cluster.nodes[name]["status"]["nodeInfo"]
    report["bootID"] = "boot-0"
    living.cluster.clock.after(60, lambda: report.update(bootID="boot-1"))
    Owner().create(living.props(name))

    assert living.cluster.clock.now >= 60


def test_a_new_node_that_never_boots_times_out_and_is_recorded_as_pending(
    living: Living, server: FakeServer
) -> None:
    props = living.props("demo-worker-1")
    living.cluster.kill("demo-worker-1")

    with pytest.raises(OxideError, match="demo-worker-1"):
        Owner().create(props)

    ((id_, outs, reason),) = living.recorded
    assert (id_, outs["pending"]) == ("demo-worker-1", True)
    assert "`oxide replace demo-worker-1`" in reason
    assert living.cluster.clock.now < 600
    assert not [secret for secret in SECRETS if secret in reason]


def test_the_ready_state_of_the_old_server_is_not_taken_for_the_new_one(
    living: Living, server: FakeServer
) -> None:
    olds, news = _replaced(living, "demo-worker-1")
    # The Node object still shows the boot of the old server, and that it was Ready.
    living.cluster.boots["demo-worker-1"] = 2
    status = living.cluster.nodes["demo-worker-1"]["status"]
    living.cluster.clock.after(35, lambda: status["nodeInfo"].update(bootID="boot-2"))

    Owner().update("demo-worker-1", olds, news)

    assert living.cluster.clock.now >= 35


def test_a_replaced_control_plane_joins_after_its_stale_member_is_gone(
    living: Living, server: FakeServer
) -> None:
    olds, news = _replaced(living, "demo-cp-2")
    outs = Owner().update("demo-cp-2", olds, news).outs or {}

    assert living.cluster.done[0] == "remove demo-cp-2"
    assert "demo-cp-2" not in living.cluster.members
    assert outs["pending"] is False
    assert living.said == ["demo-cp-2: removing the etcd member of its previous server"]


@pytest.mark.parametrize("olds", [{}, {"server_id": "10"}, {"server_id": "11", "pending": True}])
def test_a_running_member_is_never_removed(
    living: Living, server: FakeServer, olds: dict[str, Any]
) -> None:
    Owner().update("demo-cp-2", olds, living.props("demo-cp-2", server_id="11"))

    assert "demo-cp-2" in living.cluster.members
    assert [action for action in living.cluster.done if action.startswith("remove")] == []


def test_an_etcd_member_that_joins_during_the_check_is_not_removed(
    living: Living, server: FakeServer
) -> None:
    olds, news = _replaced(living, "demo-cp-2")
    # The new server finishes joining just after the members were read.
    living.cluster.before_call["list"] = lambda: living.cluster.no_etcd_data.discard("demo-cp-2")
    Owner().update("demo-cp-2", olds, news)

    assert "demo-cp-2" in living.cluster.members


def test_a_stale_etcd_member_is_not_removed_while_a_peer_is_unhealthy(
    living: Living, server: FakeServer
) -> None:
    olds, news = _replaced(living, "demo-cp-2")
    living.cluster.unhealthy_members.add("demo-cp-3")

    with pytest.raises(
        OxideError, match=r"member of its previous server must be removed first.*cp-3"
    ):
        Owner().update("demo-cp-2", olds, news)

    assert "demo-cp-2" in living.cluster.members


def test_a_stale_member_that_could_not_be_removed_is_removed_by_the_next_run(
    living: Living, server: FakeServer
) -> None:
    olds, news = _replaced(living, "demo-cp-2")
    living.cluster.unhealthy_members.add("demo-cp-3")
    with pytest.raises(OxideError):
        Owner().update("demo-cp-2", olds, news)
    ((_, outs, _),) = living.recorded
    living.cluster.unhealthy_members.clear()
    assert living.preview(Owner(), outs, news)

    Owner().update("demo-cp-2", outs, news)

    assert "demo-cp-2" not in living.cluster.members


def test_creating_the_first_control_plane_does_not_wait_for_the_others(
    living: Living, server: FakeServer
) -> None:
    living.cluster.kill("demo-cp-2")
    living.cluster.kill("demo-cp-3")

    created = Owner().create(living.props("demo-cp-1"))

    assert (created.outs or {})["pending"] is False


def test_a_skipped_control_plane_does_not_keep_another_from_joining(
    living: Living, server: FakeServer
) -> None:
    olds, news = _replaced(living, "demo-cp-2")
    living.cluster.kill("demo-cp-3")

    Owner().update("demo-cp-2", olds, {**news, "skip_nodes": ["demo-cp-3"]})

    assert "demo-cp-2" not in living.cluster.members


def test_an_unstarted_etcd_member_is_removed_after_a_grace_period(
    living: Living, server: FakeServer
) -> None:
    olds, news = _replaced(living, "demo-cp-2")
    del living.cluster.members["demo-cp-2"]
    living.cluster.members[""] = address_of(2)

    Owner().update("demo-cp-2", olds, news)

    assert "" not in living.cluster.members
    # A member that was about to start has had enough time.
    assert living.cluster.clock.now >= 120


def test_the_grace_period_of_an_unstarted_member_begins_when_it_appears(
    living: Living, server: FakeServer
) -> None:
    """A server may take minutes to boot before it joins."""
    olds, news = _replaced(living, "demo-cp-2")
    fake = living.cluster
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
    Owner().update("demo-cp-2", olds, news)

    assert [action for action in fake.done if action.startswith("remove")] == []


def test_replacing_a_worker_makes_no_etcd_call(living: Living, server: FakeServer) -> None:
    olds, news = _replaced(living, "demo-worker-1")
    Owner().update("demo-worker-1", olds, news)

    assert not [call for call in living.cluster.calls if call.startswith("etcd")]


# Skipped nodes


def test_a_skipped_node_is_left_alone_and_picked_up_later(
    living: Living, server: FakeServer
) -> None:
    provider = Owner()
    olds, news = _replaced(living, "demo-cp-2")
    skipped = {**news, "skip_nodes": ["demo-cp-2"]}
    assert not living.preview(provider, olds, skipped)
    outs = provider.create(skipped).outs or {}

    assert living.said == ["skipped (rollout.skipNodes); a new server replaces the old one"]
    assert living.cluster.calls == []
    assert outs["pending"] is True
    assert living.preview(provider, outs, news)
    provider.update("demo-cp-2", outs, news)
    assert "demo-cp-2" not in living.cluster.members


def test_with_a_dead_cluster_destroying_and_refreshing_work(living: Living) -> None:
    living.cluster.alive.clear()
    living.cluster.api_down = True
    props = living.props("demo-cp-1")

    Owner().delete("demo-cp-1", props)
    assert Owner().read("demo-cp-1", props).outs == props
    assert living.cluster.calls == []


def test_the_preview_announces_that_a_node_that_is_down_may_be_restarted(living: Living) -> None:
    name = "demo-worker-1"
    living.cluster.kill(name)

    living.preview(Owner(), living.props(name), living.props(name, **config(name, **LABELS)))

    assert living.said[-1].startswith(f"{name} is down")
    assert "may be restarted without a drain" in living.said[-1]


def test_a_refresh_does_not_announce_the_repair_of_the_last_update(living: Living) -> None:
    repaired = {**living.props("demo-worker-1"), "lacks": {"firewall_ids": [3]}}
    refreshed = Owner().read("id", repaired).outs

    assert not living.preview(Owner(), refreshed, {**repaired, "kubeconfig": ""})
    assert living.said == []
