"""A node that does not answer may be healthy, so `pulumi up` stops it only on evidence."""

from dataclasses import replace

import pytest

from oxide_components.cluster.nodes.actions import server_type

from .advice import advice_in
from .desired_settings import Pool
from .flaws import BAD, Flaw
from .life import Faults, Life
from .program import declared_goals
from .small_clusters import SINGLE, THREE, assert_reverts, started

BOTH_APIS = ("Talos", "Kubernetes")
CHANGES = {
    "type": {"control_plane_type": 1},
    "worker type": {"pools": {"worker": Pool(count=1, type=1)}},
    "version": {"talos": 1},
    "patch": {"udev": 1},
    "live patch": {"api_argument": 1},
    "count": {"pools": {"worker": Pool(count=0)}},
}


@pytest.mark.parametrize("good", [SINGLE, THREE], ids=["one", "three"])
@pytest.mark.parametrize("apis", [BOTH_APIS, ("Talos",), ("Kubernetes",)], ids=" and ".join)
def test_an_operator_who_is_locked_out_changes_no_node(good, apis) -> None:
    life = started(good)

    for name, change in CHANGES.items():
        for _ in range(2):
            assert not life.up(replace(good, **change), Faults(locked_out=apis)).ok, name
            assert life.world.touched == [], name
    assert_reverts(life, good)


def test_a_locked_out_update_touches_no_node_after_a_locked_out_refresh() -> None:
    life = started(SINGLE)
    life.world.server_named("demo-cp-1").type = "cx53"
    life.world.locked_out = BOTH_APIS
    life.refresh()

    assert not life.up(replace(SINGLE, control_plane_type=1), Faults(locked_out=BOTH_APIS)).ok
    assert life.world.touched == []


def test_a_locked_out_revert_of_a_finished_type_change_touches_no_node() -> None:
    life = started(SINGLE)
    assert life.up(replace(SINGLE, control_plane_type=1)).ok
    life.world.touched.clear()

    assert not life.up(SINGLE, Faults(locked_out=BOTH_APIS)).ok
    assert life.world.touched == []


def test_a_locked_out_type_change_touches_no_node_after_a_slow_bootstrap() -> None:
    life = _started_slowly()

    assert not life.up(replace(THREE, control_plane_type=1), Faults(locked_out=BOTH_APIS)).ok
    assert life.world.touched == []


def _started_slowly():
    life = Life(1)
    assert not life.up(THREE, Faults(locked_out=BOTH_APIS)).ok
    assert any(
        "bootstrap" in server.labels.get("oxide/change", "")
        for server in life.world.servers.values()
    )
    assert not life.up(THREE, Faults(locked_out=("Kubernetes",))).ok
    assert life.world.bootstrapped
    life.world.touched.clear()
    return life


def test_a_lockout_during_a_type_change_shuts_down_no_control_plane(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    life = started(THREE, Flaw("kubelet_argument", "kubelet", "demo-cp-1"))
    assert not life.up(replace(THREE, kubelet_argument=BAD)).ok
    life.world.server_named("demo-cp-3").dead = True
    life.world.touched.clear()
    prepare = server_type.prepare

    def locking_out(*arguments):
        life.world.locked_out = BOTH_APIS
        return prepare(*arguments)

    monkeypatch.setattr(server_type, "prepare", locking_out)

    assert not life.up(replace(THREE, kubelet_argument=BAD, control_plane_type=1)).ok
    assert "shut down" not in {action for _, action in life.world.touched}


def test_a_control_plane_that_recovers_during_a_lockout_is_not_rebooted() -> None:
    life = started(SINGLE, Flaw("api_argument", "api"))
    assert not life.up(replace(SINGLE, api_argument=BAD)).ok

    assert not life.up(SINGLE, Faults(locked_out=("Kubernetes",))).ok

    assert life.world.api_serves()
    assert life.world.server_named("demo-cp-1").boot == 1


def test_an_unreachable_api_server_is_updated_after_the_advised_poweroff() -> None:
    life = started(SINGLE)
    changed = replace(SINGLE, api_argument=1)
    locked_out = Faults(locked_out=("Kubernetes",))
    assert not life.up(changed, locked_out).ok
    (fix,) = (advice for advice in advice_in(life.messages) if "poweroff" in advice.command)
    server = life.world.servers[fix.command.split()[-1]]

    server.on = False
    life.world.locked_out = locked_out.locked_out
    life.engine.up(declared_goals(changed.settings()))

    assert server.on
    assert "api-1" in server.config


def test_a_server_that_the_user_powers_off_gets_its_type() -> None:
    life = started(THREE, Flaw("type", "boot", "demo-cp-2"))
    assert not life.up(replace(THREE, control_plane_type=BAD)).ok
    other = life.world.server_named("demo-cp-3")
    other.dead = True
    life.world.touched.clear()
    assert not life.up(THREE).ok
    assert life.world.server_named("demo-cp-2").type == "cpx42"

    (fix,) = (advice for advice in advice_in(life.messages) if "poweroff" in advice.command)
    fix.follow(life)
    life.up(THREE)

    assert life.world.server_named("demo-cp-2").type == "cx33"
    assert life.world.has_quorum()


def test_a_skipped_server_that_is_off_stays_off() -> None:
    life = started(SINGLE)
    life.world.server_named("demo-worker-1").on = False
    life.world.sleep(100)
    changed = replace(SINGLE, skip=frozenset({"demo-worker-1"}), **CHANGES["worker type"])

    assert life.up(changed).ok
    assert life.world.touched == []


def test_a_reboot_that_the_preview_did_not_show_waits_for_the_next_run() -> None:
    life = started(SINGLE)
    server = life.world.server_named("demo-worker-1")
    # A change by hand, whose revert needs a reboot.
    server.config = server.config.replace("machine:\n", "machine:\n  udev: {rules: [own]}\n", 1)
    changed = replace(SINGLE, sysctl=1)

    assert "which the preview did not show" in str(life.up(changed).failures)
    assert server.boot == 1
    assert_reverts(life, changed)
    assert server.boot == 2
