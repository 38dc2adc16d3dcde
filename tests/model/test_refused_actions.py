"""A server that was powered off for an action starts again if Hetzner refuses the action."""

from dataclasses import replace

import pytest
from hcloud import APIException

from . import cloud
from .desired_settings import ClusterSpec, Pool
from .life import Life
from .program import declared_goals
from .replace_command import oxide_replace

SPEC = ClusterSpec(control_planes=3, pools={"worker": Pool(count=2)})


@pytest.fixture
def life():
    life = Life(1)
    assert life.up(SPEC).ok
    life.world.sleep(100)
    return life


def _refuse(*_arguments, **_options):
    raise APIException("forbidden", "refused", None)


@pytest.mark.parametrize("name", ["demo-worker-1", "demo-cp-2"])
@pytest.mark.parametrize(("request_", "flags"), [("rebuild", ()), ("delete", ("--new-server",))])
def test_a_server_is_powered_on_again_after_a_rejected_rebuild_or_delete(
    life, monkeypatch, name, request_, flags
):
    goals = declared_goals(SPEC.settings())
    with monkeypatch.context() as patch:
        patch.setattr(cloud._BoundServer, request_, _refuse)
        result = oxide_replace(life.engine, goals, name, *flags, typed="yes\n")

    assert result.code == 1
    assert "refused" in result.text
    assert life.world.server_named(name).on
    retry = oxide_replace(life.engine, goals, name, *flags, typed="yes\n")
    assert retry.code == 0, retry.text
    assert life.up(SPEC).ok
    assert life.world.violations == []


def test_a_server_is_powered_on_again_if_journaling_its_type_change_fails(life, monkeypatch):
    larger = replace(SPEC, pools={"worker": Pool(count=2, type=1)})
    update = cloud._BoundServer.update

    def refuse_if_off(server, **options):
        return _refuse() if server.status == "off" else update(server, **options)

    with monkeypatch.context() as patch:
        patch.setattr(cloud._BoundServer, "update", refuse_if_off)
        assert not life.up(larger).ok

    assert all(server.on for server in life.world.servers.values())
    assert life.up(larger).ok
