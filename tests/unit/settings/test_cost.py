"""The monthly cost, with the prices and objects of the emulated Hetzner."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest
from hcloud import Client
from hcloud.images import Image
from hcloud.load_balancer_types import LoadBalancerType
from hcloud.locations import Location
from hcloud.networks import NetworkSubnet
from hcloud.server_types import ServerType

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.common.facts.hetzner_limits import SERVICE_LABEL
from oxide_components.common.facts.naming import PLAN_DATA
from oxide_components.settings.catalogue import Hetzner
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.cost import MonthlyCost, _comparison
from tests.support.hetzner_steps import client, wait_for_actions
from tests.support.stack_values import raw

Parse = Callable[[dict[str, Any]], ClusterConfig]
NBG = Location(name="nbg1")
ONE_NODE = {"controlPlanes": 1, "workers": 0}


@pytest.fixture
def root(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    monkeypatch.delenv(PLAN_DATA, raising=False)
    with running(Settings(token=TOKEN, action_seconds=0)) as url:
        yield url


@pytest.fixture
def parse(root: str) -> Parse:
    hetzner = Hetzner(token=TOKEN, endpoint=f"{root}/v1")
    return lambda values: ClusterConfig.parse(raw(values), hetzner=hetzner)


def _control_plane(cloud: Client, server_type: str) -> Any:
    """Create the only node of a cluster, and return its network."""
    subnet = NetworkSubnet("10.0.1.0/24", "cloud", "eu-central")
    network = cloud.networks.create("oxide", "10.0.0.0/21", subnets=[subnet])
    response = cloud.servers.create(
        "oxide-cp-1",
        ServerType(name=server_type),
        Image(name="debian-13"),
        location=NBG,
        networks=[network],
        labels={"cluster": "oxide", "pool": "cp", "index": "1"},
    )
    wait_for_actions(response.action, *response.next_actions)
    return network


def test_a_single_server_is_named_in_the_singular(parse: Parse) -> None:
    cost = parse({"controlPlanes": 1, "workers": 0, "network.ipv6": False}).cost

    assert cost.endswith("1 server, 4 cores and 1 primary IP")


def test_the_default_cluster_is_announced_with_its_cost_and_limits(parse: Parse) -> None:
    assert parse({}).cost == (
        "new servers: 5 cx33. Monthly cost of the cluster: 44.95 EUR without VAT (servers 42.45, "
        "IPv4 addresses 2.50). The limits of the Hetzner project must allow 5 servers, 20 cores "
        "and 10 primary IPs"
    )


@pytest.mark.parametrize(
    ("values", "total"),
    [
        ({"fallbackServerTypes": ["cpx32"]}, "44.95 to 179.95"),
        # cpx22 is too small for the workers.
        (
            {"controlPlaneServerType": "cx23", "fallbackServerTypes": ["cpx22"]},
            "35.95 to 77.95",
        ),
        (
            {
                "workerPools": [{"name": "a", "autoscale": {"min": 10, "max": 20}}],
                "addons": {"cloudController": True},
            },
            "134.85 to 224.75",
        ),
        ({"network.publicNodes": "controlPlanes", "network.natGateway": "10.0.2.2"}, "43.95"),
        ({"api.loadBalancer": "private"}, "50.34"),
    ],
)
def test_the_cost_follows_the_settings(parse: Parse, values: dict[str, Any], total: str) -> None:
    assert f"cluster: {total} EUR" in parse(values).cost


def test_the_cost_message_names_the_fallback_type(parse: Parse) -> None:
    cost = parse({"fallbackServerTypes": ["cpx32"]}).cost
    assert cost.startswith("new servers: 5 cx33 (if refused: cpx32). ")


def test_a_node_is_priced_at_its_fallback_type_while_that_type_is_listed(
    root: str, parse: Parse
) -> None:
    _control_plane(client(root), "cpx32")
    listed = {**ONE_NODE, "fallbackServerTypes": ["cpx32"]}

    unchanged = parse(listed)
    assert (unchanged.cost, unchanged.monthly_cost) == ("", None)
    grown = parse({**listed, "workers": 1}).cost
    assert "cluster: 44.98 to 71.98 EUR without VAT" in grown
    assert "compared with 35.99 before" in grown
    assert parse(ONE_NODE).cost.startswith("Monthly cost of the cluster: 8.99 EUR")


def test_a_plan_counts_the_volumes_and_load_balancers_of_this_cluster(
    root: str, parse: Parse, monkeypatch: pytest.MonkeyPatch
) -> None:
    cloud = client(root)
    lb11 = LoadBalancerType(name="lb11")
    network = _control_plane(cloud, "cx33")
    service = {SERVICE_LABEL: "1"}
    cloud.load_balancers.create("own", lb11, location=NBG, labels=service, network=network)
    cloud.load_balancers.create("other", lb11, location=NBG, labels=service)
    cloud.volumes.create(100, "own", location=NBG, labels={"cluster": "oxide"})
    cloud.volumes.create(10, "other", location=NBG)
    monkeypatch.setenv(PLAN_DATA, "true")

    config = parse(ONE_NODE)

    assert config.monthly_cost is not None
    assert config.monthly_cost.summary["amounts"] == [round(8.99 + 5.39 + 4.4, 2)] * 3
    assert config.cost == ""


def test_cost_and_quota_are_capped_at_the_autoscalers_node_limit(parse: Parse) -> None:
    pools = [{"name": name, "autoscale": {"max": 25}} for name in ("a", "b")]

    cost = parse({"workerPools": pools, "addons.cloudController": True}).cost

    assert "44.95 to 287.68 EUR" in cost
    assert cost.endswith("32 servers, 128 cores and 64 primary IPs")


def test_the_earlier_cost_includes_a_pool_that_the_settings_lack(root: str, parse: Parse) -> None:
    cloud = client(root)
    _control_plane(cloud, "cx33")
    labels = {"cluster": "oxide", "pool": "old", "index": "1"}
    image = Image(name="debian-13")
    cloud.servers.create("oxide-old-1", ServerType(name="cx33"), image, location=NBG, labels=labels)

    replaced = parse({**ONE_NODE, "workerPools": [{"name": "new", "count": 1}]})
    grown = parse({**ONE_NODE, "workerPools": [{"name": "old", "count": 2}]})

    assert "cluster: 17.98 EUR" in replaced.cost
    assert "with 17.98 before, including 8.99 for pools that" in replaced.cost
    assert "with 17.98 before. " in grown.cost
    # `oxide plan` adds the removed nodes itself, and leaves out those of other stacks.
    assert replaced.monthly_cost is not None
    assert replaced.monthly_cost.summary["amounts"][0] == 8.99


def test_there_is_no_comparison_if_a_removed_pool_has_no_price() -> None:
    cost = MonthlyCost(currency="EUR", now=8.99, other_pools=float("nan"), parts={}, nodes=[])

    assert _comparison(cost) == ""
