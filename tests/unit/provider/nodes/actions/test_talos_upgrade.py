"""A Talos upgrade of a running node: the order of its steps, and the state after a failure."""

from typing import Any

import pytest

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.common.facts.versions import DEFAULT_TALOS_VERSION, Minor
from oxide_components.errors import OxideError
from oxide_components.provider.nodes import loop
from oxide_components.provider.nodes.actions import talos_upgrade
from oxide_components.provider.nodes.polling import is_api_down
from tests.support.fake_hetzner import FakeServer
from tests.support.running_cluster import LABELS, Living, Owner, config

NEW = {"talos_version": "v1.13.8"}


@pytest.fixture(autouse=True)
def server(living: Living, monkeypatch: pytest.MonkeyPatch) -> FakeServer:
    """The server of demo-worker-1, which also stands in for all others."""
    server = FakeServer(living.cluster, "demo-worker-1")
    monkeypatch.setattr(hetzner_api, "client", lambda *_: server)
    return server


def _upgrade(living: Living, name: str, olds: dict[str, Any] | None = None, **news: Any) -> Any:
    """Upgrade a node and return the resulting state."""
    update = Owner().update(name, olds or living.props(name), living.props(name, **news))
    return update.outs or {}


def _done(living: Living) -> list[str]:
    return living.cluster.done


def _failed(living: Living, name: str, olds: dict[str, Any] | None = None, **news: Any) -> Any:
    """Return the state and the error after a failed upgrade."""
    with pytest.raises(OxideError):
        _upgrade(living, name, olds, **news)
    _, outs, reason = living.recorded[-1]
    return outs, reason


@pytest.mark.parametrize("name", ["demo-cp-2", "demo-worker-1"])
def test_a_node_is_out_of_service_while_it_is_upgraded(living: Living, name: str) -> None:
    outs = _upgrade(living, name, **NEW)

    assert _done(living) == [
        f"cordon {name}",
        f"upgrade {name} v1.13.8",
        f"reboot {name}",
        f"uncordon {name}",
    ]
    assert (outs["talos_version"], outs["pending"]) == ("v1.13.8", False)


def test_a_pod_without_a_controller_is_named_and_not_evicted_for_a_restart(
    living: Living, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An eviction would delete it permanently."""
    items = living.cluster.items
    evicted: list[str] = []
    pod = {"metadata": {"name": "debug", "namespace": "shop"}}

    def with_pod(path: str) -> list[dict[str, Any]]:
        return [pod] if path.endswith("nodeName%3Ddemo-worker-1") and not evicted else items(path)

    monkeypatch.setattr(living.cluster, "items", with_pod)
    monkeypatch.setattr(living.cluster, "evict", lambda _namespace, name: evicted.append(name))

    _upgrade(living, "demo-worker-1", **NEW)

    assert evicted == []
    assert any("shop/debug will be lost in the restart" in text for text in living.said)


def test_the_new_talos_boots_with_the_new_config(living: Living) -> None:
    name = "demo-cp-2"
    changed = config(name, **LABELS)
    _upgrade(living, name, **NEW, **changed)

    assert _done(living) == [
        *(f"cordon {name}", f"upgrade {name} v1.13.8", f"apply {name} staged"),
        *(f"reboot {name}", f"uncordon {name}"),
    ]
    assert living.cluster.configs[name] == changed["machine_configuration"]


def test_a_config_that_only_the_new_talos_accepts_follows_the_boot(living: Living) -> None:
    name = "demo-worker-1"
    cluster = living.cluster
    changed = config(name, **LABELS)

    def reject() -> None:
        if cluster.versions[name] != "v1.13.8":
            raise TalosError("talosctl apply-config on node: not registered")

    cluster.during["apply-config"] = reject
    _upgrade(living, name, **NEW, **changed)

    assert _done(living)[2:] == [f"reboot {name}", f"apply {name} no-reboot", f"uncordon {name}"]
    assert cluster.configs[name] == changed["machine_configuration"]


def _killed_after_installation(living: Living, name: str) -> None:
    """Simulate a run that is killed between the installation and the reboot."""

    class Killed(BaseException):
        pass

    def kill() -> None:
        raise Killed

    living.cluster.during["reboot"] = kill
    with pytest.raises(Killed):
        _upgrade(living, name, **NEW)
    living.cluster.during.clear()


@pytest.mark.parametrize("held", ["", "rollout.pause"])
def test_an_upgrade_that_is_reverted_after_its_installation_never_starts(
    living: Living, held: str
) -> None:
    """Ctrl-C stopped the run, but Talos finished the installation."""
    name = "demo-worker-1"

    def interrupted() -> None:
        living.cluster.during.clear()
        living.cluster.installed[name] = "v1.13.8"
        raise OxideError("talosctl upgrade on 10.0.1.1: interrupted")

    living.cluster.during["upgrade"] = interrupted
    outs, _ = _failed(living, name, **NEW)
    assert living.cluster.installed[name] == "v1.13.8"
    _upgrade(living, name, outs, held=held)

    assert living.cluster.installed[name] == "v1.13.9"


def test_a_node_whose_next_boot_is_unknown_stays_unfinished(living: Living) -> None:
    name = "demo-worker-1"
    _killed_after_installation(living, name)
    living.cluster.images_missing = True
    outs, reason = _failed(living, name, living.props(name, pending=True))

    assert f"{name} may boot a Talos version other than v1.13.9" in reason
    assert living.cluster.cordoned() == []
    assert outs["pending"] is True


def test_a_node_that_runs_what_was_to_wait_is_recorded_as_it_is(living: Living) -> None:
    """Hetzner rejected the new type, and the server booted the new Talos version."""
    name = "demo-worker-1"
    living.cluster.versions[name] = "v1.13.8"
    olds = living.props(name, pending=True)
    news = {**olds, **NEW, "held": "rollout.pause"}
    outs = Owner().update(name, olds, news).outs or {}

    assert (outs["talos_version"], outs["pending"]) == ("v1.13.8", False)


def test_a_new_node_gets_its_talos_also_where_upgrades_wait(living: Living) -> None:
    living.cluster.versions["demo-worker-1"] = "v1.13.8"
    made = Owner().create(living.props("demo-worker-1", held="rollout.pause"))

    assert living.cluster.versions["demo-worker-1"] == "v1.13.9"
    assert (made.outs or {})["pending"] is False


def test_an_unfinished_node_is_looked_after_also_where_upgrades_wait(living: Living) -> None:
    olds = living.props("demo-worker-1", pending=True)
    news = {**olds, **NEW, "held": "rollout.pause"}

    assert living.preview(Owner(), olds, news)


def test_the_etcd_snapshot_comes_from_another_control_plane(
    living: Living, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The node being changed may have no etcd, and then hangs for ten minutes."""
    asked: list[str] = []

    def take(_talosctl: Any, props: Any) -> None:
        asked.extend(node.name for node in props.control_planes)

    monkeypatch.setattr(talos_upgrade.etcd_snapshot, "take_once", take)
    _upgrade(living, "demo-cp-1", **NEW)

    assert asked == ["demo-cp-2", "demo-cp-3", "demo-cp-1"]


def test_an_image_that_is_not_found_leaves_the_node_in_service(living: Living) -> None:
    living.cluster.images_missing = True
    outs, reason = _failed(living, "demo-cp-2", **NEW)

    assert "demo-cp-2 keeps Talos v1.13.9" in reason
    assert "not found" in reason
    assert living.cluster.cordoned() == []
    assert (outs["talos_version"], outs["pending"]) == ("v1.13.9", True)


@pytest.mark.parametrize(
    ("obstacle", "match"),
    [("budget", "The disruption budget web needs 3"), ("image", "failed to pull image")],
)
def test_an_api_that_falls_silent_does_not_hide_why_a_node_was_not_changed(
    living: Living, obstacle: str, match: str
) -> None:
    if obstacle == "budget":
        living.cluster.blocked = {"demo-cp-2"}
        living.cluster.clock.after(59, lambda: setattr(living.cluster, "cordons_fail", True))
    else:
        living.cluster.cordons_fail = True
        living.cluster.during["upgrade"] = lambda: setattr(living.cluster, "images_missing", True)
    _, reason = _failed(living, "demo-cp-2", **NEW)

    assert match in reason
    assert any("demo-cp-2 is not back in service yet: PATCH" in text for text in living.said)


def test_a_node_keeps_its_talos_when_another_has_died_during_the_installation(
    living: Living,
) -> None:
    living.cluster.during["upgrade"] = lambda: living.cluster.alive.pop("10.0.0.13", None)
    outs, reason = _failed(living, "demo-cp-2", **NEW)

    assert "demo-cp-3" in reason
    assert "reboot demo-cp-2" not in _done(living)
    assert living.cluster.installed["demo-cp-2"] == "v1.13.9"
    assert living.cluster.cordoned() == []
    assert (outs["talos_version"], outs["pending"]) == ("v1.13.9", True)


def test_a_node_that_cannot_take_its_new_talos_back_is_in_service(living: Living) -> None:
    def fail() -> None:
        if living.cluster.alive.pop("10.0.0.13", None) is None:
            living.cluster.images_missing = True

    living.cluster.during["upgrade"] = fail
    _, reason = _failed(living, "demo-cp-2", **NEW)

    assert "demo-cp-3" in reason
    assert "demo-cp-2 may boot a Talos version other than v1.13.9 on its next reboot" in reason
    assert living.cluster.cordoned() == []


def test_a_node_that_falls_back_is_in_service_and_recorded_as_it_is(living: Living) -> None:
    living.cluster.falls_back.add("demo-cp-2")
    outs, reason = _failed(living, "demo-cp-2", **NEW)

    assert "demo-cp-2 did not boot Talos v1.13.8 and has rolled back to v1.13.9" in reason
    assert living.cluster.cordoned() == []
    assert (outs["talos_version"], outs["pending"]) == ("v1.13.9", True)


@pytest.mark.parametrize("known", [False, True])
def test_a_system_that_does_not_boot_after_a_killed_run_leaves_the_old_one(
    living: Living, known: bool
) -> None:
    name = "demo-worker-1"
    # Killed after the installation: the node is cordoned, and a refresh may have found that.
    _killed_after_installation(living, name)
    living.cluster.falls_back.add(name)
    _, reason = _failed(living, name, living.props(name, pending=known), **NEW)

    assert f"{name} did not boot Talos v1.13.8 and has rolled back to v1.13.9" in reason
    assert living.cluster.cordoned() == []


def test_an_installation_that_a_killed_run_has_begun_is_waited_for(living: Living) -> None:
    start = living.cluster.clock.now

    def refuse() -> None:
        if living.cluster.clock.now < start + 90:
            raise TalosError(
                "talosctl upgrade: another installation/upgrade is already in progress"
            )

    living.cluster.during["upgrade"] = refuse
    outs = _upgrade(living, "demo-cp-2", **NEW)

    assert (outs["talos_version"], outs["pending"]) == ("v1.13.8", False)


# etcd versions

CONTROL_PLANES = ("demo-cp-1", "demo-cp-2", "demo-cp-3")
OLD = {"talos_version": "v1.13.9"}
NEWER = {"talos_version": "v1.14.8"}


@pytest.fixture
def newer(living: Living) -> Living:
    """The cluster with a Talos whose etcd is a minor newer."""
    living.cluster.versions.update(dict.fromkeys(living.cluster.versions, "v1.14.8"))
    living.cluster.etcd.follow()
    return living


def _go(living: Living, name: str, before: dict[str, Any], after: dict[str, Any]) -> Any:
    return _upgrade(living, name, living.props(name, **before), **after)


def test_control_planes_go_back_over_a_minor_of_etcd_and_forward_again(newer: Living) -> None:
    etcd = newer.cluster.etcd
    for before, after, minor in ((NEWER, OLD, Minor(3, 6)), (OLD, NEWER, Minor(3, 7))):
        for name in CONTROL_PLANES:
            _go(newer, name, before, after)
            assert all(etcd.is_running(one) for one in CONTROL_PLANES)
        newer.cluster.clock.sleep(5)
        etcd.follow()
        assert (etcd.cluster, etcd.target) == (minor, None)


def test_an_upgrade_to_an_unknown_talos_cancels_a_leftover_downgrade_of_etcd(newer: Living) -> None:
    newer.cluster.client = "v1.15.0"
    newest = {**NEWER, "talos_version": DEFAULT_TALOS_VERSION}
    for name in CONTROL_PLANES:
        _go(newer, name, NEWER, newest)
    newer.cluster.etcd.target = Minor(3, 6)

    _go(newer, "demo-cp-1", newest, {**NEWER, "talos_version": "v1.15.0"})

    assert newer.cluster.etcd.target is None
    assert newer.cluster.versions["demo-cp-1"] == "v1.15.0"


def test_the_snapshot_on_a_way_back_is_one_that_the_older_etcd_can_read(
    newer: Living, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen: list[Minor] = []
    etcd = newer.cluster.etcd
    monkeypatch.setattr(
        talos_upgrade.etcd_snapshot, "take_once", lambda *_: seen.append(etcd.cluster)
    )
    _go(newer, "demo-cp-1", NEWER, OLD)

    assert seen == [Minor(3, 6)]


def test_a_rollback_that_a_killed_run_has_begun_resumes(newer: Living) -> None:
    newer.cluster.etcd.downgrade("enable", "3.6")
    _go(newer, "demo-cp-1", NEWER, OLD)

    assert newer.cluster.etcd.is_running("demo-cp-1")


def test_etcd_that_has_yet_to_follow_its_members_does_so_before_it_goes_back(newer: Living) -> None:
    etcd = newer.cluster.etcd
    etcd.cluster = Minor(3, 6)
    newer.cluster.clock.after(4, etcd.follow)
    _go(newer, "demo-cp-1", NEWER, OLD)

    assert etcd.is_running("demo-cp-1")


def test_half_way_back_the_newer_version_can_be_set_again(newer: Living) -> None:
    _go(newer, "demo-cp-1", NEWER, OLD)
    _go(newer, "demo-cp-1", OLD, NEWER)
    newer.cluster.etcd.follow()

    assert (newer.cluster.etcd.cluster, newer.cluster.etcd.target) == (Minor(3, 7), None)


def test_a_way_back_that_is_no_longer_needed_is_given_up(newer: Living) -> None:
    newer.cluster.blocked = {"demo-cp-1"}
    outs, _ = _failed(newer, "demo-cp-1", newer.props("demo-cp-1", **NEWER), **OLD)
    assert newer.cluster.etcd.target is not None
    _upgrade(newer, "demo-cp-1", outs, **NEWER)

    assert newer.cluster.etcd.target is None


def _dead(living: Living) -> dict[str, Any]:
    """Inputs of a single control plane that was downgraded to a Talos with an older etcd."""
    cluster = living.cluster
    for name in CONTROL_PLANES[1:]:
        del cluster.alive[cluster.addresses[name]]
        del cluster.members[name]
    cluster.versions["demo-cp-1"] = "v1.13.9"
    cluster.api_down = True

    def serve() -> None:
        cluster.api_down = False

    cluster.during["reboot"] = serve
    (alone, *_) = living.props("demo-cp-1")["control_planes"]
    return {"control_planes": [alone], "etcd_snapshot_directory": "/dev/null/none"}


def test_an_only_control_plane_whose_etcd_is_left_behind_comes_back_with_the_newer_talos(
    newer: Living,
) -> None:
    alone = _dead(newer)
    olds = newer.props("demo-cp-1", **alone, **NEWER, pending=True)
    outs = _upgrade(newer, "demo-cp-1", olds, **alone, **NEWER)

    assert (outs["talos_version"], outs["pending"]) == ("v1.14.8", False)
    assert newer.cluster.etcd.is_running("demo-cp-1")


def test_a_repair_whose_installation_is_cut_off_leaves_the_next_boot_in_doubt(
    newer: Living,
) -> None:
    def interrupted() -> None:
        raise OxideError("talosctl upgrade on 10.0.0.11: interrupted")

    alone = _dead(newer)
    newer.cluster.during["upgrade"] = interrupted
    olds = newer.props("demo-cp-1", **alone, **NEWER, pending=True)
    outs, reason = _failed(newer, "demo-cp-1", olds, **alone, **NEWER)

    assert outs["pending"] is True
    assert "Talos may finish the installation of v1.14.8 anyway" in reason

    newer.cluster.during.pop("upgrade")
    _upgrade(newer, "demo-cp-1", outs, **alone, **NEWER)

    # The running Talos is installed first, so that the boot loader can fall back to it.
    assert [entry for entry in _done(newer) if entry.startswith("upgrade")] == [
        "upgrade demo-cp-1 v1.13.9",
        "upgrade demo-cp-1 v1.14.8",
    ]


def test_an_etcd_that_is_left_behind_is_named_with_the_talos_that_brings_it_back(
    newer: Living,
) -> None:
    alone = _dead(newer)
    olds = newer.props("demo-cp-1", **alone, **NEWER, pending=True)
    _, reason = _failed(newer, "demo-cp-1", olds, **alone, **OLD)

    assert "its data needs etcd 3.7, and Talos v1.13.9 has an older version" in reason
    assert (
        f"`pulumi config set talosVersion {DEFAULT_TALOS_VERSION}`, then run `pulumi up`" in reason
    )


def test_a_node_that_never_returns_stays_cordoned_and_the_error_tells_what_to_do(
    living: Living,
) -> None:
    living.cluster.lost.add("demo-cp-2")
    outs, reason = _failed(living, "demo-cp-2", **NEW)

    assert "demo-cp-2 to boot after 300 s" in reason
    for way in (
        "hcloud server reset 11",
        "oxide replace demo-cp-2",
        "rollout.skipNodes",
        "`pulumi up` again",
    ):
        assert way in reason
    assert living.cluster.cordoned() == ["demo-cp-2"]
    assert (outs["talos_version"], outs["pending"]) == ("v1.13.9", True)


def test_the_boot_menu_is_advised_before_an_erase_also_in_a_retry(living: Living) -> None:
    living.cluster.lost.add("demo-cp-2")
    outs, first = _failed(living, "demo-cp-2", **NEW)
    _, second = _failed(living, "demo-cp-2", outs, **NEW)

    for reason in (first, second):
        assert reason.index("select Talos v1.13.9 in the boot menu") < reason.index("oxide replace")
        assert "Do not select 'Reset'" in reason


def test_a_node_that_was_brought_back_is_not_upgraded_again(living: Living) -> None:
    living.cluster.lost.add("demo-cp-2")
    outs, _ = _failed(living, "demo-cp-2", **NEW)
    living.cluster.boot("demo-cp-2")
    outs = _upgrade(living, "demo-cp-2", outs, **NEW)

    assert [entry for entry in _done(living) if entry.startswith("upgrade")] == [
        "upgrade demo-cp-2 v1.13.8"
    ]
    assert living.cluster.cordoned() == []
    assert (outs["talos_version"], outs["pending"]) == ("v1.13.8", False)


@pytest.mark.parametrize("name", ["demo-cp-2", "demo-worker-1"])
def test_a_dead_node_that_has_failed_before_is_named_within_two_minutes(
    living: Living, name: str
) -> None:
    living.cluster.lost.add(name)
    outs, _ = _failed(living, name, **NEW)
    start = living.cluster.clock.now
    _, reason = _failed(living, name, outs, **NEW)

    assert f"{name} does not answer and cannot be changed" in reason
    assert "hcloud server reset 11" in reason
    assert living.cluster.clock.now - start < 120


@pytest.mark.parametrize("pending", [None, True])
@pytest.mark.parametrize("name", ["demo-cp-2", "demo-worker-1"])
def test_a_node_whose_restart_outlasts_a_killed_run_is_waited_for(
    living: Living, name: str, pending: bool | None
) -> None:
    # A killed engine left the node cordoned and rebooting. The state shows that only after a
    # refresh.
    living.cluster.set_unschedulable(name, True)
    living.cluster.installed[name] = "v1.13.8"
    living.cluster.boot_seconds = 200
    living.cluster.goes_down(name)
    outs = _upgrade(living, name, living.props(name, pending=pending), **NEW)

    assert not [entry for entry in _done(living) if entry.startswith("upgrade")]
    assert living.cluster.cordoned() == []
    assert outs["talos_version"] == "v1.13.8"


def test_an_untouched_node_gets_no_extra_time(living: Living) -> None:
    living.cluster.kill("demo-worker-1")
    _, reason = _failed(living, "demo-worker-1", **NEW)

    assert "demo-worker-1 does not answer" in reason
    assert living.cluster.clock.now < 120


def test_a_node_back_from_the_restart_of_a_killed_run_has_to_report_first(living: Living) -> None:
    name = "demo-worker-1"
    living.cluster.set_unschedulable(name, True)
    living.cluster.installed[name] = "v1.13.8"
    # Its kubelet reports ten seconds after the Talos API responds. Until then, the Node still looks
    # Ready.
    living.cluster.boot_seconds = 0
    living.cluster.goes_down(name)
    living.cluster.clock.sleep(0)
    _upgrade(living, name, **NEW)

    assert living.cluster.nodes[name]["status"]["nodeInfo"]["bootID"] == "boot-2"
    assert living.cluster.cordoned() == []


def test_a_failed_node_that_is_skipped_stays_recorded_as_it_is(living: Living) -> None:
    living.cluster.falls_back.add("demo-cp-2")
    outs, _ = _failed(living, "demo-cp-2", **NEW)
    # The engine updates every failed resource, even a skipped node.
    outs = _upgrade(living, "demo-cp-2", outs, skip_nodes=["demo-cp-2"], **NEW)

    assert (outs["talos_version"], outs["pending"]) == ("v1.13.9", True)


# A refresh after an interrupted run


def _refreshed(living: Living, name: str, **recorded: Any) -> dict[str, Any]:
    return Owner().read(name, living.props(name, **recorded)).outs or {}


def test_a_refresh_records_the_version_that_a_node_shows(living: Living) -> None:
    name = "demo-worker-1"
    living.cluster.nodes[name]["status"]["nodeInfo"]["osImage"] = "Talos (v1.13.8)"
    outs = _refreshed(living, name)

    assert outs["talos_version"] == "v1.13.8"
    # The setting is reverted before the state shows that the upgrade happened.
    assert living.preview(Owner(), outs, living.props(name))
    assert living.said == ["Talos v1.13.8 -> v1.13.9 (drained and rebooted)"]


def test_a_refresh_finds_a_node_that_is_still_out_of_service(living: Living) -> None:
    name = "demo-worker-1"
    living.cluster.set_unschedulable(name, True)

    assert living.preview(Owner(), _refreshed(living, name), living.props(name))


@pytest.mark.parametrize("lack", ["image", "skipped", "kubeconfig"])
def test_where_a_refresh_learns_nothing_the_record_stays(living: Living, lack: str) -> None:
    name = "demo-worker-1"
    living.cluster.nodes[name]["status"]["nodeInfo"]["osImage"] = "Talos (v1.13.8)"
    props = living.props(name)
    match lack:
        case "image":
            living.cluster.nodes[name]["status"]["nodeInfo"]["osImage"] = "Some Linux 1.13.8"
        case "skipped":
            props["skip_nodes"] = [name]
        case "kubeconfig":
            del props["kubeconfig"]

    assert Owner().read(name, props).outs == props


def test_who_waits_for_another_lets_that_one_pass(living: Living) -> None:
    """
    After an interrupted run, two workers block each other. Whichever checks first, the other must
    proceed.
    """
    cluster = living.cluster
    for index in (1, 2, 3):
        taint = {"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}
        cluster.nodes[f"demo-cp-{index}"]["spec"]["taints"] = [taint]
    for name in ("demo-worker-2", "demo-worker-3"):
        cluster.set_unschedulable(name, True)
    cluster.databases = {"demo-worker-1"}
    cluster.evict = lambda *_: cluster.databases.clear()
    passed: list[bool] = []

    def another_turn() -> None:
        passed.append(loop._one_cordon_at_a_time.acquire(blocking=False))
        loop._one_cordon_at_a_time.release()
        cluster.set_unschedulable("demo-worker-2", False)

    # As long as its drain, its installation and its restart may take.
    cluster.clock.after(1800, another_turn)
    before = living.props("demo-worker-1") | {"max_unavailable": 3.0}
    recorded = _upgrade(living, "demo-worker-1", before, **NEW, max_unavailable=3.0)

    assert passed == [True]
    assert recorded["talos_version"] == "v1.13.8"
    assert cluster.cordoned() == ["demo-worker-3"]


@pytest.mark.parametrize(
    ("running", "is_chosen", "refusal"),
    [
        ("v1.14.8", False, "talosVersion is not set"),
        ("v1.15.0", True, "talosVersion: demo-worker-1"),
    ],
)
def test_a_new_type_does_not_revert_an_upgrade_by_hand_unchecked(
    living: Living, running: str, is_chosen: bool, refusal: str
) -> None:
    """Without a refresh, the preview has compared with the recorded version."""
    name = "demo-worker-1"
    wanted = {"server_type": "cpx31", "is_chosen": is_chosen}
    living.cluster.versions[name] = running

    outs = _upgrade(living, name, **wanted)

    assert living.cluster.versions[name] == running
    assert f"{name} runs Talos {running}, not v1.13.9" in living.said[-1]
    # The next preview knows it.
    with pytest.raises(OxideError, match=refusal):
        Owner().diff(name, outs, living.props(name, **wanted))


def test_the_step_of_an_unfinished_node_is_checked_from_the_talos_that_it_has_booted(
    living: Living,
) -> None:
    name = "demo-worker-1"
    living.cluster.versions[name] = "v1.14.8"
    olds = living.props(name, pending=True)

    _, reason = _failed(living, name, olds, talos_version="v1.12.9")

    assert "Talos v1.14.8 cannot go directly to v1.12.9" in reason
    assert _done(living) == []


def test_a_schematic_that_is_not_booted_is_named(living: Living) -> None:
    _, reason = _failed(living, "demo-worker-1", schematic_id="0123456789")

    assert "did not boot Talos v1.13.9 with schematic 01234567... and has rolled back" in reason


def test_one_failed_request_does_not_prove_that_the_api_is_down(living: Living) -> None:
    cluster = living.cluster
    cluster.api_down = True
    assert is_api_down(cluster, "demo-cp-1")

    cluster.clock.after(5, lambda: setattr(cluster, "api_down", False))
    assert not is_api_down(cluster, "demo-cp-1")
