"""Documents of Talos 1.14 and disk encryption on running nodes, and through upgrades."""

from dataclasses import dataclass, replace
from typing import Any

from oxide_components.provider.backups import etcd_snapshot

from .advice import advice_in
from .desired_settings import Pool, Wish
from .life import Life
from .machine_config_text import is_encrypted, needs_1_14
from .program import wanted

CONTROL_PLANE = "demo-cp-1"
WORKER = "demo-worker-1"
SYSCTLS = "apiVersion: v1alpha1\nkind: SysctlConfig\nparams: {vm.swappiness: '10'}\n"


@dataclass(frozen=True, kw_only=True)
class Secure(Wish):
    """A wish with the settings that these tests change."""

    minor: int = 14
    enabled: tuple[str, ...] = ()
    has_patch: bool = False

    @property
    def talos_version(self) -> str:
        return f"v1.{self.minor}.8"

    def settings(self) -> dict[str, Any]:
        own: dict[str, Any] = {f"talos.{name}": True for name in self.enabled}
        return super().settings() | own | {"talos.patches.all": [SYSCTLS] * self.has_patch}

    def nodes(self) -> dict[str, tuple[object, ...]]:
        own = self.minor, self.enabled, self.has_patch
        return {name: (*own, *values) for name, values in super().nodes().items()}


NEW = Secure(control_planes=1, pools={"worker": Pool(count=1)}, extensions=0)
OLD = replace(NEW, minor=13)


def _started(wish: Wish) -> Life:
    life = Life(1)
    _up(life, wish)
    return life


def _up(life: Life, wish: Wish) -> None:
    life.world.sleep(100)
    life.world.touched.clear()
    run = life.up(wish)
    assert run.ok, run.failures
    assert life.world.violations == []


def _boots(life: Life) -> list[int]:
    return [server.boot for server in life.world.servers.values()]


def _configs(life: Life) -> list[str]:
    return [server.config or "" for server in life.world.servers.values()]


def test_a_newer_document_is_applied_in_service_and_isolation_with_a_reboot() -> None:
    life = _started(NEW)

    _up(life, replace(NEW, has_patch=True, enabled=("filesystemTrim",)))
    assert _boots(life) == [1, 1]
    assert all("SysctlConfig" in one and "FilesystemTrimConfig" in one for one in _configs(life))

    _up(life, replace(NEW, enabled=("workloadIsolation",)))
    for server in life.world.servers.values():
        assert "workloadIsolation: true" in (server.booted_config or "")
    life.check_repeated()


def test_newer_documents_come_and_go_together_with_the_version() -> None:
    life = _started(OLD)

    _up(life, replace(NEW, has_patch=True))
    assert all(map(needs_1_14, _configs(life)))
    life.check_repeated()

    _up(life, OLD)
    assert not any(map(needs_1_14, _configs(life)))
    life.check_agreement()


def test_a_disk_stays_encrypted_through_a_rollback_without_any_of_the_settings() -> None:
    life = _started(replace(NEW, enabled=("diskEncryption", "filesystemTrim")))

    _up(life, OLD)

    assert all(is_encrypted(one) and not needs_1_14(one) for one in _configs(life))


def test_a_node_that_waits_on_1_13_is_not_given_them() -> None:
    life = _started(OLD)
    life.world.touched.clear()
    settings = replace(NEW, has_patch=True).settings() | {"rollout.canary": ["cp"]}

    run = life.engine.up(wanted(settings))

    assert run.refused
    assert f"{WORKER} stays on Talos v1.13.8 because of rollout.canary" in str(run.failures)
    assert life.world.touched == []


def test_existing_nodes_are_encrypted_when_they_are_replaced() -> None:
    plain = replace(NEW, control_planes=3)
    life = _started(plain)
    encrypted = replace(plain, enabled=("diskEncryption",))

    _up(life, encrypted)
    advice = advice_in(one for one in life.messages if "encryption" in one)
    assert life.world.touched == []
    life.check_repeated()

    # Until then, other changes and reboots must leave the disks readable.
    _up(life, replace(encrypted, enabled=("diskEncryption", "workloadIsolation")))
    assert not any(map(is_encrypted, _configs(life)))

    assert len(advice) == 4
    for one in advice:
        one.follow(life)
    assert all(map(is_encrypted, _configs(life)))
    assert life.world.violations == []
    assert life.engine.refresh().ok
    life.check_repeated()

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
