"""Hetzner's rebuild of a node's server, in a running cluster."""

from dataclasses import replace

import pytest

from oxide_components.engine.properties import load
from oxide_components.errors import UntouchedError
from oxide_components.kubernetes.api import KubernetesApi
from oxide_components.nodes.actions.cluster_node import ClusterNode, DrainInputs
from oxide_components.nodes.actions.rebuild import rebuild

from .fake_talosctl import FakeTalosctl
from .life import Life
from .machine_config_text import with_kubernetes
from .program import ROSTER
from .wish import Wish
from .world import KilledError


def _started(wish: Wish) -> Life:
    life = Life(1)
    assert life.up(wish).ok
    life.world.sleep(100)
    life.world.touched.clear()
    return life


def _rebuild(life: Life, name: str, kubernetes: str = "1.35.2") -> None:
    (roster,) = (one for one in life.engine.state.resources.values() if one.type == ROSTER)
    # The API is not needed: any use of this object fails.
    api = KubernetesApi.__new__(KubernetesApi)
    node = ClusterNode(api, load(DrainInputs, roster.outputs), name)
    config = with_kubernetes(life.world.server_named(name).user_data, kubernetes)
    with life.engine.in_place():
        rebuild(node, FakeTalosctl(life.world), image_id="4711", config=config)


@pytest.mark.parametrize("is_dead", [False, True])
def test_the_rebuild_of_a_control_plane_can_be_killed_at_each_call(is_dead: bool) -> None:
    life = _started(Wish())
    world, server = life.world, life.world.server_named("demo-cp-1")
    for calls in range(200):
        server.dead, world.calls_until_kill = is_dead, calls
        member = world.member_on(server)
        try:
            _rebuild(life, server.name)
        except KilledError:
            world.calls_until_kill = None
            _rebuild(life, server.name)
        is_complete, world.calls_until_kill = world.calls_until_kill is not None, None
        world.sleep(120)
        assert world.serves(server)
        assert world.member_on(server) != member
        assert (len(world.voters()), world.violations) == (3, [])
        if is_complete:
            break
    assert 10 < calls < 199
    life.check_agreement()


def test_a_rebuilt_node_gets_the_running_kubernetes_version() -> None:
    life = _started(Wish())
    _rebuild(life, "demo-worker-1", kubernetes="1.36.1")

    life.world.sleep(120)
    assert life.world.nodes["demo-worker-1"].kubelet == "v1.35.2"


def test_a_rebuild_is_refused_before_it_does_harm() -> None:
    life = _started(Wish())
    world = life.world
    world.server_named("demo-worker-1").protected = True
    with pytest.raises(UntouchedError, match=r"disable-protection \d+ delete rebuild"):
        _rebuild(life, "demo-worker-1")

    other = world.server_named("demo-cp-2")
    config, other.config = other.config, other.config.replace("planted-token", "rotated")
    with pytest.raises(UntouchedError, match=r"demo-cp-2 has different secrets .* machine\.token"):
        _rebuild(life, "demo-cp-1")

    other.config, other.dead = config, True
    with pytest.raises(UntouchedError, match=r"quorum without demo-cp-1 after 60 s: demo-cp-2"):
        _rebuild(life, "demo-cp-1")
    assert world.touched == []


def test_the_only_control_plane_is_never_rebuilt() -> None:
    life = _started(replace(Wish(), control_planes=1))
    life.world.server_named("demo-cp-1").dead = True

    with pytest.raises(UntouchedError, match="the only control plane"):
        _rebuild(life, "demo-cp-1")
    assert life.world.touched == []
