"""Lives in which a setting breaks nodes. The last good settings bring them back."""

from dataclasses import replace

import pytest

from oxide_components.cluster.nodes.actions import readiness

from .advice import advice_in
from .cloud import GROUP
from .desired_settings import ClusterSpec, Pool
from .flaws import BAD, Flaw
from .life import Faults, Life, interrupt_at
from .machine_config_text import kubelet_version
from .small_clusters import SINGLE, THREE, WITH_POOL, assert_reverts, started, with_pool
from .steps import Step
from .stock import Stock
from .world import KilledError


def _assert_reverts_with(life: Life, good: ClusterSpec, command: str) -> None:
    """`up` stops and names the command. That command and another `up` bring the cluster back."""
    assert not life.up(good).ok
    assert "rebuilt" not in {action for _, action in life.world.touched}
    (fix,) = (advice for advice in advice_in(life.messages) if advice.command.startswith(command))
    fix.follow(life)
    assert_reverts(life, good)


def _actions_on(life: Life, name: str) -> list[str]:
    return [action for node, action in life.world.touched if node == name]


@pytest.mark.parametrize("command", [Life.refresh, Life.recover])
def test_a_bad_patch_is_reverted_after_a_refresh(command) -> None:
    life = started(WITH_POOL, Flaw("pool_udev", "kubelet"))
    assert not life.up(with_pool(WITH_POOL, pool_udev=BAD)).ok
    command(life)

    assert_reverts(life, WITH_POOL)


@pytest.mark.parametrize(
    ("flaw", "bad"),
    [
        (Flaw("udev", "etcd", "demo-cp-2"), replace(THREE, udev=BAD)),
        (Flaw("type", "boot", "demo-cp-2"), replace(THREE, control_plane_type=BAD)),
    ],
    ids=["patch", "type"],
)
def test_a_change_that_breaks_the_second_control_plane_is_reverted_there_first(
    flaw: Flaw, bad: ClusterSpec
) -> None:
    life = started(THREE, flaw)
    assert not life.up(bad).ok
    assert _actions_on(life, "demo-cp-1")
    assert not _actions_on(life, "demo-cp-3")
    life.world.touched.clear()

    assert_reverts(life, THREE)
    assert life.world.touched[0][0] == "demo-cp-2"


def test_a_typo_in_etcds_arguments_is_reverted_on_the_only_control_plane() -> None:
    life = started(SINGLE, Flaw("etcd_argument", "etcd"))
    assert not life.up(replace(SINGLE, etcd_argument=BAD)).ok
    assert not life.world.api_serves()

    assert_reverts(life, SINGLE)


def test_a_patch_that_cuts_the_kubelet_off_stops_at_the_first_worker() -> None:
    good = with_pool(WITH_POOL, count=5)
    life = started(good, Flaw("pool_sysctl", "kubelet"))

    assert not life.up(with_pool(good, pool_sysctl=BAD)).ok
    assert {name for name, _ in life.world.touched} == {"demo-a-1"}
    assert_reverts(life, good)


def test_reverted_extensions_bring_the_old_image_back() -> None:
    good = replace(SINGLE, extensions=0)
    life = started(good, Flaw("extensions", "kubelet", "demo-worker-1"))
    assert not life.up(replace(good, extensions=BAD)).ok

    assert_reverts(life, good)


def test_a_talos_version_without_an_installer_drains_nothing() -> None:
    life = started(THREE, Flaw("talos", "installer"))
    run = life.up(replace(THREE, talos=BAD))

    assert "not found" in str(run.failures)
    assert life.world.touched == []
    assert_reverts(life, THREE)


def test_type_talos_and_config_together_cost_one_drain_and_one_reboot() -> None:
    life = started(ClusterSpec())
    workers = {"worker": Pool(count=2, type=1)}

    assert life.up(ClusterSpec(control_plane_type=1, pools=workers, talos=1, udev=1)).ok
    for server in life.world.servers.values():
        actions = _actions_on(life, server.name)
        assert (actions.count("cordoned"), server.boot) == (1, 2)
    life.check_consistency()


def test_a_repair_is_reverted_if_its_run_failed_before_the_nodes_own_update() -> None:
    stays_down = Flaw("kubelet_argument", "kubelet", "demo-cp-2")
    life = started(THREE, Flaw("talos", "upgrade"), stays_down)
    # Without a Node object it is down, goes first, and cannot be marked.
    del life.world.nodes["demo-cp-2"]
    assert not life.up(replace(THREE, talos=BAD, kubelet_argument=BAD)).ok
    assert "upgrade" in _actions_on(life, "demo-cp-2")

    assert_reverts(life, THREE)


def test_a_server_of_a_failed_run_gets_the_extensions_of_the_next() -> None:
    life = Life(1)
    first = replace(SINGLE, extensions=0)
    life.world.flaws.append(Flaw("api_argument", "api"))
    assert not life.up(replace(first, api_argument=BAD)).ok
    assert life.world.server_named("demo-worker-1")

    assert_reverts(life, replace(first, extensions=1))


def test_a_new_server_gets_its_extensions_although_the_image_build_failed() -> None:
    good = replace(SINGLE, extensions=0)
    # The model builds no image for these extensions, and its other nodes can install them.
    life = started(good, Flaw("extensions", "installer", "demo-other-1"))
    grown = replace(good, extensions=BAD, pools={"worker": Pool(count=2)})

    assert life.up(grown).ok
    life.check_consistency()
    assert life.replace_node("demo-worker-1").code == 0
    life.check_consistency()


@pytest.mark.parametrize("skip", [frozenset(), frozenset({"demo-worker-1"})], ids=["", "skipped"])
def test_a_worker_that_missed_a_kubernetes_upgrade_gets_it_when_it_is_back(skip) -> None:
    life = started(SINGLE)
    newer = replace(SINGLE, kubernetes=1)
    server = life.world.server_named("demo-worker-1")
    server.dead = True
    del life.world.nodes[server.name]
    assert life.up(replace(newer, skip=skip)).ok
    life.world.boot(server)
    life.world.sleep(200)

    assert_reverts(life, newer)


def test_the_error_names_unreachable_control_planes_instead_of_the_worker() -> None:
    life = started(SINGLE)
    life.world.server_named("demo-cp-1").dead = True
    errors = str(life.up(replace(SINGLE, pools={"worker": Pool(count=2)})).failures)

    assert "control planes, and no control plane is healthy" in errors
    assert "oxide replace" not in errors
    life.settle()


def test_up_advises_recover_for_a_server_deleted_before_the_bootstrap() -> None:
    life = Life(1)
    assert not life.up(SINGLE, Faults(talos_refusals=9999)).ok
    del life.world.servers[life.world.server_named("demo-cp-1").id]

    assert not life.up(SINGLE).ok
    assert "oxide recover" in [advice.command for advice in advice_in(life.messages)]
    life.settle()


def test_a_replaced_server_that_never_booted_is_reinstalled_after_the_revert() -> None:
    life = started(WITH_POOL, Flaw("pool_udev", "boot"))
    bad = with_pool(WITH_POOL, pool_udev=BAD)
    assert not life.up(bad, replace=["demo-a-1"]).ok
    # The Node object belongs to the old server.
    assert "demo-a-1" in life.world.nodes

    _assert_reverts_with(life, WITH_POOL, "oxide replace demo-a-1")


def test_a_kubernetes_upgrade_names_the_fix_for_a_deleted_node_object() -> None:
    life = started(THREE)
    del life.world.nodes["demo-cp-1"]
    run = life.up(replace(THREE, kubernetes=1))

    (fix,) = (
        advice for advice in advice_in(run.failures.values()) if "--refresh" in advice.command
    )
    fix.follow(life)
    life.check_consistency()


def test_control_planes_that_a_revert_removes_still_count_for_the_repair() -> None:
    life = started(THREE, Flaw("talos", "boot"))
    assert not life.up(replace(THREE, talos=BAD)).ok
    assert not life.up(replace(SINGLE, talos=BAD)).ok

    _assert_reverts_with(life, SINGLE, "oxide replace demo-cp-1")


def test_a_bad_patch_is_reverted_after_a_first_run_without_enough_servers() -> None:
    life = Life(2)
    life.world.flaws.append(Flaw("etcd_argument", "etcd"))
    life.world.stock = Stock(servers=2)
    assert not life.up(replace(THREE, etcd_argument=BAD)).ok
    assert life.world.server_named("demo-cp-1")
    life.world.sleep(100)
    life.world.stock = Stock()

    assert_reverts(life, THREE)


@pytest.mark.parametrize("spec", [SINGLE, THREE], ids=["one", "three"])
def test_new_control_planes_that_do_not_boot_on_their_type_get_a_different_one(
    spec: ClusterSpec,
) -> None:
    life = Life(1)
    life.world.flaws.append(Flaw("type", "boot"))
    run = life.up(replace(spec, control_plane_type=BAD))
    assert "set a different controlPlaneServerType" in str(run.failures)

    assert_reverts(life, spec)


@pytest.mark.parametrize("count", [3, 5])
def test_a_scale_down_without_the_first_control_plane_advises_recover_first(count: int) -> None:
    life = started(before := replace(SINGLE, control_planes=count))
    del life.world.servers[life.world.server_named("demo-cp-1").id]
    fewer = replace(SINGLE, control_planes=count - 2)
    errors = str(life.up(fewer).failures)

    assert f"Set controlPlanes back to {count} and run `oxide recover`" in errors
    assert life.world.touched == []
    life.refresh()
    assert life.up(before).ok
    assert_reverts(life, fewer)


def test_a_server_whose_deletion_has_failed_is_recovered_when_it_is_wanted_again() -> None:
    life = started(WITH_POOL)
    assert not life.up(with_pool(WITH_POOL, count=1), Faults(cloud_refusals=1)).ok
    assert not life.up(WITH_POOL).ok

    (fix,) = (advice for advice in advice_in(life.messages) if "demo-a-2" in advice.message)
    fix.follow(life)
    life.check_consistency()


def test_a_renamed_placement_group_is_deleted_in_the_run_after_its_servers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    life = started(with_pool(WITH_POOL, count=1))
    second = with_pool(WITH_POOL, count=1, generation=2)
    with monkeypatch.context() as patch:
        interrupt_at(life, patch, "demo-a-1", "server deleted")
        assert life.up(second).interrupted
    assert sum(kind == GROUP for kind, _ in life.world.objects) == 4

    assert_reverts(life, second)


def test_a_scale_up_succeeds_after_a_refresh_during_an_api_outage() -> None:
    life = started(SINGLE)
    life.world.api_refusals = 9999
    life.refresh()

    assert_reverts(life, THREE)


def test_a_taint_of_a_killed_run_is_reverted(monkeypatch: pytest.MonkeyPatch) -> None:
    life = started(WITH_POOL)
    touch = life.world.touch

    def killing(name: str, action: str) -> None:
        touch(name, action)
        if action == "tainted":
            life.world.calls_until_kill = 0

    with monkeypatch.context() as patch:
        patch.setattr(life.world, "touch", killing)
        assert life.up(with_pool(WITH_POOL, taint=1)).killed
    assert life.world.nodes["demo-a-1"].taints
    life.spec = WITH_POOL

    assert_reverts(life, WITH_POOL)


@pytest.mark.parametrize("is_upgraded", [False, True])
def test_a_new_worker_gets_the_running_kubernetes_while_talos_is_unreachable(
    is_upgraded: bool,
) -> None:
    life = started(SINGLE)
    newer = replace(SINGLE, kubernetes=1, sysctl=1)
    assert life.up(newer, Faults(apply_refusals=0 if is_upgraded else 9)).ok == is_upgraded
    more = replace(newer, pools={"worker": Pool(count=2)})
    life.up(more, Faults(talos_refusals=9999))

    config = life.world.server_named("demo-worker-2").config
    assert kubelet_version(config) == ("v1.35.3" if is_upgraded else "v1.35.2")
    assert_reverts(life, more)


def test_a_new_worker_does_not_get_the_version_of_a_reverted_upgrade() -> None:
    life = started(SINGLE)
    assert not life.up(replace(SINGLE, kubernetes=1, sysctl=1), Faults(apply_refusals=9)).ok

    assert_reverts(life, replace(SINGLE, pools={"worker": Pool(count=2)}))


def test_a_type_change_behind_a_closed_firewall_touches_no_node() -> None:
    life = started(THREE)
    good = replace(THREE, sysctl=1)
    assert life.up(good).ok
    life.world.touched.clear()
    closed = Faults(talos_refusals=10**6, api_refusals=10**6)

    assert not life.up(replace(good, control_plane_type=1), closed).ok
    assert life.world.touched == []
    assert_reverts(life, good)


def test_a_node_whose_first_update_fails_still_gets_the_new_extensions() -> None:
    life = Life(1)
    first = replace(SINGLE, extensions=0)
    assert not life.up(first, Faults(talos_refusals=9999)).ok
    second = replace(first, extensions=1)
    server = life.world.server_named("demo-worker-1")
    server.dead = True
    assert not life.up(second).ok
    life.world.boot(server)
    life.world.sleep(100)

    assert_reverts(life, second)


def test_a_removed_control_plane_with_a_bad_type_comes_back_with_the_good_one() -> None:
    life = started(THREE, Flaw("type", "boot", "demo-cp-3"))
    assert not life.up(replace(THREE, control_plane_type=BAD)).ok
    assert not life.up(replace(SINGLE, control_plane_type=BAD), Faults(apply_refusals=9)).ok
    assert not life.world.server_named("demo-cp-3").on

    assert_reverts(life, THREE)


def test_a_control_plane_that_breaks_during_a_scale_down_is_repaired_by_the_next_run() -> None:
    five = replace(SINGLE, control_planes=5)
    life = started(five, Flaw("sysctl", "etcd", "demo-cp-3", after_reboot=True))
    assert life.up(replace(five, sysctl=BAD)).ok
    server = life.world.server_named("demo-cp-3")
    server.dead = True
    life.world.sleep(100)
    assert not life.up(THREE).ok
    life.world.boot(server)
    life.world.sleep(100)

    assert_reverts(life, THREE)


def test_a_control_plane_that_hangs_in_a_new_cluster_is_replaced() -> None:
    life = Life(1)
    bad = replace(THREE, extensions=0, api_argument=BAD)
    life.world.flaws += [Flaw("api_argument", "api"), Flaw("talos", "boot", "demo-cp-1")]
    assert not life.up(bad).ok
    assert not life.up(replace(bad, talos=BAD)).ok

    _assert_reverts_with(life, replace(THREE, extensions=0), "oxide replace demo-cp-1")


def test_a_dead_worker_being_removed_does_not_block_its_pools_update() -> None:
    life = started(replace(SINGLE, pools={"worker": Pool(count=2)}))
    life.world.server_named("demo-worker-2").dead = True
    life.world.sleep(100)

    assert_reverts(life, replace(WITH_POOL, sysctl=1))


def test_up_advises_a_refresh_if_a_worker_waits_for_a_deleted_server() -> None:
    life = Life(1)
    spec = replace(SINGLE, pools={"worker": Pool(count=2)})
    assert not life.up(spec, Faults(api_refusals=9999)).ok
    life.world.server_named("demo-worker-1").dead = True
    assert not life.up(spec).ok
    del life.world.servers[life.world.server_named("demo-worker-2").id]
    life.world.boot(life.world.server_named("demo-worker-1"))
    life.world.sleep(100)

    (fix,) = (
        advice
        for advice in advice_in(life.up(spec).failures.values())
        if "--refresh" in advice.command
    )
    fix.follow(life)
    life.check_consistency()


def test_the_advice_to_replace_a_node_lifts_its_protection() -> None:
    life = started(SINGLE)
    server = life.world.server_named("demo-worker-1")
    server.dead = server.protected = True
    run = life.up(replace(SINGLE, sysctl=1))

    (fix,) = (
        advice for advice in advice_in(run.failures.values()) if "oxide replace" in advice.command
    )
    fix.follow(life)
    life.settle()


@pytest.mark.parametrize("count", [2, 3], ids=["same nodes", "more nodes"])
def test_a_replaced_worker_whose_server_is_deleted_leaves_kubernetes(count: int) -> None:
    life = started(WITH_POOL)
    second = replace(WITH_POOL, pools={**WITH_POOL.pools, "worker": Pool(count=1, generation=2)})
    assert not life.up(with_pool(second, pool_sysctl=1), Faults(apply_refusals=9)).ok
    del life.world.servers[life.world.server_named("demo-worker-1").id]
    life.world.sleep(100)

    assert_reverts(life, with_pool(replace(second, udev=1), count=count))


def test_a_type_that_hetzner_rejects_in_a_repair_costs_no_second_restart() -> None:
    life = started(SINGLE)
    server = life.world.server_named("demo-worker-1")
    server.dead = True
    life.world.sleep(100)
    life.world.stock = Stock(capacity={"cx43": 0})
    run = life.up(replace(SINGLE, pools={"worker": Pool(count=1, type=1)}))

    assert "resource_unavailable" in str(run.failures)
    assert server.boot == 2
    assert_reverts(life, SINGLE)


def test_bad_extensions_are_reverted_on_a_node_that_the_first_revert_has_skipped() -> None:
    good = replace(SINGLE, pools={"worker": Pool(count=2)}, extensions=0)
    life = Life(1)
    life.world.flaws += (Flaw("extensions", "kubelet", "demo-worker-2"),)
    assert not life.up(replace(good, extensions=BAD)).ok
    life.up(replace(good, skip=frozenset({"demo-worker-1", "demo-worker-2"})))

    assert_reverts(life, good)


def test_a_control_plane_that_was_unreachable_during_the_revert_is_repaired_later() -> None:
    life = started(SINGLE, Flaw("udev", "api"))
    assert not life.up(replace(SINGLE, udev=BAD)).ok
    assert not life.up(replace(SINGLE, udev=BAD, pools={"worker": Pool(count=1, generation=2)})).ok
    server = life.world.server_named("demo-cp-1")
    server.dead = True
    assert not life.up(SINGLE).ok
    life.world.boot(server)
    life.world.sleep(100)

    assert_reverts(life, SINGLE)


def test_a_replacement_whose_upgrade_fails_is_reverted_without_a_refresh() -> None:
    life = started(THREE, Flaw("talos", "upgrade"))
    assert not life.up(replace(THREE, talos=BAD)).ok
    assert "has rolled back" in life.replace_node("demo-cp-3").text

    assert_reverts(life, THREE)


def test_a_repair_that_failed_is_not_repeated_once_the_control_planes_are_healthy() -> None:
    life = Life(31561)
    life.world.flaws.append(Flaw("type", "etcd", "demo-cp-3"))
    assert not life.up(replace(THREE, control_plane_type=BAD)).ok
    assert not life.up(replace(WITH_POOL, control_planes=3, control_plane_type=BAD)).ok
    life.world.server_named("demo-cp-2").dead = True

    _assert_reverts_with(life, THREE, "hcloud server poweroff")


def test_up_finishes_a_killed_change_after_a_refresh_during_an_api_outage(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    life = started(SINGLE)
    changed = replace(SINGLE, etcd_argument=1)

    def killed(_node) -> None:
        raise KilledError

    with monkeypatch.context() as patched:
        patched.setattr(readiness, "finish", killed)
        assert life.up(changed).killed
    life.world.api_refusals = 1000
    assert life.engine.refresh().ok
    life.world.api_refusals = 0
    life.killed = False

    assert_reverts(life, changed)


def test_up_advises_recover_if_a_repair_needs_a_deleted_servers_etcd_member() -> None:
    life = Life(30632)
    life.world.flaws.append(Flaw("type", "kubelet", "demo-cp-1"))
    assert not life.up(replace(THREE, control_plane_type=BAD)).ok
    del life.world.servers[life.world.server_named("demo-cp-2").id]

    assert not life.up(THREE).ok

    assert "`oxide recover`" in str(life.messages)
    life.settle()


@pytest.mark.parametrize("spare_servers", range(4))
def test_a_scale_up_beyond_the_quota_is_reverted_in_one_run(spare_servers: int) -> None:
    life = started(SINGLE)
    life.world.stock = Stock(servers=2 + spare_servers)
    assert not life.up(replace(SINGLE, control_planes=5)).ok
    life.world.sleep(100)

    assert_reverts(life, SINGLE)


def test_the_only_control_plane_of_a_new_cluster_gets_its_type_before_a_pool_is_removed() -> None:
    life = Life(1)
    life.world.flaws.append(Flaw("type", "boot"))
    assert not life.up(replace(WITH_POOL, control_plane_type=BAD)).ok

    assert_reverts(life, SINGLE)


def _without_api_and_one_member() -> Life:
    life = Life(1)
    bad = replace(THREE, udev=BAD)
    life.world.flaws += [Flaw("udev", "api"), Flaw("sysctl", "boot", "demo-cp-2", True)]
    assert not life.up(bad).ok
    assert not life.up(replace(bad, sysctl=BAD)).ok
    assert life.world.hangs(life.world.server_named("demo-cp-2"))
    life.world.touched.clear()
    return life


def test_a_control_plane_that_hangs_is_replaced_although_no_api_server_works() -> None:
    life = _without_api_and_one_member()

    _assert_reverts_with(life, THREE, "oxide replace demo-cp-2 --erase-local-volumes")


def test_without_an_api_server_a_replacement_needs_consent_to_erase_local_volumes() -> None:
    life = _without_api_and_one_member()
    assert not life.up(THREE).ok

    refused = life.replace_node("demo-cp-2")

    assert "cannot check whether it has local PersistentVolumes" in refused.text
    assert "`oxide replace demo-cp-2 --erase-local-volumes`" in refused.text
    assert life.world.server_named("demo-cp-2").etcd_data


def test_up_advises_recover_if_a_new_cluster_lost_its_first_server() -> None:
    life = Life(1)
    life.world.flaws.append(Flaw("api_argument", "api"))
    assert not life.up(replace(THREE, api_argument=BAD)).ok
    del life.world.servers[life.world.server_named("demo-cp-1").id]

    (fix,) = (
        advice
        for advice in advice_in(life.up(THREE).failures.values())
        if "recover" in advice.command
    )
    fix.follow(life)
    life.check_consistency()


def test_a_brief_api_outage_does_not_repeat_a_finished_change() -> None:
    life = started(SINGLE)
    changed = replace(SINGLE, api_argument=1)
    # The repairs cannot reach the node, and its own update succeeds later in the run.
    assert life.up(changed, Faults(talos_refusals=21)).ok
    life.world.touched.clear()

    assert life.up(changed, Faults(api_refusals=30)).ok

    assert life.world.touched == []


def test_a_worker_without_a_node_object_does_not_block_the_update_of_its_pool() -> None:
    good = replace(SINGLE, pools={"worker": Pool(count=2)})
    life = started(good)
    life.world.stock = Stock(capacity={"cx43": 1})
    assert not life.up(replace(good, pools={"worker": Pool(count=2, type=1)})).ok
    del life.world.nodes["demo-worker-2"]

    assert_reverts(life, good)


@pytest.mark.parametrize("powers_off", [False, True])
def test_a_bad_type_is_reverted_before_any_run_has_reached_the_bootstrap(powers_off: bool) -> None:
    """The first revert has no evidence that the silent server holds no data, and must stop."""
    life = Life(20300340)
    Step(action="change stock", value=15).on(life)
    flaw = Flaw("type", "boot", "demo-cp-2")
    Step(action="control_plane_type", value=BAD, flaw=flaw).on(life)
    life.world.stock = Stock()
    life.world.sleep(200)
    life.world.touched.clear()
    good = life.good_spec(full_revert=False)

    assert "demo-cp-2 still has its old server type" in str(life.up(good).failures)
    assert "demo-cp-2" not in {name for name, _ in life.world.touched}
    (advice,) = (advice for advice in advice_in(life.messages) if "poweroff" in advice.command)
    if powers_off:
        advice.follow(life)

    assert life.up(good).ok
    life.check_consistency()
