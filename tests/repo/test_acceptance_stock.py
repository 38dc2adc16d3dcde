"""`make acceptance` chooses its servers within the accepted price, at the Hetzner emulator."""

import json
from collections.abc import Iterator
from math import inf
from typing import Any

import pytest
from hcloud.images import Image
from hcloud.locations import Location
from hcloud.server_types import ServerType

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running, send_request
from oxide_components.errors import OxideError
from tests.acceptance import stock
from tests.acceptance.offer import TIME_LIMIT_HOURS, Layout, Offer
from tests.acceptance.project import contents
from tests.acceptance.settings import Options
from tests.acceptance.stock import Stock
from tests.acceptance.stopping import Stop, StoppedError
from tests.support import ROOT
from tests.support.hetzner_steps import client

DEFAULTS = Options()


@pytest.fixture
def root() -> Iterator[str]:
    with running(Settings(token=TOKEN, action_seconds=0)) as url:
        yield url


def _search(root: str, fault: dict[str, Any], options: Options = DEFAULTS, seconds=inf) -> Layout:
    assert send_request("POST", f"{root}/_lab/faults", fault)[0] < 300
    cloud = client(root)
    before = contents(cloud)
    try:
        return Stock(cloud, Offer(cloud, options), Stop(seconds)).find_layout()
    finally:
        assert contents(cloud) == before


def _sold_out(server_type: str, **fields: Any) -> dict[str, Any]:
    return {"kind": "sold_out", "server_type": server_type, **fields}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "location", "server_type"),
    [
        ({"kind": "listed_unavailable", "server_type": "cx*"}, "nbg1", "cx33"),
        ({"kind": "limit", "servers": 5, "cores": 20, "primary_ips": 10}, "nbg1", "cx33"),
        ({"kind": "limit", "cores": 10}, "nbg1", "cpx22"),
        ({"kind": "order_vanishes", "server_type": "cx*", "count": 0}, "nbg1", "cpx22"),
        ({"kind": "retired", "server_type": "cx33", "location": "nbg1"}, "fsn1", "cx33"),
        (_sold_out("*", location="nbg1"), "fsn1", "cx33"),
        (_sold_out("cx*", stock=4), "nbg1", "cpx22"),
        (_sold_out("cx*,cpx*"), "nbg1", "cax21"),
        (_sold_out("cx*,cpx*,cax*"), "nbg1", "ccx13"),
    ],
)
def test_the_first_server_type_and_location_in_stock_are_chosen(root, fault, location, server_type):
    assert _search(root, fault) == (location, server_type, server_type)


def test_the_configured_location_and_server_type_are_kept(root):
    options = Options({"location": "hel1", "workerServerType": "cpx32"}, ("cpx42",))

    layout = _search(root, _sold_out("cx*"), options)

    assert layout == ("hel1", "cpx22", "cpx32")
    assert "fallbackServerTypes[0]" not in Offer(client(root), options).settings(layout)


def test_a_users_type_is_replaced_only_by_the_users_fallback(root):
    settings = {"controlPlaneServerType": "cx33", "workerServerType": "cx33"}
    with pytest.raises(OxideError, match="refused cx33 in nbg1/fsn1/hel1"):
        _search(root, _sold_out("cx*"), Options(settings))

    options = Options(settings | {"fallbackServerTypes[0]": "cpx32"})
    assert _search(root, _sold_out("cx*"), options) == ("nbg1", "cx33", "cx33")


@pytest.mark.parametrize("limit", [{"servers": 4}, {"primary_ips": 8}])
def test_a_low_quota_is_reported_before_the_cluster_is_created(root, limit):
    with pytest.raises(OxideError, match=r"quota is too low: .* limit reached"):
        _search(root, {"kind": "limit", **limit})


def test_nothing_is_ordered_after_the_time_limit(root):
    with pytest.raises(StoppedError, match="time limit"):
        _search(root, _sold_out("cax*"), seconds=-1)


@pytest.mark.slow
def test_trial_orders_with_low_stock_stay_within_the_budget(root, monkeypatch):
    offer = Offer(client(root), DEFAULTS)
    billed = []
    is_delivered = stock.is_delivered

    def bill(created, urn):
        billed.append(offer.price(created.server.server_type.name))
        return is_delivered(created, urn)

    monkeypatch.setattr(stock, "is_delivered", bill)
    with pytest.raises(OxideError, match="could exceed the accepted price"):
        _search(root, _sold_out("*", stock=4))

    assert 0 < sum(billed) <= offer.trial_budget


def test_the_price_limit_covers_every_possible_server_type(root):
    hours = TIME_LIMIT_HOURS + 1
    for settings in ({}, {"location": "ash"}, {"fallbackServerTypes[0]": "ccx63"}):
        offer = Offer(client(root), Options(settings))
        for layout in offer.layouts():
            types = [value for key, value in offer.settings(layout).items() if "ServerType" in key]
            assert 5 * hours * max(map(offer.price, types)) + offer.trial_budget < offer.limit
    offer = Offer(client(root), Options(later_types=("ccx63",)))
    assert hours * offer.price("ccx63") + offer.trial_budget < offer.limit


def test_resize_candidates_fit_the_servers_disk_and_the_price_limit(root):
    cloud = client(root)
    offer = Offer(cloud, DEFAULTS)
    server = cloud.servers.create(
        "worker", ServerType(name="cpx32"), Image(name="debian-13"), location=Location(name="nbg1")
    ).server

    assert offer.later_types(server, same_family=True) == []
    assert offer.later_types(server, same_family=False) == ["cx43"]


def test_the_readme_has_the_prices(root):
    offer = Offer(client(root), DEFAULTS)
    section = (ROOT / "README.md").read_text().partition("## Help with the first real run")[2]

    for name in ("cx33", "cpx22"):
        assert f"{offer.estimate(Layout('nbg1', name, name)):.1f}0" in section
    assert f"{offer.limit:.2f}" in section


def test_only_settings_that_the_run_cannot_price_or_destroy_are_rejected(monkeypatch):
    harmless = {"workers": 1, "deletionProtection": False, "workerServerType": "CX33"}
    monkeypatch.setenv("ACCEPTANCE_SETTINGS", json.dumps(harmless))
    assert Options.from_environment().types("workerServerType") == ("cx33",)

    for key in ("workers", "oxide:controlPlanes", "workerPools[0].count", "deletionProtection"):
        monkeypatch.setenv("ACCEPTANCE_SETTINGS", json.dumps({key: "9"}))
        with pytest.raises(OxideError, match="remove it"):
            Options.from_environment()
