"""`pulumi up` erases no disk of a wanted node. It names one `oxide replace` command instead."""

from dataclasses import replace

import pytest

from oxide_components.cluster.nodes import journal

from .advice import Advice, advice_in
from .desired_settings import Pool
from .disruption_invariants import ERASES
from .fake_kubernetes import FakeKubernetesApi
from .flaws import BAD, Flaw
from .life import Faults, Life, interrupt_at
from .small_clusters import SINGLE, THREE, WITH_POOL, assert_reverts, started, with_pool

TWO_WORKERS = replace(SINGLE, pools={"worker": Pool(count=2)})


def _erased(life: Life) -> list[str]:
    return [name for name, action in life.world.touched if action in ERASES]


def _replace_advice(messages) -> Advice:
    (fix,) = (advice for advice in advice_in(messages) if "oxide replace" in advice.command)
    return fix


def _after_two_bad_upgrades(good, *hanging: str) -> Life:
    """The first hangs the worker. The second brings new extensions, which hang a control plane."""
    life = started(good, Flaw("talos", "boot", hanging[0]), Flaw("extensions", "boot", hanging[1]))
    assert not life.up(replace(good, talos=BAD)).ok
    assert not life.up(replace(good, talos=BAD, extensions=BAD)).ok
    life.world.touched.clear()
    return life


@pytest.mark.parametrize("control_plane", ["demo-cp-1", "demo-cp-2"])
def test_a_rollback_names_all_nodes_that_hang_in_one_command(control_plane: str) -> None:
    good = replace(THREE, extensions=0)
    life = _after_two_bad_upgrades(good, "demo-worker-1", control_plane)

    run = life.up(good)

    assert life.world.touched == []
    fix = _replace_advice(run.failures.values())
    assert fix.command == f"oxide replace {control_plane} demo-worker-1"
    fix.follow(life)
    assert _erased(life) == [control_plane, "demo-worker-1"]
    assert_reverts(life, good)


def test_replace_prints_the_talos_version_and_config_source() -> None:
    life = started(SINGLE, Flaw("talos", "boot", "demo-worker-1"))
    assert not life.up(replace(SINGLE, talos=BAD)).ok
    assert not life.up(SINGLE).ok

    output = life.replace_node("demo-worker-1").text

    assert (
        f"Talos {life.spec.talos_version} and the machine config of the last `pulumi up`" in output
    )


def test_a_node_that_hangs_after_a_killed_run_is_replaced(monkeypatch: pytest.MonkeyPatch) -> None:
    life = started(WITH_POOL, Flaw("pool_udev", "boot"))
    touch = life.world.touch

    def killing(name: str, action: str) -> None:
        touch(name, action)
        if action == "reboot":
            life.world.calls_until_kill = 20

    with monkeypatch.context() as patch:
        patch.setattr(life.world, "touch", killing)
        assert life.up(with_pool(WITH_POOL, pool_udev=BAD)).killed
    life.killed = False
    life.world.sleep(1000)

    run = life.up(WITH_POOL)

    assert _erased(life) == []
    _replace_advice(run.failures.values()).follow(life)
    assert_reverts(life, WITH_POOL)


def test_new_nodes_that_never_booted_are_fixed_by_the_advised_replace() -> None:
    life = started(SINGLE, Flaw("pool_udev", "boot"))
    assert not life.up(with_pool(WITH_POOL, pool_udev=BAD)).ok
    assert not life.up(WITH_POOL).ok

    fix = _replace_advice(life.engine.last.failures.values())
    assert fix.command == "oxide replace demo-a-1 demo-a-2"
    fix.follow(life)
    assert_reverts(life, WITH_POOL)


@pytest.mark.parametrize("is_off", [False, True], ids=["cut off", "off"])
def test_a_node_without_a_node_object_keeps_its_disk(is_off: bool) -> None:
    life = started(TWO_WORKERS)
    server = life.world.server_named("demo-worker-2")
    server.dead = True
    server.on = not is_off
    life.world.sleep(600)
    del life.world.nodes["demo-worker-2"]

    assert life.up(replace(TWO_WORKERS, sysctl=1)).ok == is_off

    assert _erased(life) == []


@pytest.mark.parametrize("node_state", ["drained", "deleted"])
def test_a_replaced_worker_that_the_user_has_powered_off_keeps_its_disk(node_state: str) -> None:
    life = started(TWO_WORKERS)
    second = replace(SINGLE, pools={"worker": Pool(count=2, generation=2)})
    assert not life.up(second, Faults(no_stock=9)).ok
    life.world.server_named("demo-worker-2").on = False
    if node_state == "deleted":
        del life.world.nodes["demo-worker-2"]
    else:
        life.world.nodes["demo-worker-2"].cordoned = True
        life.cordoned_by_hand.add("demo-worker-2")
    life.world.sleep(100)

    assert_reverts(life, TWO_WORKERS)
    assert "demo-worker-2" not in _erased(life)


def test_a_replaced_worker_that_oxide_has_wiped_is_rebuilt(monkeypatch: pytest.MonkeyPatch) -> None:
    life = started(TWO_WORKERS)
    interrupt_at(life, monkeypatch, "demo-worker-2", "Node object deleted")
    assert not life.up(replace(SINGLE, pools={"worker": Pool(count=2, generation=2)})).ok

    assert_reverts(life, TWO_WORKERS)

    assert ("demo-worker-2", "rebuilt") in life.world.touched
    assert not any(journal.LABEL in server.labels for server in life.world.servers.values())


def test_a_removal_label_alone_erases_no_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    life = started(TWO_WORKERS)
    server = life.world.server_named("demo-worker-2")
    interrupt_at(life, monkeypatch, "demo-worker-2", "cordoned")
    assert not life.up(SINGLE).ok
    server.labels[journal.LABEL] = journal.Do.REMOVE
    server.dead = True
    life.world.sleep(100)

    assert not life.up(TWO_WORKERS).ok

    assert _erased(life) == []


def test_several_healthy_nodes_are_replaced_one_at_a_time() -> None:
    life = started(replace(THREE, pools={"worker": Pool(count=2)}))
    names = ["demo-cp-2", "demo-cp-1", "demo-worker-1", "demo-worker-2"]

    assert life.replace_node(*names[2:], *names[:2]).code == 0

    steps = [
        node_action
        for node_action in life.world.touched
        if node_action[1] in ("cordoned", "uncordoned")
    ]
    assert steps == [(name, action) for name in names for action in ("cordoned", "uncordoned")]
    life.check_consistency()


@pytest.mark.parametrize("flags", [(), ("--new-server",)])
def test_two_of_five_control_planes_that_hang_are_replaced(flags) -> None:
    life = started(replace(SINGLE, control_planes=5))
    for name in (names := ["demo-cp-2", "demo-cp-4"]):
        life.world.server_named(name).dead = True
    life.world.sleep(100)

    result = life.replace_node(*names, *flags)

    assert result.code == 0, result.text
    life.check_consistency()


def test_the_advice_to_resume_a_replace_omits_finished_nodes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    life = started(TWO_WORKERS)
    interrupt_at(life, monkeypatch, "demo-worker-2", "powered off")
    stopped = life.replace_node("demo-worker-1", "demo-worker-2")

    fix = _replace_advice([stopped.text])
    assert fix.command == "oxide replace demo-worker-2"
    fix.follow(life)
    life.check_consistency()


def test_replace_touches_no_node_if_one_name_is_unknown() -> None:
    life = started(TWO_WORKERS)

    assert "demo-worker-9 is not a node" in life.replace_node("demo-worker-1", "demo-worker-9").text
    assert life.world.touched == []


def test_errors_advise_a_snapshot_restore_after_quorum_loss() -> None:
    life = started(SINGLE, Flaw("udev", "boot"))
    assert not life.up(replace(SINGLE, udev=BAD)).ok

    for output in (str(life.up(SINGLE).failures), life.replace_node("demo-cp-1").text):
        assert "restore an etcd snapshot" in output
        assert "oxide replace" not in output
        assert "destroy" not in output


def test_errors_advise_a_destroy_if_nodes_hang_before_the_bootstrap() -> None:
    life = Life(1)
    life.world.flaws.append(Flaw("udev", "boot"))
    assert not life.up(replace(THREE, udev=BAD)).ok
    assert not life.up(THREE).ok

    for output in (str(life.messages), life.replace_node("demo-cp-1").text):
        assert "`pulumi destroy`" in output
        assert "restore" not in output
    assert life.engine.destroy().ok
    assert life.world.servers == {}


def test_volumes_of_other_csi_drivers_only_cause_a_warning(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    life = started(TWO_WORKERS)
    items = FakeKubernetesApi.items
    volumes = [
        {
            "spec": {"csi": {"driver": driver}, "claimRef": {"namespace": "db", "name": name}},
            "status": {"phase": "Bound"},
        }
        for name, driver in (("replicated", "driver.longhorn.io"), ("cloud", "csi.hetzner.cloud"))
    ]
    monkeypatch.setattr(
        FakeKubernetesApi,
        "items",
        lambda api, path: volumes if path.endswith("/persistentvolumes") else items(api, path),
    )
    warning = "PVC db/replicated does not use Hetzner's CSI driver"

    replaced = life.replace_node("demo-worker-1", "--yes")
    removed = life.up(SINGLE)

    assert (replaced.code, removed.ok) == (0, True)
    assert warning in replaced.text
    assert warning in str(removed.announced)


def test_a_removal_that_an_earlier_run_has_deferred_is_announced_again() -> None:
    life = started(SINGLE)
    second = replace(SINGLE, pools={"worker": Pool(count=1, generation=2)})
    assert not life.up(second, Faults(no_stock=9)).ok

    run = life.up(second)

    assert run.ok
    assert "demo-worker-1 will be removed" in str(run.announced)


def test_the_upgrade_of_a_server_that_an_earlier_run_has_replaced_is_announced() -> None:
    good = replace(THREE, extensions=0)
    life = started(good, Flaw("extensions", "kubelet", "demo-cp-1"))
    assert not life.up(replace(good, extensions=BAD), replace=["demo-worker-1"]).ok

    assert_reverts(life, good)

    assert ("demo-worker-1", "upgrade") in life.world.touched
