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
from tests.lab.helpers.addons import deploy_web, switch_on
from tests.lab.helpers.cilium_agents import gateway_manifest
from tests.lab.helpers.hetzner_project import kinds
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
    network_id = _given_network(stack, row) if row["network"] == "given" else None
    values = matrix.settings(row, network_id, gateway_manifest(stack.project))
    switch_on(stack, *values.pop("addons"))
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


def test_a_stack_comes_up_as_promised_stays_as_it_is_and_leaves_nothing(
    row: Row, stack: Stack
) -> None:
    before = _everything(stack.cloud)
    gateways: list[BoundServer] = []
    if matrix.needs_gateway(row) and row["network"] == "own":
        seconds = {"up": _timed(lambda: gateways.append(up_with_gateway(stack, matrix.NAT["own"])))}
    else:
        seconds = {"up": _timed(stack.up)}
    if row["hostname"] == "yes":
        # The API's hostname has no DNS record yet.
        stack.kubectl("config", "use-context", f"admin@{stack.name}-cp-1")

    assert stack.agreed() == matrix.nodes(row)
    for promise in matrix_checks.ALL:
        promise(row, stack)

    names = matrix.ADDONS[row["addons"]]
    balancer = "cloudController" in names
    volume = "csi" in names
    if balancer or volume:
        deploy_web(stack, balancer=balancer, volume=volume)
        matrix_checks.the_application_has_what_it_asked_for(row, stack)
    again = stack.up()
    assert again.changes == {}, again.text
    assert TRACEBACK not in stack.log

    kept = set()
    if volume and row["deleteVolumes"] != "yes":
        kept = {f"volume {one.id} {one.name}" for one in stack.cloud.volumes.get_all()} - before
        assert kept
    for gateway in gateways:
        gateway.delete()
    seconds["destroy"] = _timed(stack.destroy)
    assert _everything(stack.cloud) == before | kept
    assert stack.resources() == []
    assert TRACEBACK not in stack.log
    print(", ".join(f"{what} {took:.0f} s" for what, took in seconds.items()))


def _given_network(stack: Stack, row: Row) -> int:
    """ID of an existing network with unrelated contents."""
    network = stack.cloud.networks.create(
        name=matrix.network_name(row),
        ip_range=matrix.network_range(row),
        subnets=[NetworkSubnet(type="cloud", network_zone="eu-central", ip_range="10.0.4.0/24")],
    )
    if matrix.route_was_there(row):
        default = NetworkRoute("0.0.0.0/0", matrix.NAT["given"])
        network.add_route(default).wait_until_finished()
    if matrix.needs_gateway(row):
        nat_gateway(stack.cloud, network, matrix.NAT["given"])
    return int(network.id)


def _everything(cloud: Client) -> set[str]:
    """Every object in the project, regardless of its owner."""
    found = {
        f"{kind} {one.id} {one.name}"
        for kind, listing in kinds(cloud).items()
        for one in listing.get_all()
    }
    for network in cloud.networks.get_all():
        found |= {f"subnet {one.ip_range} of {network.name}" for one in network.subnets or ()}
        found |= {f"route to {one.destination} of {network.name}" for one in network.routes or ()}
    return found


def _timed(action: Callable[[], object]) -> float:
    started = time.monotonic()
    action()
    return time.monotonic() - started
