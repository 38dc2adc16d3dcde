"""Kubernetes upgrades that fail or wait, and the version of servers that are created meanwhile."""

import copy
from typing import Any
from unittest.mock import patch

import pytest
from hcloud import APIException

from oxide_components.clients.talos.talosctl import TalosError

from . import cloud
from .advice import advice_in
from .desired_settings import ClusterSpec, Pool
from .fake_talosctl import FakeTalosctl
from .life import Life
from .machine_config_text import with_kubernetes
from .program import declared_goals
from .state import Run
from .world import KilledError

OLD = "1.35.4"
NEW = "1.36.1"
SMALL = ClusterSpec(control_planes=1, pools={"worker": Pool(count=1)})


def _up(life: Life, version: str, spec: ClusterSpec = SMALL, **settings: Any) -> Run:
    values = {**spec.settings(), "kubernetesVersion": version, "cilium.version": "1.20.5"}
    return life.engine.up(declared_goals(values | settings))


def _started(spec: ClusterSpec = SMALL) -> Life:
    life = Life(1)
    assert _up(life, OLD, spec).ok
    life.world.sleep(100)
    return life


def _kubelets(life: Life) -> dict[str, str]:
    return {name: node.kubelet.removeprefix("v") for name, node in life.world.nodes.items()}


class Upgrades:
    """Counts the calls of `talosctl upgrade-k8s`, and ends the next one with `error`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.calls = 0
        self.error: BaseException | None = None
        real = FakeTalosctl._upgrade_k8s

        def upgrade(*args: Any) -> str:
            self.calls += 1
            output = real(*args)
            error = self.error
            self.error = None
            if error:
                raise error
            return output

        monkeypatch.setattr(FakeTalosctl, "_upgrade_k8s", upgrade)


@pytest.fixture
def upgrades(monkeypatch: pytest.MonkeyPatch) -> Upgrades:
    return Upgrades(monkeypatch)


MANIFESTS_FAIL = TalosError("talosctl upgrade-k8s: applying manifests: failed")


@pytest.mark.parametrize("error", [MANIFESTS_FAIL, KilledError()], ids=["failed", "killed"])
def test_an_upgrade_that_aborts_in_its_last_step_runs_again(
    upgrades: Upgrades, error: BaseException
) -> None:
    life = _started()
    upgrades.error = error
    assert not _up(life, NEW).ok
    with life.engine.use_fakes():
        life.engine.refresh()

    assert _up(life, NEW).ok
    assert upgrades.calls == 2
    assert _up(life, NEW).ops == []


def test_a_pause_does_not_finish_a_failed_upgrade(upgrades: Upgrades) -> None:
    life = _started()
    upgrades.error = MANIFESTS_FAIL
    assert not _up(life, NEW).ok

    assert _up(life, NEW, **{"rollout.pause": True}).ok
    assert upgrades.calls == 1
    assert _up(life, NEW).ok
    assert upgrades.calls == 2


def test_a_revert_that_fails_in_its_last_step_runs_again(upgrades: Upgrades) -> None:
    life = _started()
    for version in ("1.35.3", OLD):
        upgrades.error = MANIFESTS_FAIL
        assert not _up(life, version).ok

    assert _up(life, OLD).ok
    assert upgrades.calls == 3


def _kill_after(life: Life, nodes: int, version: str, spec: ClusterSpec) -> None:
    """Kill an upgrade to `version` once it has changed this number of nodes."""
    with patch.object(life.world, "touch", side_effect=[*[None] * nodes, KilledError]):
        assert _up(life, version, spec).killed


@pytest.mark.parametrize("is_revert_killed", [False, True])
def test_a_killed_upgrade_is_reverted_without_a_refresh(is_revert_killed: bool) -> None:
    life = _started(ClusterSpec())
    _kill_after(life, 2, NEW, ClusterSpec())
    if is_revert_killed:
        _kill_after(life, 1, OLD, ClusterSpec())
    assert set(_kubelets(life).values()) == {OLD, NEW}

    run = _up(life, OLD, ClusterSpec())

    assert run.ok
    assert set(_kubelets(life).values()) == {OLD}
    assert f"Kubernetes {OLD} (no reboot)" in str(run.announced)
    assert _up(life, OLD, ClusterSpec()).ops == []


def test_a_revert_succeeds_wherever_the_upgrade_was_killed() -> None:
    started = _started()
    versions_at_kill = set()
    for call in range(1000):
        life = copy.deepcopy(started)
        life.world.calls_until_kill = call
        if not _up(life, "1.35.5").killed:
            break
        versions_at_kill.update(_kubelets(life).values())

        assert _up(life, OLD).ok, call
        assert set(_kubelets(life).values()) == {OLD}, call
    assert versions_at_kill == {OLD, "1.35.5"}


def test_an_upgrade_that_finished_but_was_not_recorded_is_reverted() -> None:
    life = _started()
    state = copy.deepcopy(life.engine.state)
    assert _up(life, "1.35.5").ok
    life.engine.state = state

    assert _up(life, OLD).ok
    assert set(_kubelets(life).values()) == {OLD}


def test_a_killed_upgrade_that_cannot_be_reverted_names_the_version_to_set(
    upgrades: Upgrades,
) -> None:
    life = _started()
    upgrades.error = KilledError()
    assert _up(life, NEW).killed

    for _ in range(2):
        fixes = advice_in(_up(life, OLD).failures.values())
        assert f"pulumi config set kubernetesVersion {NEW}" in [fix.command for fix in fixes]
    assert _up(life, NEW).ok
    assert _up(life, NEW).ops == []


def test_a_revert_runs_upgrade_k8s_even_if_pods_still_show_the_old_version(
    upgrades: Upgrades,
) -> None:
    life = _started()
    _kill_after(life, 0, NEW, SMALL)

    assert _up(life, OLD).ok
    assert upgrades.calls == 2


def test_a_dead_worker_does_not_block_the_revert_of_the_upgrade_that_it_stopped(
    upgrades: Upgrades,
) -> None:
    life = _started()
    life.world.server_named("demo-worker-1").dead = True
    assert not _up(life, NEW).ok

    assert _up(life, OLD).ok
    assert upgrades.calls == 1
    assert _up(life, OLD).ops == []


def test_an_upgrade_does_not_start_if_its_journal_entry_is_rejected(upgrades: Upgrades) -> None:
    life = _started()
    refusal = APIException("forbidden", "read-only token", None)

    with patch.object(cloud._BoundServer, "update", side_effect=refusal):
        assert "read-only token" in str(_up(life, NEW).failures)
    assert upgrades.calls == 0


def test_the_advice_for_a_dead_first_control_plane_lets_the_upgrade_finish() -> None:
    life = _started(ClusterSpec())
    life.world.server_named("demo-cp-1").dead = True
    life.world.sleep(400)
    spec = ClusterSpec(skip=frozenset({"demo-cp-1"}))
    assert "kubectl delete node demo-cp-1" in str(_up(life, NEW, spec).failures)

    del life.world.nodes["demo-cp-1"]

    assert _up(life, NEW, spec).failures == {}
    assert set(_kubelets(life).values()) == {NEW}


GROWN = ClusterSpec(control_planes=3, pools={"worker": Pool(count=2)})


@pytest.mark.parametrize("rollout", [{"rollout.pause": True}, {"rollout.canary": ["worker"]}])
def test_new_servers_get_the_running_version_while_the_upgrade_waits(
    rollout: dict[str, Any],
) -> None:
    life = _started()

    assert _up(life, NEW, GROWN, **rollout).ok
    assert _kubelets(life) == dict.fromkeys(GROWN.nodes(), OLD)


def test_new_servers_get_the_running_version_after_an_upgrade_that_did_not_start(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def refuse(*_: Any) -> str:
        raise TalosError("talosctl upgrade-k8s: pulling images: failed")

    life = _started()
    monkeypatch.setattr(FakeTalosctl, "_upgrade_k8s", refuse)
    assert not _up(life, NEW).ok

    assert not _up(life, NEW, GROWN).ok
    assert _kubelets(life) == dict.fromkeys(GROWN.nodes(), OLD)


def test_one_run_scales_and_upgrades() -> None:
    life = _started()

    assert _up(life, NEW, GROWN).ok
    assert _kubelets(life) == dict.fromkeys(GROWN.nodes(), NEW)
    upgraded = {name for name, action in life.world.touched if action == "Kubernetes upgraded"}
    assert upgraded == set(GROWN.nodes())


def test_after_an_upgrade_new_servers_get_its_version_and_noop_runs_skip_talosctl(
    monkeypatch: pytest.MonkeyPatch, upgrades: Upgrades
) -> None:
    life = _started()
    assert _up(life, NEW).ok
    assert _up(life, NEW).ops == []
    with monkeypatch.context() as patch:
        patch.setattr(FakeTalosctl, "run", lambda *args, **_: pytest.fail(f"talosctl {args[1:]}"))
        assert _up(life, NEW).ok

    assert _up(life, NEW, GROWN).ok
    assert _kubelets(life) == dict.fromkeys(GROWN.nodes(), NEW)
    assert upgrades.calls == 1


def _upgrade_by_hand(life: Life, *names: str) -> None:
    for name in names:
        server = life.world.server_named(name)
        server.config = with_kubernetes(server.config, NEW)
        life.world.nodes[name].kubelet = f"v{NEW}"


def test_new_control_planes_get_the_version_of_a_manual_upgrade() -> None:
    life = _started()
    _upgrade_by_hand(life, *SMALL.nodes())

    assert _up(life, OLD, GROWN).ok
    assert _kubelets(life) == dict.fromkeys(GROWN.nodes(), NEW)
    assert _up(life, OLD, GROWN).ops == []


def test_a_downgrade_is_rejected_after_a_partial_manual_upgrade() -> None:
    life = _started(GROWN)
    _upgrade_by_hand(life, "demo-cp-1", "demo-worker-1")
    with life.engine.use_fakes():
        life.engine.refresh()

    run = _up(life, OLD, GROWN)

    assert run.refused
    assert f"pulumi config set kubernetesVersion {NEW}" in str(run.failures)
    assert _up(life, NEW, GROWN).ok
    assert set(_kubelets(life).values()) == {NEW}


def test_a_patch_release_does_not_undo_a_partial_manual_upgrade() -> None:
    life = _started(GROWN)
    _upgrade_by_hand(life, "demo-cp-1")

    assert "cannot be downgraded" in str(_up(life, "1.35.5", GROWN).failures)
    assert _kubelets(life)["demo-cp-1"] == NEW


def test_a_killed_upgrade_is_reverted_after_a_refresh() -> None:
    life = _started(GROWN)
    _kill_after(life, 2, NEW, GROWN)
    with life.engine.use_fakes():
        life.engine.refresh()

    assert _up(life, OLD, GROWN).ok
    assert set(_kubelets(life).values()) == {OLD}
