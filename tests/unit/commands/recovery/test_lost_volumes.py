"""`oxide recover` does not refresh Kubernetes objects while that would create empty volumes."""

import shutil

import pytest

from oxide_components.commands.recovery import recover
from oxide_components.commands.recovery.lost_volumes import reconnect_commands
from oxide_components.commands.state.stack import PulumiCli, exported
from oxide_components.common.facts.naming import KUBERNETES_OBJECTS
from tests.support.fakes.kubernetes.shop import FIRST, Shop


@pytest.mark.parametrize("situation", ["lost", "reserved", "kept", "released", "unknown"])
def test_only_a_lost_volume_limits_the_refresh(demo, monkeypatch, capsys, situation):
    shop = Shop(demo)
    volume = shop.volume(on=None if situation in ("kept", "released") else FIRST)
    if situation == "reserved":
        shop.pv(volume, "Available")
    if situation == "released":
        shop.pv(volume, "Released", "Retain")
        demo.record_restore()
    if situation == "unknown":
        demo.fault(
            kind="error", method="GET", path="/volumes", status=404, code="not_found", count=0
        )
    # This writes the state for the `pulumi` script.
    demo.status()
    commands = []
    monkeypatch.setattr(PulumiCli, "show", lambda _pulumi, *words: commands.append(words) or 0)
    pulumi = PulumiCli(None)

    assert recover.refresh_and_update(pulumi, exported(pulumi), confirmed=True) == 0

    refresh, update = commands
    assert update == ("up", "--yes")
    assert (KUBERNETES_OBJECTS in refresh) == (situation == "lost")
    assert ("`oxide reconnect`" in capsys.readouterr().out) == (situation == "lost")


@pytest.mark.parametrize("is_restored", [True, False])
def test_a_lost_load_balancer_limits_the_refresh_only_after_a_restore(demo, is_restored):
    shop = Shop(demo)
    shop.server("demo-cp-1").attach_to_network(shop.network).wait_until_finished()
    shop.balancer()
    if is_restored:
        demo.record_restore()
    demo.status()
    pulumi = PulumiCli(None)

    commands = reconnect_commands(pulumi, exported(pulumi))

    assert commands == ["`oxide reconnect --after-restore`"] * is_restored


def test_a_lost_volume_limits_the_refresh_without_talosctl(demo, monkeypatch):
    Shop(demo).volume(on=FIRST)
    demo.record_restore()
    demo.status()
    pulumi = PulumiCli(None)
    which = shutil.which
    monkeypatch.setattr(shutil, "which", lambda name: None if name == "talosctl" else which(name))

    assert reconnect_commands(pulumi, exported(pulumi)) == ["`oxide reconnect --after-restore`"]
