"""`oxide status` and `oxide diagnose` report the volumes that have outlived their PVC."""

import json
import re
import shlex

import pytest

from tests.support.fakes.kubernetes.shop import FIRST, PVS, SECOND, Shop


@pytest.fixture
def shop(demo):
    yield Shop(demo)
    assert demo.kubernetes.writes == []


@pytest.fixture
def volume(shop):
    volume = shop.volume()
    shop.pv(volume, "Released", "Retain")
    return volume


def _commands(demo, volume):
    return re.findall("`(.*?)`", demo.findings()[f"volume {volume.id}"])


def test_status_notes_the_price_and_stays_healthy(demo, volume):
    status = demo.status()

    (finding,) = status["findings"]
    price = status["monthly_cost"]["parts"]["volumes"]
    assert (status["health"], finding["subject"]) == ("healthy", f"volume {volume.id}")
    assert f"20 GB cost {price:.2f} EUR a month" in finding["problem"]
    assert "PVC shop/db" in finding["problem"]


def test_the_printed_deletion_applies_only_while_the_pv_stays_released(demo, volume):
    reconnection, deletion = _commands(demo, volume)

    *words, patch = shlex.split(deletion)
    *tests, _ = json.loads(patch)
    assert reconnection == f"oxide reconnect {volume.id}"
    assert words[:4] == ["kubectl", "patch", "pv", volume.name]
    assert [(test["op"], test["value"]) for test in tests] == [
        ("test", "Released"),
        ("test", "old"),
    ]


def test_the_volume_that_the_pvc_has_now_is_named_but_not_reported(demo, shop, volume):
    newer = shop.bound_volume("new")

    assert f"uses volume {newer.id}" in demo.findings()[f"volume {volume.id}"]
    assert len(demo.findings()) == 1


@pytest.mark.parametrize("reason", ["attached", "protected", "restored"])
def test_no_deletion_is_printed_for_a_volume_that_may_be_needed(demo, shop, volume, reason):
    if reason == "attached":
        volume.attach(shop.server(FIRST)).wait_until_finished()
    elif reason == "protected":
        volume.change_protection(delete=True).wait_until_finished()
    else:
        demo.record_restore()
        demo.boot(FIRST, SECOND)

    (command,) = _commands(demo, volume)
    assert command.startswith("oxide reconnect")


def test_volumes_with_another_use_or_owner_are_not_reported(demo, shop, volume):
    second_pv = {**demo.kubernetes.named(PVS)[volume.name], "status": {"phase": "Bound"}}
    demo.kubernetes.add(PVS, {**second_pv, "metadata": {"name": "by-hand"}})
    shop.pv(shop.volume("being-deleted"), "Released", "Delete")
    shop.pv(shop.volume("neighbour", cluster="staging"), "Released", "Retain")
    shop.pv(shop.volume("kept", **{"pvc-name": None}), "Released", "Retain")
    shop.pv(shop.volume("copied", on=shop.foreign_server().name), "Released", "Retain")

    assert (demo.findings(), demo.status()["findings"]) == ({}, [])


def test_a_volume_that_is_gone_has_no_price(demo, volume):
    volume.delete()

    assert demo.status()["findings"] == []
