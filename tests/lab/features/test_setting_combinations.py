"""
Each combination of settings deploys correctly, has no second diff, and is destroyed completely.

`make soak` runs every row of the matrix, and `make test-all` two.
"""

import time
from collections.abc import Callable, Iterator

import pytest
from hcloud import Client
from hcloud.networks import NetworkRoute, NetworkSubnet
from hcloud.servers import BoundServer

from lab import vpn
from tests.lab.helpers import matrix, matrix_checks
from tests.lab.helpers.addons import deploy_web, enable_addons, save_passphrase
from tests.lab.helpers.cilium_agents import gateway_manifest
from tests.lab.helpers.hetzner_project import clients_by_kind
from tests.lab.helpers.matrix import Row
from tests.lab.helpers.nat_gateway import nat_gateway, up_with_gateway
from tests.lab.helpers.stacks import TRACEBACK, Stack
from tests.support.soak import SOAK

ROWS = [row for row in matrix.ROWS if SOAK or row["id"] in matrix.FIRST_ROWS]


@pytest.fixture(params=ROWS, ids=lambda row: row["id"])
def row(request: pytest.FixtureRequest) -> Row:
    """One row of the matrix."""
    chosen: Row = request.param
    print(", ".join(f"{key} {value}" for key, value in chosen.items()))
    return chosen


@pytest.fixture
def stack(row: Row, new_stack: Callable[..., Stack]) -> Iterator[Stack]:
    """
    The row's undeployed stack, with its existing network if it has one, and with access to its API.
    """
    stack = new_stack(row["id"])
    network_id = _existing_network(stack, row) if row["network"] == "given" else None
    values = matrix.settings(row, network_id, gateway_manifest(stack.project))
    enable_addons(stack, *values.pop("addons"))
    stack.set_all(values)
    if row["access"] == "private":
        stack.unset("adminCidrs")
        vpn.connect(stack.lab)
    yield stack
    vpn.disconnect(stack.lab)
    stack.discard()
    # Leftover load balancers would hold IP addresses that the next cluster needs.
    for left in (*stack.cloud.load_balancers.get_all(), *stack.cloud.volumes.get_all()):
        left.delete()


def test_a_setting_combination_deploys_has_no_diff_and_is_destroyed(row: Row, stack: Stack) -> None:
    before = _project_inventory(stack.cloud)
    gateways: list[BoundServer] = []
    if matrix.needs_gateway(row) and row["network"] == "own":
        seconds = {"up": _timed(lambda: gateways.append(up_with_gateway(stack, matrix.NAT["own"])))}
    else:
        seconds = {"up": _timed(stack.up)}
    if row["hostname"] == "yes":
        # The API's hostname has no DNS record yet.
        stack.kubectl("config", "use-context", f"admin@{stack.name}-cp-1")

    assert stack.consistent_nodes() == matrix.nodes(row)
    for check in matrix_checks.ALL:
        check(row, stack)

    names = matrix.ADDONS[row["addons"]]
    balancer = "cloudController" in names
    volume = "csi" in names
    if balancer or volume:
        deploy_web(stack, balancer=balancer, volume=volume)
        matrix_checks.assert_load_balancer_and_volume(row, stack)
    again = stack.up()
    assert again.changes == {}, again.text
    assert TRACEBACK not in stack.log

    kept = set()
    if volume and row["deleteVolumes"] != "yes":
        kept = {f"volume {disk.id} {disk.name}" for disk in stack.cloud.volumes.get_all()} - before
        assert kept
        save_passphrase(stack)
    for gateway in gateways:
        gateway.delete()
    seconds["destroy"] = _timed(stack.destroy)
    assert _project_inventory(stack.cloud) == before | kept
    assert stack.resources() == []
    assert TRACEBACK not in stack.log
    print(", ".join(f"{command} {duration:.0f} s" for command, duration in seconds.items()))


def _existing_network(stack: Stack, row: Row) -> int:
    """ID of an existing network with unrelated contents."""
    network = stack.cloud.networks.create(
        name=matrix.network_name(row),
        ip_range=matrix.network_range(row),
        subnets=[NetworkSubnet(type="cloud", network_zone="eu-central", ip_range="10.0.4.0/24")],
    )
    if matrix.has_existing_route(row):
        default = NetworkRoute("0.0.0.0/0", matrix.NAT["given"])
        network.add_route(default).wait_until_finished()
    if matrix.needs_gateway(row):
        nat_gateway(stack.cloud, network, matrix.NAT["given"])
    return int(network.id)


def _project_inventory(cloud: Client) -> set[str]:
    """Every object in the project, regardless of its owner."""
    inventory = {
        f"{kind} {resource.id} {resource.name}"
        for kind, listing in clients_by_kind(cloud).items()
        for resource in listing.get_all()
    }
    for network in cloud.networks.get_all():
        inventory |= {
            f"subnet {subnet.ip_range} of {network.name}" for subnet in network.subnets or ()
        }
        inventory |= {
            f"route to {route.destination} of {network.name}" for route in network.routes or ()
        }
    return inventory


def _timed(action: Callable[[], object]) -> float:
    started = time.monotonic()
    action()
    return time.monotonic() - started
