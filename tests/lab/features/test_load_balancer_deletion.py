"""The Hetzner emulator: a deleted load balancer stays attached until its action finishes."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from hcloud import Client
from hcloud.actions import ActionFailedException
from hcloud.load_balancer_types import LoadBalancerType
from hcloud.load_balancers import BoundLoadBalancer
from hcloud.locations import Location
from hcloud.networks import BoundNetwork, NetworkSubnet

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running, send_request
from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.common.facts.hetzner_limits import SERVICE_LABEL
from oxide_components.provider.teardown.cloud_cleanup import CloudCleanupLifeCycle
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle
from tests.support.hetzner_steps import api_error_code, client, wait_for_actions

pytest_plugins = ["tests.support.hetzner_fixtures"]

SLOW = 2.0
"""An action duration that is long enough to observe a running deletion."""


@pytest.fixture
def slow_cloud() -> Iterator[Client]:
    """The official client on an emulator with slow actions."""
    with running(Settings(token=TOKEN, action_seconds=SLOW)) as root:
        yield client(root)


def service(cloud: Client) -> tuple[BoundNetwork, BoundLoadBalancer]:
    """A network with one subnet and, in that, the load balancer of a Service."""
    subnet = NetworkSubnet("10.0.0.0/24", "cloud", "eu-central")
    network = cloud.networks.create("lab", "10.0.0.0/21", subnets=[subnet])
    created = cloud.load_balancers.create(
        "web",
        LoadBalancerType("lb11"),
        location=Location("nbg1"),
        network=network,
        labels={SERVICE_LABEL: "1"},
    )
    wait_for_actions(created.action)
    return network, created.load_balancer


def test_a_load_balancer_blocks_subnet_and_network_deletion_until_it_is_deleted(
    slow_cloud: Client,
) -> None:
    network, balancer = service(slow_cloud)
    (subnet,) = network.subnets
    action = balancer.delete().action
    assert action.status == "running"
    assert api_error_code(network.delete_subnet, subnet) == "service_error"
    assert api_error_code(network.delete) == "service_error"
    assert api_error_code(balancer.delete) == "locked"
    wait_for_actions(action)
    assert slow_cloud.load_balancers.get_all() == []
    wait_for_actions(network.delete_subnet(subnet))


def test_the_subnet_can_be_deleted_right_after_the_cloud_cleanup(
    slow_cloud: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    network, _ = service(slow_cloud)
    (subnet,) = network.subnets
    monkeypatch.setattr(hetzner_api, "client", lambda *_: slow_cloud)
    props = {
        "cluster_name": "demo",
        "network_id": str(network.id),
        "subnets": [subnet.ip_range],
        "pod_cidr": "10.0.4.0/22",
        "delete_volumes": False,
    }
    DictLifeCycle(CloudCleanupLifeCycle()).delete("demo", props)
    wait_for_actions(network.delete_subnet(subnet))


def test_a_load_balancer_whose_deletion_fails_stays(root: str, cloud: Client) -> None:
    _, balancer = service(cloud)
    send_request("POST", f"{root}/_lab/faults", {"kind": "action_fails", "path": "/load_balancers"})
    with pytest.raises(ActionFailedException):
        wait_for_actions(balancer.delete().action)
    assert [left.id for left in cloud.load_balancers.get_all()] == [balancer.id]
    wait_for_actions(balancer.delete().action)
    assert cloud.load_balancers.get_all() == []


def test_an_emulator_restart_fails_a_running_deletion(tmp_path: Path) -> None:
    settings = Settings(token=TOKEN, action_seconds=SLOW, state_file=tmp_path / "state.json")
    with running(settings) as root:
        _, balancer = service(client(root))
        action = balancer.delete().action
    with running(settings) as root:
        again = client(root)
        assert again.actions.get_by_id(action.id).status == "error"
        assert [left.id for left in again.load_balancers.get_all()] == [balancer.id]
