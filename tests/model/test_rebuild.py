"""Hetzner's rebuild of a node's server, in a running cluster."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from oxide_components.cluster.nodes.actions import rebuild

from . import cloud
from .desired_settings import ClusterSpec, Pool
from .life import Life
from .program import declared_goals
from .replace_command import oxide_replace


def _started(spec: ClusterSpec) -> Life:
    life = Life(1)
    assert life.up(spec).ok
    life.world.sleep(100)
    life.world.touched.clear()
    return life


def _refusal(life: Life, name: str) -> str:
    result = oxide_replace(
        life.engine, declared_goals(life.spec.settings()), name, "--yes", "--erase-local-volumes"
    )
    assert (result.code, life.world.touched) == (1, []), result.text
    return " ".join(result.text.split())


def test_a_protected_server_is_not_rebuilt() -> None:
    life = _started(ClusterSpec())
    life.world.server_named("demo-worker-1").protected = True

    assert "hcloud server disable-protection" in _refusal(life, "demo-worker-1")


def test_a_control_plane_is_not_rebuilt_with_other_secrets() -> None:
    life = _started(ClusterSpec())
    other = life.world.server_named("demo-cp-2")
    other.config = other.config.replace("planted-token", "rotated")

    assert "demo-cp-2 has different secrets" in _refusal(life, "demo-cp-1")


@pytest.mark.parametrize("name", ["demo-cp-2", "demo-worker-1"])
def test_a_rebuild_does_not_restore_an_older_ca(name, monkeypatch: pytest.MonkeyPatch) -> None:
    life = _started(ClusterSpec())
    # The model's machine configs have no CA.
    monkeypatch.setattr(rebuild, "outdated_reason", lambda *_: "has a newer CA")

    assert "demo-cp-1 has a newer CA" in _refusal(life, name)


@pytest.mark.parametrize(("architecture", "disk_size"), [("arm", 0), ("x86", 999)])
def test_an_image_that_does_not_fit_erases_nothing(architecture, disk_size, monkeypatch) -> None:
    life = _started(ClusterSpec())
    image = SimpleNamespace(architecture=architecture, disk_size=disk_size)
    monkeypatch.setattr(cloud, "_image", lambda _id: image)

    assert "does not fit its server" in _refusal(life, "demo-worker-1")


@pytest.mark.parametrize("command", ["up", "replace"])
@pytest.mark.parametrize("obstacle", ["local volume", "protected"])
def test_a_local_volume_or_protection_added_during_the_drain_stops_the_erase(
    command, obstacle, monkeypatch
):
    life = _started(ClusterSpec())
    name = "demo-worker-2"
    world = life.world
    touch = life.world.touch

    def with_obstacle(node, action):
        touch(node, action)
        if action == "drained" and obstacle == "protected":
            world.server_named(name).protected = True
        elif action == "drained":
            world.local_volumes.add(name)

    monkeypatch.setattr(world, "touch", with_obstacle)
    if command == "up":
        output = life.engine.up(
            declared_goals(ClusterSpec(pools={"worker": Pool(count=1)}).settings())
        ).failures
    else:
        output = oxide_replace(
            life.engine, declared_goals(life.spec.settings()), name, "--yes"
        ).text

    assert obstacle in " ".join(str(output).split())
    assert {action for _, action in world.touched} <= {"cordoned", "drained", "uncordoned"}


def test_a_control_plane_is_not_rebuilt_while_another_is_down() -> None:
    life = _started(ClusterSpec())
    life.world.server_named("demo-cp-2").dead = True

    assert "quorum without demo-cp-1 after 60 s" in _refusal(life, "demo-cp-1")


def test_the_only_control_plane_is_never_rebuilt() -> None:
    life = _started(replace(ClusterSpec(), control_planes=1))

    assert "the only control plane" in _refusal(life, "demo-cp-1")
