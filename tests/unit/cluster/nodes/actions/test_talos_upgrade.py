"""A Talos upgrade of a running node: the order of its steps, and the state after a failure."""

from typing import Any

import pytest

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.cluster.nodes import loop
from oxide_components.cluster.nodes.actions import talos_upgrade
from oxide_components.cluster.nodes.polling import is_api_down
from oxide_components.common.facts.versions import Minor
from oxide_components.errors import OxideError
from tests.support.fakes.nodes.hetzner_server import FakeServer
from tests.support.fakes.nodes.running_cluster import LABELS, NodeWithConfig, RunningCluster, config
from tests.support.fakes.pulumi.dict_life_cycle import new_run

NEW = {"talos_version": "v1.13.8"}


@pytest.fixture(autouse=True)
def server(cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch) -> FakeServer:
    """The server of demo-worker-1, which also stands in for all others."""
    server = FakeServer(cluster.fake, "demo-worker-1")
    monkeypatch.setattr(hetzner_api, "client", lambda *_: server)
    return server


def _upgrade(
    cluster: RunningCluster, name: str, olds: dict[str, Any] | None = None, **news: Any
) -> Any:
    """Upgrade a node and return the resulting state."""
    update = NodeWithConfig().update(name, olds or cluster.props(name), cluster.props(name, **news))
    return update.outs or {}


def _actions(cluster: RunningCluster) -> list[str]:
    return cluster.fake.actions


def _failed_upgrade(
    cluster: RunningCluster, name: str, olds: dict[str, Any] | None = None, **news: Any
) -> Any:
    """Return the state and the error after a failed upgrade."""
    with pytest.raises(OxideError):
        _upgrade(cluster, name, olds, **news)
    _, outs, reason = cluster.recorded[-1]
    return outs, reason


@pytest.mark.parametrize("name", ["demo-cp-2", "demo-worker-1"])
def test_a_node_is_out_of_service_while_it_is_upgraded(cluster: RunningCluster, name: str) -> None:
    outs = _upgrade(cluster, name, **NEW)

    assert _actions(cluster) == [
        f"cordon {name}",
        f"upgrade {name} v1.13.8",
        f"reboot {name}",
        f"uncordon {name}",
    ]
    assert (outs["talos_version"], outs["pending"]) == ("v1.13.8", False)


def test_a_pod_without_a_controller_is_named_and_not_evicted_for_a_restart(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An eviction would delete it permanently."""
    items = cluster.fake.items
    evicted: list[str] = []
    pod = {"metadata": {"name": "debug", "namespace": "shop"}}

    def with_pod(path: str) -> list[dict[str, Any]]:
        return [pod] if path.endswith("nodeName%3Ddemo-worker-1") and not evicted else items(path)

    monkeypatch.setattr(cluster.fake, "items", with_pod)
    monkeypatch.setattr(cluster.fake, "evict", lambda _namespace, name: evicted.append(name))

    _upgrade(cluster, "demo-worker-1", **NEW)

    assert evicted == []
    assert any("shop/debug will be lost in the restart" in text for text in cluster.messages)


def test_the_new_talos_boots_with_the_new_config(cluster: RunningCluster) -> None:
    name = "demo-cp-2"
    changed = config(name, **LABELS)
    _upgrade(cluster, name, **NEW, **changed)

    assert _actions(cluster) == [
        *(f"cordon {name}", f"upgrade {name} v1.13.8", f"apply {name} staged"),
        *(f"reboot {name}", f"uncordon {name}"),
    ]
    assert cluster.fake.configs[name] == changed["machine_configuration"]


def test_a_config_that_only_the_new_talos_accepts_is_applied_after_the_reboot(
    cluster: RunningCluster,
) -> None:
    name = "demo-worker-1"
    fake = cluster.fake
    changed = config(name, **LABELS)

    def reject() -> None:
        if fake.versions[name] != "v1.13.8":
            raise TalosError("talosctl apply-config on node: not registered")

    fake.before_call["apply-config"] = reject
    _upgrade(cluster, name, **NEW, **changed)

    assert _actions(cluster)[2:] == [
        f"reboot {name}",
        f"apply {name} no-reboot",
        f"uncordon {name}",
    ]
    assert fake.configs[name] == changed["machine_configuration"]


def _killed_after_installation(cluster: RunningCluster, name: str) -> None:
    """Simulate a run that is killed between the installation and the reboot."""

    class Killed(BaseException):
        pass

    def kill() -> None:
        raise Killed

    cluster.fake.before_call["reboot"] = kill
    with pytest.raises(Killed):
        _upgrade(cluster, name, **NEW)
    cluster.fake.before_call.clear()


@pytest.mark.parametrize("hold_reason", ["", "rollout.pause"])
def test_an_upgrade_that_is_reverted_after_its_installation_never_starts(
    cluster: RunningCluster, hold_reason: str
) -> None:
    """Ctrl-C stopped the run, but Talos finished the installation."""
    name = "demo-worker-1"

    def interrupted() -> None:
        cluster.fake.before_call.clear()
        cluster.fake.installed[name] = "v1.13.8"
        raise OxideError("talosctl upgrade on 10.0.1.1: interrupted")

    cluster.fake.before_call["upgrade"] = interrupted
    outs, _ = _failed_upgrade(cluster, name, **NEW)
    assert cluster.fake.installed[name] == "v1.13.8"
    _upgrade(cluster, name, outs, held=hold_reason)

    assert cluster.fake.installed[name] == "v1.13.9"


def test_a_node_stays_pending_if_an_installation_cannot_be_reverted(
    cluster: RunningCluster,
) -> None:
    name = "demo-worker-1"
    _killed_after_installation(cluster, name)
    cluster.fake.images_missing = True
    outs, reason = _failed_upgrade(cluster, name, cluster.props(name, pending=True))

    assert f"{name} may boot a Talos version other than v1.13.9" in reason
    assert cluster.fake.cordoned() == []
    assert outs["pending"] is True


def test_a_paused_upgrade_that_the_node_already_runs_is_recorded_as_complete(
    cluster: RunningCluster,
) -> None:
    """Hetzner rejected the new type, and the server booted the new Talos version."""
    name = "demo-worker-1"
    cluster.fake.versions[name] = "v1.13.8"
    olds = cluster.props(name, pending=True)
    news = {**olds, **NEW, "held": "rollout.pause"}
    outs = NodeWithConfig().update(name, olds, news).outs or {}

    assert (outs["talos_version"], outs["pending"]) == ("v1.13.8", False)


def test_a_new_node_is_upgraded_even_while_the_rollout_is_paused(cluster: RunningCluster) -> None:
    cluster.fake.versions["demo-worker-1"] = "v1.13.8"
    created = NodeWithConfig().create(cluster.props("demo-worker-1", held="rollout.pause"))

    assert cluster.fake.versions["demo-worker-1"] == "v1.13.9"
    assert (created.outs or {})["pending"] is False


def test_a_pending_node_has_a_diff_even_while_the_rollout_is_paused(
    cluster: RunningCluster,
) -> None:
    olds = cluster.props("demo-worker-1", pending=True)
    news = {**olds, **NEW, "held": "rollout.pause"}

    assert cluster.preview(NodeWithConfig(), olds, news)


def test_the_etcd_snapshot_comes_from_another_control_plane(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The node being changed may have no etcd, and then hangs for ten minutes."""
    snapshot_sources: list[str] = []

    def take(_talosctl: Any, props: Any) -> None:
        snapshot_sources.extend(node.name for node in props.control_planes)

    monkeypatch.setattr(talos_upgrade.etcd_snapshot, "take_once", take)
    _upgrade(cluster, "demo-cp-1", **NEW)

    assert snapshot_sources == ["demo-cp-2", "demo-cp-3", "demo-cp-1"]


def test_an_image_that_is_not_found_leaves_the_node_in_service(cluster: RunningCluster) -> None:
    cluster.fake.images_missing = True
    outs, reason = _failed_upgrade(cluster, "demo-cp-2", **NEW)

    assert "demo-cp-2 keeps Talos v1.13.9" in reason
    assert "not found" in reason
    assert cluster.fake.cordoned() == []
    assert (outs["talos_version"], outs["pending"]) == ("v1.13.9", True)


@pytest.mark.parametrize(
    ("obstacle", "match"),
    [("budget", "The disruption budget web needs 3"), ("image", "failed to pull image")],
)
def test_a_failed_uncordon_does_not_hide_the_original_upgrade_error(
    cluster: RunningCluster, obstacle: str, match: str
) -> None:
    if obstacle == "budget":
        cluster.fake.pdb_blocked = {"demo-cp-2"}
        cluster.fake.clock.after(59, lambda: setattr(cluster.fake, "uncordon_fails", True))
    else:
        cluster.fake.uncordon_fails = True
        cluster.fake.before_call["upgrade"] = lambda: setattr(cluster.fake, "images_missing", True)
    _, reason = _failed_upgrade(cluster, "demo-cp-2", **NEW)

    assert match in reason
    assert any("demo-cp-2 is not back in service yet: PATCH" in text for text in cluster.messages)


def test_a_node_keeps_its_talos_when_another_has_died_during_the_installation(
    cluster: RunningCluster,
) -> None:
    cluster.fake.before_call["upgrade"] = lambda: cluster.fake.alive.pop("10.0.0.13", None)
    outs, reason = _failed_upgrade(cluster, "demo-cp-2", **NEW)

    assert "demo-cp-3" in reason
    assert "reboot demo-cp-2" not in _actions(cluster)
    assert cluster.fake.installed["demo-cp-2"] == "v1.13.9"
    assert cluster.fake.cordoned() == []
    assert (outs["talos_version"], outs["pending"]) == ("v1.13.9", True)


def test_a_node_is_uncordoned_even_if_its_installation_cannot_be_reverted(
    cluster: RunningCluster,
) -> None:
    def fail() -> None:
        if cluster.fake.alive.pop("10.0.0.13", None) is None:
            cluster.fake.images_missing = True

    cluster.fake.before_call["upgrade"] = fail
    _, reason = _failed_upgrade(cluster, "demo-cp-2", **NEW)

    assert "demo-cp-3" in reason
    assert "demo-cp-2 may boot a Talos version other than v1.13.9 on its next reboot" in reason
    assert cluster.fake.cordoned() == []


def test_a_rolled_back_node_is_uncordoned_and_recorded_with_its_old_version(
    cluster: RunningCluster,
) -> None:
    cluster.fake.falls_back.add("demo-cp-2")
    outs, reason = _failed_upgrade(cluster, "demo-cp-2", **NEW)

    assert "demo-cp-2 did not boot Talos v1.13.8 and has rolled back to v1.13.9" in reason
    assert cluster.fake.cordoned() == []
    assert (outs["talos_version"], outs["pending"]) == ("v1.13.9", True)


@pytest.mark.parametrize("is_pending", [False, True])
def test_a_node_can_still_roll_back_when_a_killed_upgrade_is_retried(
    cluster: RunningCluster, is_pending: bool
) -> None:
    name = "demo-worker-1"
    # Killed after the installation: the node is cordoned, and a refresh may have found that.
    _killed_after_installation(cluster, name)
    cluster.fake.falls_back.add(name)
    _, reason = _failed_upgrade(cluster, name, cluster.props(name, pending=is_pending), **NEW)

    assert f"{name} did not boot Talos v1.13.8 and has rolled back to v1.13.9" in reason
    assert cluster.fake.cordoned() == []


def test_an_installation_that_a_killed_run_has_begun_is_waited_for(cluster: RunningCluster) -> None:
    start = cluster.fake.clock.now

    def refuse() -> None:
        if cluster.fake.clock.now < start + 90:
            raise TalosError(
                "talosctl upgrade: another installation/upgrade is already in progress"
            )

    cluster.fake.before_call["upgrade"] = refuse
    outs = _upgrade(cluster, "demo-cp-2", **NEW)

    assert (outs["talos_version"], outs["pending"]) == ("v1.13.8", False)


# etcd versions

CONTROL_PLANES = ("demo-cp-1", "demo-cp-2", "demo-cp-3")
OLD = {"talos_version": "v1.13.9"}
NEWER = {"talos_version": "v1.14.8"}


@pytest.fixture
def upgraded(cluster: RunningCluster) -> RunningCluster:
    """The cluster with a Talos whose etcd is a minor newer."""
    cluster.fake.versions.update(dict.fromkeys(cluster.fake.versions, "v1.14.8"))
    cluster.fake.etcd.follow()
    return cluster


def _change_version(
    cluster: RunningCluster, name: str, before: dict[str, Any], after: dict[str, Any]
) -> Any:
    return _upgrade(cluster, name, cluster.props(name, **before), **after)


def test_control_planes_can_be_downgraded_and_upgraded_across_an_etcd_minor(
    upgraded: RunningCluster,
) -> None:
    etcd = upgraded.fake.etcd
    for before, after, minor in ((NEWER, OLD, Minor(3, 6)), (OLD, NEWER, Minor(3, 7))):
        for name in CONTROL_PLANES:
            _change_version(upgraded, name, before, after)
            assert all(etcd.is_running(member) for member in CONTROL_PLANES)
        upgraded.fake.clock.sleep(5)
        etcd.follow()
        assert (etcd.cluster_version, etcd.target) == (minor, None)


def test_an_upgrade_to_a_talos_with_the_same_etcd_cancels_a_leftover_downgrade_of_etcd(
    upgraded: RunningCluster,
) -> None:
    upgraded.fake.client = "v1.15.0"
    newest = {**NEWER, "talos_version": "v1.14.9"}
    for name in CONTROL_PLANES:
        _change_version(upgraded, name, NEWER, newest)
    upgraded.fake.etcd.target = Minor(3, 6)

    _change_version(upgraded, "demo-cp-1", newest, {**NEWER, "talos_version": "v1.15.0"})

    assert upgraded.fake.etcd.target is None
    assert upgraded.fake.versions["demo-cp-1"] == "v1.15.0"


def test_a_rollback_takes_its_snapshot_after_the_etcd_downgrade(
    upgraded: RunningCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    etcd_versions: list[Minor] = []
    etcd = upgraded.fake.etcd
    monkeypatch.setattr(
        talos_upgrade.etcd_snapshot,
        "take_once",
        lambda *_: etcd_versions.append(etcd.cluster_version),
    )
    _change_version(upgraded, "demo-cp-1", NEWER, OLD)

    assert etcd_versions == [Minor(3, 6)]


def test_a_rollback_on_a_hosted_runner_stops_before_the_etcd_downgrade(
    upgraded: RunningCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("RUNNER_ENVIRONMENT", "github-hosted")
    olds = upgraded.props("demo-cp-1", **NEWER)

    _, reason = _failed_upgrade(upgraded, "demo-cp-1", olds, **OLD, etcd_snapshot_directory="kept")

    assert "backup.bucket is not set" in reason
    assert upgraded.fake.etcd.target is None

    # The user has turned snapshots off.
    _change_version(upgraded, "demo-cp-1", NEWER, OLD)
    assert upgraded.fake.versions["demo-cp-1"] == "v1.13.9"


def test_a_rollback_that_a_killed_run_has_begun_resumes(upgraded: RunningCluster) -> None:
    upgraded.fake.etcd.downgrade("enable", "3.6")
    _change_version(upgraded, "demo-cp-1", NEWER, OLD)

    assert upgraded.fake.etcd.is_running("demo-cp-1")


def test_a_rollback_waits_for_etcds_cluster_version_to_catch_up(upgraded: RunningCluster) -> None:
    etcd = upgraded.fake.etcd
    etcd.cluster_version = Minor(3, 6)
    upgraded.fake.clock.after(4, etcd.follow)
    _change_version(upgraded, "demo-cp-1", NEWER, OLD)

    assert etcd.is_running("demo-cp-1")


def test_a_partial_rollback_can_be_reverted(upgraded: RunningCluster) -> None:
    _change_version(upgraded, "demo-cp-1", NEWER, OLD)
    _change_version(upgraded, "demo-cp-1", OLD, NEWER)
    upgraded.fake.etcd.follow()

    assert (upgraded.fake.etcd.cluster_version, upgraded.fake.etcd.target) == (
        Minor(3, 7),
        None,
    )


def test_reverting_a_failed_rollback_cancels_the_etcd_downgrade(upgraded: RunningCluster) -> None:
    upgraded.fake.pdb_blocked = {"demo-cp-1"}
    outs, _ = _failed_upgrade(upgraded, "demo-cp-1", upgraded.props("demo-cp-1", **NEWER), **OLD)
    assert upgraded.fake.etcd.target is not None
    _upgrade(upgraded, "demo-cp-1", outs, **NEWER)

    assert upgraded.fake.etcd.target is None


def _downgrade_only_control_plane(cluster: RunningCluster) -> dict[str, Any]:
    """Inputs of a single control plane that was downgraded to a Talos with an older etcd."""
    fake = cluster.fake
    for name in CONTROL_PLANES[1:]:
        del fake.alive[fake.addresses[name]]
        del fake.members[name]
    fake.versions["demo-cp-1"] = "v1.13.9"
    fake.api_down = True

    def serve() -> None:
        fake.api_down = False

    fake.before_call["reboot"] = serve
    (control_plane, *_) = cluster.props("demo-cp-1")["control_planes"]
    return {"control_planes": [control_plane], "etcd_snapshot_directory": "/dev/null/none"}


def test_an_upgrade_repairs_a_single_control_plane_whose_etcd_is_too_old(
    upgraded: RunningCluster,
) -> None:
    single_node = _downgrade_only_control_plane(upgraded)
    olds = upgraded.props("demo-cp-1", **single_node, **NEWER, pending=True)
    outs = _upgrade(upgraded, "demo-cp-1", olds, **single_node, **NEWER)

    assert (outs["talos_version"], outs["pending"]) == ("v1.14.8", False)
    assert upgraded.fake.etcd.is_running("demo-cp-1")


def test_a_retry_of_an_interrupted_repair_reinstalls_the_running_talos_first(
    upgraded: RunningCluster,
) -> None:
    def interrupted() -> None:
        raise OxideError("talosctl upgrade on 10.0.0.11: interrupted")

    single_node = _downgrade_only_control_plane(upgraded)
    upgraded.fake.before_call["upgrade"] = interrupted
    olds = upgraded.props("demo-cp-1", **single_node, **NEWER, pending=True)
    outs, reason = _failed_upgrade(upgraded, "demo-cp-1", olds, **single_node, **NEWER)

    assert outs["pending"] is True
    assert "Talos may finish the installation of v1.14.8 anyway" in reason

    upgraded.fake.before_call.pop("upgrade")
    _upgrade(upgraded, "demo-cp-1", outs, **single_node, **NEWER)

    # The running Talos is installed first, so that the boot loader can fall back to it.
    assert [action for action in _actions(upgraded) if action.startswith("upgrade")] == [
        "upgrade demo-cp-1 v1.13.9",
        "upgrade demo-cp-1 v1.14.8",
    ]


def test_the_error_for_an_etcd_older_than_its_data_names_the_talos_to_set(
    upgraded: RunningCluster,
) -> None:
    single_node = _downgrade_only_control_plane(upgraded)
    olds = upgraded.props("demo-cp-1", **single_node, **NEWER, pending=True)
    _, reason = _failed_upgrade(upgraded, "demo-cp-1", olds, **single_node, **OLD)

    assert "its data needs etcd 3.7, and Talos v1.13.9 has an older version" in reason
    assert "`pulumi config set talosVersion v1.14.9`, then run `pulumi up`" in reason


def test_a_node_that_never_boots_stays_cordoned_and_the_error_lists_fixes(
    cluster: RunningCluster,
) -> None:
    cluster.fake.never_boots.add("demo-cp-2")
    outs, reason = _failed_upgrade(cluster, "demo-cp-2", **NEW)

    assert "demo-cp-2 to boot after 300 s" in reason
    for advice in (
        "hcloud server reset 11",
        "oxide replace demo-cp-2",
        "rollout.skipNodes",
        "`pulumi up` again",
    ):
        assert advice in reason
    assert cluster.fake.cordoned() == ["demo-cp-2"]
    assert (outs["talos_version"], outs["pending"]) == ("v1.13.9", True)


@pytest.mark.parametrize(("name", "can_skip"), [("demo-cp-2", False), ("demo-worker-1", True)])
def test_skipping_a_node_is_advised_only_if_the_upgrade_can_continue(
    cluster: RunningCluster, name: str, can_skip: bool
) -> None:
    cluster.fake.never_boots.add(name)
    _, reason = _failed_upgrade(cluster, name, **NEW)

    assert (f", or add {name} to rollout.skipNodes" in reason) == can_skip


def test_a_retry_advises_waiting_for_the_boot_before_a_reset(cluster: RunningCluster) -> None:
    cluster.fake.never_boots.add("demo-worker-1")
    outs, first = _failed_upgrade(cluster, "demo-worker-1", **NEW)
    new_run()
    _, second = _failed_upgrade(cluster, "demo-worker-1", outs, **NEW)

    assert "let the boot finish" not in first
    assert second.index("let the boot finish") < second.index("hcloud server reset")


def test_the_boot_menu_is_advised_before_an_erase_also_in_a_retry(cluster: RunningCluster) -> None:
    cluster.fake.never_boots.add("demo-cp-2")
    outs, first = _failed_upgrade(cluster, "demo-cp-2", **NEW)
    _, second = _failed_upgrade(cluster, "demo-cp-2", outs, **NEW)

    for reason in (first, second):
        assert reason.index("select Talos v1.13.9 in the boot menu") < reason.index("oxide replace")
        assert "Do not select 'Reset'" in reason


def test_a_node_that_was_brought_back_is_not_upgraded_again(cluster: RunningCluster) -> None:
    cluster.fake.never_boots.add("demo-cp-2")
    outs, _ = _failed_upgrade(cluster, "demo-cp-2", **NEW)
    cluster.fake.boot("demo-cp-2")
    outs = _upgrade(cluster, "demo-cp-2", outs, **NEW)

    assert [action for action in _actions(cluster) if action.startswith("upgrade")] == [
        "upgrade demo-cp-2 v1.13.8"
    ]
    assert cluster.fake.cordoned() == []
    assert (outs["talos_version"], outs["pending"]) == ("v1.13.8", False)


@pytest.mark.parametrize("name", ["demo-cp-2", "demo-worker-1"])
def test_a_dead_node_that_has_failed_before_is_named_within_two_minutes(
    cluster: RunningCluster, name: str
) -> None:
    cluster.fake.never_boots.add(name)
    outs, _ = _failed_upgrade(cluster, name, **NEW)
    start = cluster.fake.clock.now
    _, reason = _failed_upgrade(cluster, name, outs, **NEW)

    assert f"{name} does not answer and cannot be changed" in reason
    assert "hcloud server reset 11" in reason
    assert cluster.fake.clock.now - start < 120


@pytest.mark.parametrize("pending", [None, True])
@pytest.mark.parametrize("name", ["demo-cp-2", "demo-worker-1"])
def test_a_node_whose_restart_outlasts_a_killed_run_is_waited_for(
    cluster: RunningCluster, name: str, pending: bool | None
) -> None:
    # A killed engine left the node cordoned and rebooting. The state shows that only after a
    # refresh.
    cluster.fake.set_unschedulable(name, True)
    cluster.fake.installed[name] = "v1.13.8"
    cluster.fake.boot_seconds = 200
    cluster.fake.reboot(name)
    outs = _upgrade(cluster, name, cluster.props(name, pending=pending), **NEW)

    assert not [action for action in _actions(cluster) if action.startswith("upgrade")]
    assert cluster.fake.cordoned() == []
    assert outs["talos_version"] == "v1.13.8"


def test_an_upgrade_of_a_node_that_was_already_down_fails_within_two_minutes(
    cluster: RunningCluster,
) -> None:
    cluster.fake.kill("demo-worker-1")
    _, reason = _failed_upgrade(cluster, "demo-worker-1", **NEW)

    assert "demo-worker-1 does not answer" in reason
    assert cluster.fake.clock.now < 120


def test_a_retry_waits_for_the_kubelet_of_a_node_that_a_killed_run_rebooted(
    cluster: RunningCluster,
) -> None:
    name = "demo-worker-1"
    cluster.fake.set_unschedulable(name, True)
    cluster.fake.installed[name] = "v1.13.8"
    # Its kubelet reports ten seconds after the Talos API responds. Until then, the Node still looks
    # Ready.
    cluster.fake.boot_seconds = 0
    cluster.fake.reboot(name)
    cluster.fake.clock.sleep(0)
    _upgrade(cluster, name, **NEW)

    assert cluster.fake.nodes[name]["status"]["nodeInfo"]["bootID"] == "boot-2"
    assert cluster.fake.cordoned() == []


def test_a_skipped_failed_node_stays_pending_with_its_old_version(cluster: RunningCluster) -> None:
    cluster.fake.falls_back.add("demo-cp-2")
    outs, _ = _failed_upgrade(cluster, "demo-cp-2", **NEW)
    # The engine updates every failed resource, even a skipped node.
    outs = _upgrade(cluster, "demo-cp-2", outs, skip_nodes=["demo-cp-2"], **NEW)

    assert (outs["talos_version"], outs["pending"]) == ("v1.13.9", True)


# A refresh after an interrupted run


def _refreshed(cluster: RunningCluster, name: str, **recorded: Any) -> dict[str, Any]:
    return NodeWithConfig().read(name, cluster.props(name, **recorded)).outs or {}


def test_a_refresh_records_the_version_that_a_node_shows(cluster: RunningCluster) -> None:
    name = "demo-worker-1"
    cluster.fake.nodes[name]["status"]["nodeInfo"]["osImage"] = "Talos (v1.13.8)"
    outs = _refreshed(cluster, name)

    assert outs["talos_version"] == "v1.13.8"
    # The setting is reverted before the state shows that the upgrade happened.
    assert cluster.preview(NodeWithConfig(), outs, cluster.props(name))
    assert cluster.messages == ["Talos v1.13.8 -> v1.13.9 (drained and rebooted)"]


def test_a_refresh_finds_a_node_that_is_still_out_of_service(cluster: RunningCluster) -> None:
    name = "demo-worker-1"
    cluster.fake.set_unschedulable(name, True)

    assert cluster.preview(NodeWithConfig(), _refreshed(cluster, name), cluster.props(name))


@pytest.mark.parametrize("obstacle", ["image", "skipped", "kubeconfig"])
def test_a_refresh_that_cannot_read_the_version_keeps_the_state(
    cluster: RunningCluster, obstacle: str
) -> None:
    name = "demo-worker-1"
    cluster.fake.nodes[name]["status"]["nodeInfo"]["osImage"] = "Talos (v1.13.8)"
    props = cluster.props(name)
    match obstacle:
        case "image":
            cluster.fake.nodes[name]["status"]["nodeInfo"]["osImage"] = "Some Linux 1.13.8"
        case "skipped":
            props["skip_nodes"] = [name]
        case "kubeconfig":
            del props["kubeconfig"]

    assert NodeWithConfig().read(name, props).outs == props


def test_a_waiting_worker_does_not_hold_the_cordon_lock(cluster: RunningCluster) -> None:
    """
    After an interrupted run, two workers block each other. Whichever checks first, the other must
    proceed.
    """
    fake = cluster.fake
    for index in (1, 2, 3):
        taint = {"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}
        fake.nodes[f"demo-cp-{index}"]["spec"]["taints"] = [taint]
    for name in ("demo-worker-2", "demo-worker-3"):
        fake.set_unschedulable(name, True)
    fake.volume_nodes = {"demo-worker-1"}
    fake.evict = lambda *_: fake.volume_nodes.clear()
    lock_was_free: list[bool] = []

    def another_turn() -> None:
        lock_was_free.append(loop._one_cordon_at_a_time.acquire(blocking=False))
        loop._one_cordon_at_a_time.release()
        fake.set_unschedulable("demo-worker-2", False)

    # As long as its drain, its installation and its restart may take.
    fake.clock.after(1800, another_turn)
    before = cluster.props("demo-worker-1") | {"max_unavailable": 3.0}
    recorded = _upgrade(cluster, "demo-worker-1", before, **NEW, max_unavailable=3.0)

    assert lock_was_free == [True]
    assert recorded["talos_version"] == "v1.13.8"
    assert fake.cordoned() == ["demo-worker-3"]


@pytest.mark.parametrize(
    ("running", "is_chosen", "refusal"),
    [
        ("v1.14.8", False, "talosVersion is not set"),
        ("v1.15.0", True, "talosVersion: demo-worker-1"),
    ],
)
def test_a_type_change_does_not_revert_a_manual_talos_upgrade(
    cluster: RunningCluster, running: str, is_chosen: bool, refusal: str
) -> None:
    """Without a refresh, the preview has compared with the recorded version."""
    name = "demo-worker-1"
    wanted = {"server_type": "cpx31", "is_chosen": is_chosen}
    cluster.fake.versions[name] = running

    outs = _upgrade(cluster, name, **wanted)

    assert cluster.fake.versions[name] == running
    assert f"{name} runs Talos {running}, not v1.13.9" in cluster.messages[-1]
    # The next preview knows it.
    with pytest.raises(OxideError, match=refusal):
        NodeWithConfig().diff(name, outs, cluster.props(name, **wanted))


def test_a_pending_nodes_upgrade_path_is_checked_from_its_running_version(
    cluster: RunningCluster,
) -> None:
    name = "demo-worker-1"
    cluster.fake.versions[name] = "v1.14.8"
    olds = cluster.props(name, pending=True)

    _, reason = _failed_upgrade(cluster, name, olds, talos_version="v1.12.9")

    assert "Talos v1.14.8 cannot go directly to v1.12.9" in reason
    assert _actions(cluster) == []


def test_the_rollback_error_names_the_schematic_that_did_not_boot(cluster: RunningCluster) -> None:
    _, reason = _failed_upgrade(cluster, "demo-worker-1", schematic_id="0123456789")

    assert "did not boot Talos v1.13.9 with schematic 01234567... and has rolled back" in reason


def test_one_failed_request_does_not_prove_that_the_api_is_down(cluster: RunningCluster) -> None:
    fake = cluster.fake
    fake.api_down = True
    assert is_api_down(fake, "demo-cp-1")

    fake.clock.after(5, lambda: setattr(fake, "api_down", False))
    assert not is_api_down(fake, "demo-cp-1")


def test_an_outdated_talosctl_starts_no_upgrade(cluster, monkeypatch):
    monkeypatch.setattr(cluster.fake, "client_version", lambda: "v1.11.0")

    _, reason = _failed_upgrade(cluster, "demo-cp-2", **NEW)

    assert "v1.11.0" in reason
    assert _actions(cluster) == cluster.fake.cordoned() == []
