"""A destroy stops if the hcloud provider would fail on an object that a user has deleted."""

from collections.abc import Iterator
from typing import Any

import pytest
from hcloud import Client

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.clients.hetzner import api
from oxide_components.clients.hetzner.account import Account
from oxide_components.cluster.state import stack_objects
from oxide_components.cluster.state.records import ServerNetworkRecord
from oxide_components.cluster.teardown import unguarded_destroy
from oxide_components.engine.properties import Properties
from oxide_components.errors import OxideError
from oxide_components.provider.teardown.destroy_guard import DestroyGuardLifeCycle
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, this_run
from tests.support.fakes.pulumi.engine_command import set_engine_command
from tests.support.hetzner_steps import client, new_network, new_server, wait_for_actions

SUBNET = "hcloud:index/networkSubnet:NetworkSubnet"
RDNS = "hcloud:index/rdns:Rdns"
REFRESH = "`pulumi refresh --target '**hcloud:index/**'`"


class Stack:
    """A state with a network and a guard."""

    def __init__(self, cloud: Client) -> None:
        self.cloud = cloud
        self.command = ["pulumi", "destroy"]
        self.network = new_network(cloud, "10.0.0.0/24")
        self.guard = {
            "urn": "guard",
            "type": "oxide:index:DestroyGuard",
            "provider": "oxide::1",
            "dependencies": [],
        }
        self.resources: list[Any] = [self.guard]
        self.deployment = {"resources": self.resources}
        self.add(api.NETWORK, self.network.id, "lab")

    def add(self, type_token: str, id_: object, name: str = "old", **options: Any) -> None:
        resource = {"urn": name, "type": type_token, "id": str(id_), "outputs": {"name": name}}
        self.resources.insert(-1, {**resource, "provider": "hcloud::1", **options})
        self.guard["dependencies"].append(name)

    def refusal(self) -> str:
        props = {"cluster_name": "lab", "network_id": str(self.network.id), "urn": "guard"}
        try:
            DictLifeCycle(DestroyGuardLifeCycle()).delete("lab", props)
        except OxideError as error:
            return str(error)
        return ""


@pytest.fixture
def stack(monkeypatch: pytest.MonkeyPatch) -> Iterator[Stack]:
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        this_run().account = Account(token=TOKEN, endpoint=f"{root}/v1")
        stack = Stack(client(root))
        set_engine_command(monkeypatch, stack.command)
        monkeypatch.setattr(stack_objects, "_exported_deployment", lambda _: stack.deployment)
        yield stack


@pytest.mark.parametrize("type_token", [api.FIREWALL, api.SERVER, api.PLACEMENT_GROUP])
def test_the_error_names_a_missing_object_and_the_refresh_command(
    stack: Stack, type_token: str
) -> None:
    stack.add(type_token, 404)

    assert f"the {api.KINDS[type_token]} old. Update the state ({REFRESH})" in stack.refusal()


def test_a_missing_attachment_or_ip_is_reported_only_while_its_server_exists(stack: Stack) -> None:
    network = stack.network
    server = new_server(stack.cloud, "node", networks=[network])
    stack.add(SUBNET, f"{network.id}-10.0.0.0/24")
    stack.add(ServerNetworkRecord.type_token, f"{server.id}-{network.id}")
    stack.add(RDNS, f"s-{server.id}-{server.public_net.ipv4.ip}")
    stack.add(RDNS, f"s-{server.id}-{server.public_net.ipv6.network}1")
    assert stack.refusal() == ""

    wait_for_actions(server.detach_from_network(network))
    wait_for_actions(server.power_off(), network.delete_subnet(network.subnets[0]))
    wait_for_actions(server.public_net.primary_ipv4.unassign())
    assert (
        f"has the IP address {server.public_net.ipv4.ip} of node, the network attachment of node, "
        "the subnet 10.0.0.0/24."
    ) in stack.refusal()

    wait_for_actions(server.delete())
    assert "has the subnet 10.0.0.0/24." in stack.refusal()


def test_objects_whose_deletion_cannot_fail_do_not_block_the_destroy(stack: Stack) -> None:
    for type_token in (api.NETWORK, api.PRIMARY_IP, api.LOAD_BALANCER):
        stack.add(type_token, 404)
    stack.add(SUBNET, f"{stack.network.id}-<nil>")
    stack.add(api.FIREWALL, stack.cloud.firewalls.create("renamed").firewall.id)
    stack.add(api.SERVER, 404, deletedWith="lab")
    stack.add(api.SERVER, 404, provider="other-project::1")
    for option in ("external", "retainOnDelete", "pendingReplacement"):
        stack.add(api.SERVER, 404, **{option: True})

    assert stack.refusal() == ""


def test_an_object_that_the_destroy_may_have_deleted_does_not_block_it(stack: Stack) -> None:
    stack.add(api.FIREWALL, 404, "beside")
    stack.guard["dependencies"].remove("beside")
    other_cluster = {"urn": "other", "provider": "oxide::2", "dependencies": ["beside"]}
    stack.resources.append({**stack.guard, **other_cluster})

    assert stack.refusal() == ""
    unguarded_destroy.UnguardedDestroy().check(Properties(urn="guard", run=this_run()))


def test_without_a_guard_the_first_deletion_checks_for_the_later_ones(stack: Stack) -> None:
    stack.add(api.FIREWALL, 404)
    stack.resources.append({"urn": "first", "type": "oxide:index:Node", "provider": "oxide::1"})

    with pytest.raises(OxideError, match="the firewall old"):
        unguarded_destroy.UnguardedDestroy().check(Properties(urn="first", run=this_run()))


def test_a_targeted_destroy_checks_only_its_targets(stack: Stack) -> None:
    stack.add(api.FIREWALL, 404, "kept")
    stack.add(api.SERVER, 404, deletedWith="lab")
    stack.command += ["--target", "old", "--target", "guard"]

    assert "no longer has the server old." in stack.refusal()


def test_a_token_that_sees_nothing_gets_no_advice_to_refresh(stack: Stack) -> None:
    stack.add(api.FIREWALL, 404)
    stack.network.delete()

    assert "the token may belong to a different project" in stack.refusal()
    unguarded_destroy.UnguardedDestroy().check(Properties(urn="guard", run=this_run()))


def test_without_a_guard_every_deletion_of_a_destroy_stops(stack: Stack) -> None:
    stack.add(api.FIREWALL, 404)
    props = Properties(urn="guard", run=this_run())
    destroy = unguarded_destroy.UnguardedDestroy()
    for _ in range(2):
        with pytest.raises(OxideError, match="the firewall old"):
            destroy.check(props)

    stack.command[1] = "up"
    unguarded_destroy.UnguardedDestroy().check(props)


def test_autoscaled_servers_without_their_network_are_not_left_behind(stack: Stack) -> None:
    stack.cloud.firewalls.create("lab-worker", labels={"cluster": "lab"})
    labels = {"cluster": "lab", "hcloud/node-group": "burst"}
    server = new_server(stack.cloud, "burst-1", labels=labels, networks=[stack.network])
    stack.network.delete()

    assert "`hcloud server delete burst-1`" in stack.refusal()
    wait_for_actions(server.delete())
    assert stack.refusal() == ""
