"""A kill, an outage or a second run meets an update: nothing is left out or done unannounced."""

from dataclasses import replace

import pytest

from oxide_components.cluster.nodes.actions import talos_upgrade

from . import fake_talosctl
from .advice import advice_in
from .desired_settings import ClusterSpec, Pool
from .flaws import talos_version
from .life import Faults, Life, kill_at

SINGLE = ClusterSpec(control_planes=1, pools={"worker": Pool(count=2)})
FEWER = replace(SINGLE, pools={"worker": Pool(count=0)})
FIRST = "demo-worker-1"
SECOND = "demo-worker-2"


def _started(spec):
    life = Life(1)
    life.skips_recovery = True
    assert life.up(spec).ok
    life.world.sleep(100)
    life.world.touched.clear()
    return life


def _actions_on(life, name):
    return [action for node, action in life.world.touched if node == name]


def _is_not_ready_while(life, monkeypatch, name, condition):
    is_ready = life.world.node_is_ready

    def patched(node):
        return is_ready(node) and not (node.name == name and condition())

    monkeypatch.setattr(life.world, "node_is_ready", patched)


@pytest.mark.parametrize("step", ["cordoned", "drained"])
def test_the_revert_of_a_killed_scale_down_uncordons_the_nodes(monkeypatch, step):
    life = _started(SINGLE)
    kill_at(life, monkeypatch, SECOND, step)
    assert life.up(FEWER).killed

    assert life.up(SINGLE).ok

    life.check_consistency()
    life.check_idempotent()


def test_a_powered_off_node_keeps_its_disk_if_its_removal_only_cordoned_it(monkeypatch):
    life = _started(SINGLE)
    kill_at(life, monkeypatch, SECOND, "drained")
    assert life.up(FEWER).killed
    life.world.server_named(FIRST).on = False

    assert life.up(SINGLE).ok

    assert _actions_on(life, FIRST) == ["cordoned", "powered on", "uncordoned"]


def test_a_failed_server_listing_fails_the_run_and_a_retry_succeeds(monkeypatch):
    life = _started(SINGLE)
    kill_at(life, monkeypatch, "demo-cp-1", "config staged")
    assert life.up(replace(SINGLE, talos=1)).killed

    run = life.up(SINGLE, Faults(listing_refusals=99))

    assert "rate_limit_exceeded" in run.failures["cluster-cp-roster"]
    assert life.up(SINGLE).ok


def test_a_preview_that_cannot_list_the_servers_names_a_possible_rebuild(monkeypatch):
    life = _started(SINGLE)
    kill_at(life, monkeypatch, SECOND, "reset")
    assert life.up(FEWER).killed
    preview = life.engine._preview

    def rate_limited(*arguments):
        life.world.listing_refusals = 99
        preview(*arguments)
        life.world.listing_refusals = 0

    monkeypatch.setattr(life.engine, "_preview", rate_limited)

    assert life.up(SINGLE).ok
    assert "rebuilt" in _actions_on(life, SECOND)


def test_a_full_etcd_stops_an_unrelated_change_at_once(monkeypatch):
    life = _started(SINGLE)
    table = fake_talosctl._table

    def with_alarm(rows):
        if rows[0][-1] == "ERRORS":
            rows[1][-1] = "memberID:1 alarm:NOSPACE"
        return table(rows)

    monkeypatch.setattr(fake_talosctl, "_table", with_alarm)
    begin = life.world.now

    run = life.up(replace(SINGLE, sysctl=1))

    assert "etcd has the alarm NOSPACE" in run.failures["cluster-cp-1"]
    assert life.world.touched == []
    assert life.world.now - begin < 60


@pytest.mark.parametrize("has_drift", [False, True], ids=["in sync", "a revert needs a reboot"])
def test_a_worker_that_fails_during_the_update_is_not_rebooted(monkeypatch, has_drift):
    life = _started(SINGLE)
    server = life.world.server_named(SECOND)
    if has_drift:
        server.config = server.config.replace("machine:\n", "machine:\n  udev: {rules: [a]}\n", 1)
    _is_not_ready_while(life, monkeypatch, SECOND, lambda: life.world.touched)

    assert not life.up(replace(SINGLE, sysctl=1)).ok

    assert server.boot == 1


def test_a_worker_that_fails_between_preview_and_update_is_not_rebooted(monkeypatch):
    life = _started(SINGLE)
    preview = life.engine._preview
    ends = [0.0]

    def before_outage(*arguments):
        preview(*arguments)
        ends[0] = life.world.now + 240

    monkeypatch.setattr(life.engine, "_preview", before_outage)
    _is_not_ready_while(life, monkeypatch, SECOND, lambda: life.world.now < ends[0])

    assert life.up(replace(SINGLE, sysctl=1)).ok

    assert _actions_on(life, SECOND) == ["config applied"]


def test_a_worker_that_recovers_before_its_reboot_is_drained(monkeypatch):
    life = _started(SINGLE)
    server = life.world.server_named(FIRST)

    def awaits_installation():
        return life.world.touched and server.installed != talos_version(1)

    _is_not_ready_while(life, monkeypatch, FIRST, awaits_installation)

    assert life.up(replace(SINGLE, talos=1)).ok

    actions = _actions_on(life, FIRST)
    assert actions.index("drained") < actions.index("upgrade")


def test_a_node_that_recovers_after_its_preparation_is_prepared_again(monkeypatch):
    life = _started(SINGLE)
    prepared = []
    prepare = talos_upgrade.prepare

    def recording(node):
        prepare(node)
        prepared.append((node.name, node.view.is_down))

    monkeypatch.setattr(talos_upgrade, "prepare", recording)
    _is_not_ready_while(life, monkeypatch, FIRST, lambda: len(prepared) == 1)

    assert life.up(replace(SINGLE, talos=1)).ok

    assert [is_down for name, is_down in prepared if name == FIRST] == [True, False]


@pytest.mark.parametrize("flag", ["--erase-local-volumes", "--new-address"])
def test_replace_rejects_a_powered_on_worker_at_once_while_the_api_is_down(monkeypatch, flag):
    life = _started(replace(SINGLE, control_planes=3))
    server = life.world.server_named(SECOND)
    server.dead = True
    monkeypatch.setattr(life.world, "serves", lambda _server: False)
    begin = life.world.now

    result = life.replace_node(SECOND, flag)

    assert result.code == 1
    assert life.world.now - begin < 120
    assert life.world.touched == []
    (advice,) = advice_in([result.text])
    assert advice.command == f"hcloud server poweroff {server.id}"
    if flag == "--erase-local-volumes":
        advice.follow(life)
        assert life.replace_node(SECOND, flag).code == 0


def test_replace_is_rejected_while_another_control_plane_is_cordoned(monkeypatch):
    life = _started(replace(SINGLE, control_planes=3))
    kill_at(life, monkeypatch, "demo-cp-1", "cordoned")
    assert life.up(replace(life.spec, udev=1)).killed

    result = life.replace_node("demo-cp-3")

    assert result.code == 1
    assert _actions_on(life, "demo-cp-3") == []
    advice_in([result.text])[0].follow(life)
    assert life.replace_node("demo-cp-3").code == 0


def test_control_planes_that_are_still_starting_are_not_reported_as_down(monkeypatch):
    life = _started(SINGLE)
    ready_at = life.world.now + 300
    _is_not_ready_while(life, monkeypatch, "demo-cp-3", lambda: life.world.now < ready_at)

    assert life.up(replace(SINGLE, control_planes=3)).ok
    assert "is down" not in str(life.world.warnings)
