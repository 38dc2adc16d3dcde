"""Documents of Talos 1.14 and disk encryption on running nodes, and through upgrades."""

from dataclasses import dataclass, replace
from typing import Any

import pytest

from oxide_components.cluster.backups import etcd_snapshot
from oxide_components.provider.nodes import node as node_resource

from .advice import advice_in
from .desired_settings import ClusterSpec, Pool
from .flaws import BAD, Flaw
from .life import Life
from .machine_config_text import is_encrypted, needs_1_14
from .objects import Server
from .program import declared_goals

CONTROL_PLANE = "demo-cp-1"
WORKER = "demo-worker-1"
SYSCTLS = "apiVersion: v1alpha1\nkind: SysctlConfig\nparams: {vm.swappiness: '10'}\n"


@dataclass(frozen=True, kw_only=True)
class TalosFeatureSpec(ClusterSpec):
    """A spec with the settings that these tests change."""

    minor: int = 14
    enabled: tuple[str, ...] = ()
    has_patch: bool = False

    @property
    def talos_version(self) -> str:
        return f"v1.{self.minor}.8"

    def settings(self) -> dict[str, Any]:
        features: dict[str, Any] = {"talos.workloadIsolation": False, "talos.filesystemTrim": False}
        features |= {f"talos.{name}": True for name in self.enabled}
        return super().settings() | features | {"talos.patches.all": [SYSCTLS] * self.has_patch}

    def nodes(self) -> dict[str, tuple[object, ...]]:
        extra_values = self.minor, self.enabled, self.has_patch
        return {name: (*extra_values, *values) for name, values in super().nodes().items()}


NEW = TalosFeatureSpec(control_planes=1, pools={"worker": Pool(count=1)}, extensions=0)
OLD = replace(NEW, minor=13)


def _started(spec: ClusterSpec) -> Life:
    life = Life(1)
    _up(life, spec)
    return life


def _up(life: Life, spec: ClusterSpec) -> None:
    life.world.sleep(100)
    life.world.touched.clear()
    run = life.up(spec)
    assert run.ok, run.failures
    assert life.world.violations == []


def _boots(life: Life) -> list[int]:
    return [server.boot for server in life.world.servers.values()]


def _configs(life: Life) -> list[str]:
    return [server.config or "" for server in life.world.servers.values()]


def test_1_14_documents_apply_live_but_workload_isolation_needs_a_reboot() -> None:
    life = _started(NEW)

    _up(life, replace(NEW, has_patch=True, enabled=("filesystemTrim",)))
    assert _boots(life) == [1, 1]
    assert all(
        "SysctlConfig" in config and "FilesystemTrimConfig" in config for config in _configs(life)
    )

    _up(life, replace(NEW, enabled=("workloadIsolation",)))
    for server in life.world.servers.values():
        assert "workloadIsolation: true" in (server.booted_config or "")
    life.check_idempotent()


def test_1_14_documents_are_added_on_upgrade_and_removed_on_rollback() -> None:
    life = _started(OLD)

    _up(life, replace(NEW, has_patch=True))
    assert all(map(needs_1_14, _configs(life)))
    life.check_idempotent()

    _up(life, OLD)
    assert not any(map(needs_1_14, _configs(life)))
    life.check_consistency()


def test_a_disk_stays_encrypted_through_a_rollback_without_its_setting() -> None:
    life = _started(replace(NEW, enabled=("diskEncryption", "filesystemTrim")))

    _up(life, OLD)

    assert all(is_encrypted(config) and not needs_1_14(config) for config in _configs(life))


def test_1_14_documents_are_rejected_while_a_canary_keeps_a_node_on_1_13() -> None:
    life = _started(OLD)
    life.world.touched.clear()
    settings = replace(NEW, has_patch=True).settings() | {"rollout.canary": ["cp"]}

    run = life.engine.up(declared_goals(settings))

    assert run.refused
    assert f"{WORKER} stays on Talos v1.13.8 because of rollout.canary" in str(run.failures)
    assert life.world.touched == []


def test_existing_nodes_are_encrypted_when_they_are_replaced() -> None:
    plain = replace(NEW, control_planes=3)
    life = _started(plain)
    encrypted = replace(plain, enabled=("diskEncryption",))

    _up(life, encrypted)
    fixes = advice_in(message for message in life.messages if "encryption" in message)
    assert life.world.touched == []
    life.check_idempotent()

    # Until then, other changes and reboots must leave the disks readable.
    _up(life, replace(encrypted, enabled=("diskEncryption", "workloadIsolation")))
    assert not any(map(is_encrypted, _configs(life)))

    assert len(fixes) == 4
    for fix in fixes:
        fix.follow(life)
    assert all(map(is_encrypted, _configs(life)))
    assert life.world.violations == []
    assert life.engine.refresh().ok
    life.check_idempotent()

    _up(life, plain)
    assert all(map(is_encrypted, _configs(life)))


def test_an_encrypted_control_plane_gets_a_snapshot_before_a_new_type(monkeypatch) -> None:
    encrypted = replace(NEW, enabled=("diskEncryption",))
    life = _started(encrypted)
    server = life.world.server_named(CONTROL_PLANE)
    types = []
    monkeypatch.setattr(etcd_snapshot, "take_once", lambda *_: types.append(server.type))

    _up(life, replace(encrypted, control_plane_type=1))

    assert (types, server.type) == (["cx33"], "cx43")
    assert any("server's UUID" in message for message in life.messages)


def test_the_disks_key_is_one_warning_for_all_nodes() -> None:
    encrypted = replace(NEW, control_planes=3, enabled=("diskEncryption",))
    life = _started(encrypted)

    run = life.up(replace(encrypted, control_plane_type=1))

    assert run.ok, run.failures
    assert sum("server's UUID" in line for line in run.announced) == 1


ENCRYPTED = replace(NEW, enabled=("diskEncryption",))
LARGER = replace(ENCRYPTED, pools={"worker": Pool(count=1, type=1)})


def _refused_type_change(life: Life) -> list[str]:
    life.world.local_volumes.add(WORKER)
    life.world.touched.clear()
    run = life.engine.up(declared_goals(LARGER.settings()))
    assert f"{WORKER} stays cx33: the data of PVC default/local-{WORKER}" in str(run.failures)
    assert life.world.touched == []
    return list(run.failures.values())


@pytest.mark.parametrize("is_previewed", [True, False])
def test_local_data_keeps_the_type_of_an_encrypted_node(is_previewed, monkeypatch) -> None:
    life = _started(ENCRYPTED)
    if not is_previewed:
        monkeypatch.setattr(node_resource, "_refuse_locked_data", lambda *_: None)

    _refused_type_change(life)
    assert life.engine.last.refused == is_previewed

    assert life.engine.up(declared_goals(ENCRYPTED.settings())).ok
    assert _boots(life) == [1, 1]
    life.check_idempotent()


def test_the_printed_commands_allow_the_type_change() -> None:
    life = _started(ENCRYPTED)
    for advice in advice_in(_refused_type_change(life)):
        advice.follow(life)

    _up(life, LARGER)

    assert life.world.server_named(WORKER).type == "cx43"


def test_local_data_does_not_keep_an_encrypted_node_from_changing_back() -> None:
    life = _started(ENCRYPTED)
    _up(life, LARGER)
    life.world.local_volumes.add(WORKER)

    _up(life, ENCRYPTED)

    assert life.world.server_named(WORKER).type == "cx33"


def test_local_data_does_not_keep_the_type_of_a_node_that_is_not_encrypted_yet() -> None:
    life = _started(NEW)
    _up(life, ENCRYPTED)
    life.world.local_volumes.add(WORKER)

    _up(life, LARGER)

    assert life.world.server_named(WORKER).type == "cx43"


def _with_down_worker(outage: str) -> Life:
    life = _started(ENCRYPTED)
    server = life.world.server_named(WORKER)
    if outage == "off":
        server.on = False
    elif outage == "silent":
        server.dead = True
    else:
        life.world.flaws.append(_BreaksFirstType("type", "kubelet", WORKER))
    life.world.sleep(100)
    return life


class _BreaksFirstType(Flaw):
    def breaks(self, server: Server) -> bool:
        return server.name == self.node and server.type == "cx33"


@pytest.mark.parametrize("outage", ["off", "silent", "not Ready"])
@pytest.mark.parametrize("is_previewed", [True, False])
def test_local_data_keeps_the_type_of_a_node_that_is_down(outage, is_previewed, monkeypatch):
    life = _with_down_worker(outage)
    if not is_previewed:
        monkeypatch.setattr(node_resource, "_refuse_locked_data", lambda *_: None)

    failures = _refused_type_change(life)
    assert life.engine.last.refused == is_previewed

    for advice in advice_in(failures):
        advice.follow(life)
    life.engine.up(declared_goals(LARGER.settings()))
    assert life.world.server_named(WORKER).type == "cx43"


@pytest.mark.parametrize("outage", ["off", "not Ready"])
def test_a_new_type_repairs_an_encrypted_node_without_local_data(outage: str) -> None:
    life = _with_down_worker(outage)

    _up(life, LARGER)

    assert life.world.server_named(WORKER).type == "cx43"


def test_the_repair_reverts_a_failed_type_change_despite_local_data() -> None:
    life = _started(ENCRYPTED)
    life.world.flaws.append(Flaw("type", "boot"))
    assert not life.up(replace(ENCRYPTED, pools={"worker": Pool(count=1, type=BAD)})).ok
    life.world.local_volumes.add(WORKER)

    _up(life, ENCRYPTED)

    assert life.world.server_named(WORKER).type == "cx33"
    assert not [warning for warning in life.world.warnings if "not repaired" in warning]


def test_the_only_control_plane_gets_a_new_type_although_its_api_is_down() -> None:
    life = _started(ENCRYPTED)
    life.world.server_named(CONTROL_PLANE).on = False

    _up(life, replace(ENCRYPTED, control_plane_type=1))

    assert life.world.server_named(CONTROL_PLANE).type == "cx43"
