"""The Hetzner emulator: stock, the flag `available`, orders that vanish, and account limits."""

from typing import Any

import pytest
from hcloud import Client
from hcloud.actions import ActionFailedException
from hcloud.locations import Location
from hcloud.server_types import ServerType

from lab.hetzner.testing import send_request
from tests.support.hetzner_steps import api_error_code, new_server, wait_for_actions

pytest_plugins = ["tests.support.hetzner_fixtures"]


def plan_fault(root: str, kind: str, **fields: Any) -> None:
    assert send_request("POST", f"{root}/_lab/faults", {"kind": kind, **fields})[0] == 201


def available_in(cloud: Client, name: str) -> set[str]:
    offers = cloud.server_types.get_by_name(name).locations
    return {offer.location.name for offer in offers if offer.available}


def test_a_type_sells_out_per_location_until_a_server_is_deleted(cloud: Client, root: str) -> None:
    plan_fault(root, "sold_out", server_type="cx*,cax*", location="nbg1", stock=1)
    first = new_server(cloud, "a")
    assert available_in(cloud, "cx33") == {"fsn1", "hel1"}
    assert "nbg1" in available_in(cloud, "cx23") & available_in(cloud, "cpx32")
    assert api_error_code(new_server, cloud, "b") == "resource_unavailable"
    new_server(cloud, "b", location=Location("fsn1"))
    wait_for_actions(first.delete())
    new_server(cloud, "c")


def test_a_type_is_retired_and_then_removed_while_its_servers_stay(
    cloud: Client, root: str
) -> None:
    plan_fault(root, "retired", server_type="cx33", location="nbg1")
    assert available_in(cloud, "cx33") == {"fsn1", "hel1"}
    assert api_error_code(new_server, cloud, "a") == "resource_unavailable"
    new_server(cloud, "a", location=Location("fsn1"))
    plan_fault(root, "removed_type", server_type="cx33")
    assert cloud.server_types.get_by_name("cx33") is None
    assert api_error_code(new_server, cloud, "b", location=Location("fsn1")) == "invalid_input"
    assert cloud.servers.get_by_name("a").server_type.name == "cx33"


def test_the_available_flag_can_be_wrong_in_both_directions(cloud: Client, root: str) -> None:
    plan_fault(root, "listed_unavailable", server_type="cx33", location="nbg1")
    plan_fault(root, "no_stock", location="fsn1", count=0, after=1)
    assert available_in(cloud, "cx33") == {"fsn1", "hel1"}
    new_server(cloud, "a")
    new_server(cloud, "b", location=Location("fsn1"))
    assert (
        api_error_code(new_server, cloud, "c", location=Location("fsn1")) == "resource_unavailable"
    )


def test_a_listed_type_is_refused_as_unsupported(cloud: Client, root: str) -> None:
    plan_fault(root, "unsupported_location", server_type="cx33", location="nbg1")
    assert "nbg1" in available_in(cloud, "cx33")
    new_server(cloud, "a", location=Location("fsn1"))
    order = {"name": "b", "server_type": "cx33", "image": "debian-13", "location": "nbg1"}

    status, body, _ = send_request("POST", f"{root}/v1/servers", order)

    assert (status, body["error"]["code"]) == (422, "invalid_input")
    assert body["error"]["message"] == "unsupported location for server type"
    assert body["error"]["details"] == {}
    new_server(cloud, "b")


def test_an_accepted_order_vanishes_with_its_addresses(cloud: Client, root: str) -> None:
    plan_fault(root, "order_vanishes", server_type="cx33")
    with pytest.raises(ActionFailedException):
        new_server(cloud, "a")
    assert cloud.servers.get_all() == cloud.primary_ips.get_all() == []
    new_server(cloud, "a")


@pytest.mark.parametrize("limit", [{"servers": 1}, {"cores": 7}, {"primary_ips": 3}])
def test_an_order_beyond_a_limit_is_rejected(
    cloud: Client, root: str, limit: dict[str, int]
) -> None:
    plan_fault(root, "limit", **limit)
    new_server(cloud, "a")
    assert api_error_code(new_server, cloud, "b") == "resource_limit_exceeded"


def test_type_changes_and_primary_ips_are_subject_to_stock_and_quota(
    cloud: Client, root: str
) -> None:
    plan_fault(root, "limit", cores=4, primary_ips=2)
    plan_fault(root, "sold_out", server_type="cpx32")
    server = new_server(cloud, "a")
    wait_for_actions(server.power_off())
    for name, code in (("cpx32", "resource_unavailable"), ("cx43", "resource_limit_exceeded")):
        assert api_error_code(server.change_type, ServerType(name), upgrade_disk=False) == code
    address = {"type": "ipv4", "name": "b", "location": Location("nbg1")}
    assert api_error_code(cloud.primary_ips.create, **address) == "resource_limit_exceeded"
