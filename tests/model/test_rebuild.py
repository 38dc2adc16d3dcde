"""Hetzner's rebuild of a node's server, in a running cluster."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from oxide_components.clients.kubernetes import drain
from oxide_components.provider.nodes.actions import rebuild

from . import cloud
from .desired_settings import Pool, Wish
from .life import Life
from .program import wanted
from .replace_command import oxide_replace


def _started(wish: Wish) -> Life:
    life = Life(1)
    assert life.up(wish).ok
    life.world.sleep(100)
    life.world.touched.clear()
    return life


def _refusal(life: Life, name: str) -> str:
    result = oxide_replace(
        life.engine, wanted(life.wish.settings()), name, "--yes", "--erase-local-volumes"
    )
    assert (result.code, life.world.touched) == (1, []), result.text
    return " ".join(result.text.split())


def test_a_protected_server_is_not_rebuilt() -> None:
    life = _started(Wish())
    life.world.server_named("demo-worker-1").protected = True

    assert "hcloud server disable-protection" in _refusal(life, "demo-worker-1")


def test_a_control_plane_is_not_rebuilt_with_other_secrets() -> None:
    life = _started(Wish())
    other = life.world.server_named("demo-cp-2")
    other.config = other.config.replace("planted-token", "rotated")

    assert "demo-cp-2 has different secrets" in _refusal(life, "demo-cp-1")


@pytest.mark.parametrize("name", ["demo-cp-2", "demo-worker-1"])
def test_a_rebuild_does_not_restore_an_older_ca(name, monkeypatch: pytest.MonkeyPatch) -> None:
    life = _started(Wish())
    # The model's machine configs have no CA.
    monkeypatch.setattr(rebuild, "outdated_reason", lambda *_: "has a newer CA")

    assert "demo-cp-1 has a newer CA" in _refusal(life, name)


@pytest.mark.parametrize(("architecture", "disk_size"), [("arm", 0), ("x86", 999)])
def test_an_image_that_does_not_fit_erases_nothing(architecture, disk_size, monkeypatch) -> None:
    life = _started(Wish())
    image = SimpleNamespace(architecture=architecture, disk_size=disk_size)
    monkeypatch.setattr(cloud, "_image", lambda _id: image)

    assert "does not fit its server" in _refusal(life, "demo-worker-1")


@pytest.mark.parametrize("command", ["up", "replace"])
@pytest.mark.parametrize("obstacle", ["local volume", "protected"])
def test_an_obstacle_that_appears_during_the_drain_keeps_the_disk(command, obstacle, monkeypatch):
    # A restart evicts only pods with a controller.
    monkeypatch.setattr(drain, "has_controller", lambda _pod: True)
    life = _started(Wish())
    name = "demo-worker-2"
    world = life.world
    touch = life.world.touch

    def with_obstacle(node, what):
        touch(node, what)
        if what == "drained" and obstacle == "protected":
            world.server_named(name).protected = True
        elif what == "drained":
            world.local_volumes.add(name)

    monkeypatch.setattr(world, "touch", with_obstacle)
    if command == "up":
        said = life.engine.up(wanted(Wish(pools={"worker": Pool(count=1)}).settings())).failures
    else:
        said = oxide_replace(life.engine, wanted(life.wish.settings()), name, "--yes").text

    assert obstacle in " ".join(str(said).split())
    assert {what for _, what in world.touched} <= {"cordoned", "drained", "uncordoned"}


def test_a_control_plane_is_not_rebuilt_beside_a_dead_one() -> None:
    life = _started(Wish())
    life.world.server_named("demo-cp-2").dead = True

    assert "quorum without demo-cp-1 after 60 s" in _refusal(life, "demo-cp-1")


def test_the_only_control_plane_is_never_rebuilt() -> None:
    life = _started(replace(Wish(), control_planes=1))

    assert "the only control plane" in _refusal(life, "demo-cp-1")
