"""`oxide status` and `oxide diagnose` report the volumes that have outlived their PVC."""

import re

import pytest

from tests.support.fakes.kubernetes.shop import FIRST, PVS, SECOND, Shop

SUBJECT = "unused volumes"


@pytest.fixture
def shop(demo):
    yield Shop(demo)
    assert demo.kubernetes.writes == []


@pytest.fixture
def volume(shop):
    volume = shop.volume()
    shop.pv(volume, "Released", "Retain")
    return volume


def _commands(demo):
    return re.findall("`(.*?)`", demo.findings()[SUBJECT])


@pytest.mark.parametrize("released", [0, 1, 20])
def test_status_has_one_line_with_the_sum_and_stays_healthy(demo, shop, released):
    shop.volume("without-pv")
    for index in range(released):
        shop.pv(shop.volume(f"old-{index}"), "Released", "Retain")

    status = demo.status()

    (finding,) = status["findings"]
    price = status["monthly_cost"]["parts"]["volumes"]
    assert (status["health"], finding["subject"]) == ("healthy", SUBJECT)
    assert f"{20 * (released + 1)} GB" in finding["problem"]
    assert f"{price:.2f} EUR a month" in finding["problem"]


def test_status_compares_no_cluster_whose_volumes_are_all_bound(demo, shop):
    shop.bound_volume()
    paths = []
    demo.kubernetes.before_request = lambda _method, path: paths.append(path)

    assert demo.status()["findings"] == []
    assert "/api/v1/persistentvolumeclaims" not in paths


def test_diagnose_prints_the_commands_for_one_volume(demo, shop, volume):
    shop.bound_volume("new")

    assert demo.findings().keys() == {SUBJECT}
    assert _commands(demo) == [
        "oxide volumes",
        f"oxide reconnect {volume.id}",
        f"oxide volumes delete {volume.id}",
    ]


def test_no_deletion_is_printed_during_a_restore(demo, volume):
    demo.record_restore()
    demo.boot(FIRST, SECOND)

    assert _commands(demo) == ["oxide volumes", f"oxide reconnect --after-restore {volume.id}"]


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
