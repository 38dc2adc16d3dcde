"""Each way of deleting a server names what is lost with it."""

import re

import pytest
from hcloud.networks import NetworkSubnet
from pulumi.runtime.rpc import UNKNOWN

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.clients.hetzner.account import Account
from oxide_components.common.facts import naming
from oxide_components.common.process import progress
from oxide_components.provider.autoscaled_pool import AutoscaledPoolLifeCycle
from oxide_components.provider.hetzner.deletion_resource import DeletionLifeCycle
from oxide_components.provider.nodes import node
from oxide_components.provider.nodes.node import NodeLifeCycle
from oxide_components.provider.nodes.roster import RosterLifeCycle
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, this_run
from tests.support.fakes.pulumi.engine_command import set_engine_command
from tests.support.hetzner_steps import client, new_network, new_server, wait_for_actions

NAME = "demo-worker-1"
LABELS = naming.labels("demo", role="worker", pool="worker", index=1)
NODE = {"name": NAME, "role": "worker", "pool": "worker", "index": 1}
CLUSTER = {"cluster_name": "demo"}


@pytest.fixture
def cloud():
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        this_run().account = Account(token=TOKEN, endpoint=f"{root}/v1")
        this_run().is_update = True
        yield client(root)


@pytest.fixture
def server(cloud):
    return new_server(cloud, NAME, labels=LABELS, networks=[new_network(cloud, "10.0.1.0/24")])


@pytest.fixture
def loss_warnings(monkeypatch):
    messages = []

    def log(_urn, message, **_options):
        if message.startswith("Deleting the server"):
            messages.append(message)

    monkeypatch.setattr(progress, "_log", log)
    set_engine_command(monkeypatch, ["pulumi", "up"])
    monkeypatch.setattr(node, "_refuse_erasure", lambda _: None)
    return messages


def _change_roster(olds, news):
    DictLifeCycle(RosterLifeCycle()).diff("demo", CLUSTER | olds, CLUSTER | news)


def _scale_down(_server):
    _change_roster({"nodes": [NODE]}, {})


def _new_generation(_server):
    _change_roster({"nodes": [NODE]}, {"nodes": [NODE | {"name": "demo-worker-g2-1"}]})


def _remove_autoscaled_pool(_server):
    _change_roster({"autoscaled_pools": ["worker"]}, {})


def _update_autoscaled_pool(server):
    server.update(labels=LABELS | {naming.NODE_GROUP_LABEL: "demo-worker"})
    # The pool finds its network through the address of a control plane.
    endpoint = {"name": NAME, "private_address": server.private_net[0].ip, "public_address": ""}
    props = CLUSTER | {"pool": "worker", "config": "new", "control_planes": [endpoint]}
    DictLifeCycle(AutoscaledPoolLifeCycle()).diff("demo", props, props)


def _replace(server):
    olds = CLUSTER | {"node_name": NAME, "server_id": str(server.id)}
    DictLifeCycle(NodeLifeCycle()).diff(NAME, olds, olds | {"server_id": UNKNOWN})


def _delete(_server):
    DictLifeCycle(DeletionLifeCycle()).delete(NAME, CLUSTER | {"name": NAME, "labels": LABELS})


@pytest.mark.parametrize(
    "change",
    [
        _scale_down,
        _new_generation,
        _remove_autoscaled_pool,
        _update_autoscaled_pool,
        _replace,
        _delete,
    ],
)
def test_a_floating_ip_is_named_with_the_command_that_assigns_it(
    cloud, server, loss_warnings, change
):
    floating_ip = cloud.floating_ips.create("ipv4", server=server).floating_ip

    change(server)

    (warning,) = loss_warnings
    assert floating_ip.ip in warning
    assert f"`hcloud floating-ip assign {floating_ip.id} SERVER`" in warning


def test_alias_ips_networks_backups_and_volumes_are_reported_once_per_run(
    cloud, server, loss_warnings
):
    subnet = NetworkSubnet("192.168.0.0/24", "cloud", "eu-central")
    network = cloud.networks.create("office", "192.168.0.0/24", subnets=[subnet])
    wait_for_actions(server.attach_to_network(network, alias_ips=["192.168.0.9"]))
    wait_for_actions(server.enable_backup())
    wait_for_actions(*cloud.volumes.create(10, "data", server=server).next_actions)

    _replace(server)
    _delete(server)

    assert len(loss_warnings) == 4
    assert re.search(
        "alias IP 192.168.0.9.*networks.*backups.*volume data", " ".join(loss_warnings)
    )


def test_a_pvc_and_the_floating_ip_of_a_remaining_server_are_no_loss(cloud, server, loss_warnings):
    wait_for_actions(*cloud.volumes.create(10, "pvc-0a1b", server=server).next_actions)
    other = new_server(cloud, "demo-worker-2", labels=LABELS | {naming.LABEL_INDEX: "2"})
    cloud.floating_ips.create("ipv4", server=other)

    _scale_down(server)

    assert loss_warnings == []


@pytest.mark.parametrize(("change", "is_advised"), [(_replace, True), (_delete, False)])
def test_converting_a_backup_is_advised_only_before_the_deletion(
    server, loss_warnings, change, is_advised
):
    wait_for_actions(server.enable_backup())

    change(server)

    (warning,) = loss_warnings
    assert ("convert it to a snapshot" in warning) == is_advised
