"""How Oxide detects and repairs server drift, with the official client on the emulated Hetzner."""

from collections.abc import Iterator
from typing import Any

import pytest
from hcloud import Client
from hcloud.load_balancer_types import LoadBalancerType
from hcloud.locations import Location
from hcloud.servers import ServerCreatePublicNetwork

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.clients.hetzner import api
from oxide_components.clients.hetzner.account import Account
from oxide_components.cluster.bootstrap import bootstrap_props
from oxide_components.cluster.bootstrap.bootstrap_props import BootstrapNode, BootstrapProps
from oxide_components.cluster.hetzner import attachment, ownership
from oxide_components.cluster.hetzner.project import Project, public_address
from oxide_components.cluster.nodes import server_type_checks
from oxide_components.cluster.nodes.inputs import NodeInputs
from oxide_components.common.facts import naming
from oxide_components.components.servers.server import _report_group
from oxide_components.engine.properties import load
from oxide_components.errors import OxideError
from oxide_components.provider.bootstrap.bootstrap import BootstrapLifeCycle
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, this_run
from tests.support.hetzner_steps import client, new_network, new_server, wait_for_actions

LABELS = {"cluster": "demo", "role": "worker"}


@pytest.fixture
def cloud() -> Iterator[Client]:
    """The stack's Hetzner project."""
    with running(Settings(token=TOKEN, action_seconds=0.01)) as root:
        this_run().account = Account(token=TOKEN, endpoint=f"{root}/v1")
        yield client(root)


def test_a_repair_restores_network_firewall_and_labels_and_keeps_additions(
    cloud: Client,
) -> None:
    network = new_network(cloud, "10.0.0.0/24", "10.0.1.0/24")
    own, others = (cloud.firewalls.create(name).firewall for name in ("own", "others"))
    server = new_server(cloud, "demo-worker-1", labels={"team": "web"}, firewalls=[others])
    messages: list[str] = []
    subnet = f"{network.id}-10.0.0.0/24"
    # The engine passes numbers as floats.
    drift_fields = {"subnet_id": subnet, "labels": LABELS, "firewall_ids": [float(own.id)]}
    drift = load(attachment.ServerDrift, drift_fields)

    address = attachment.restore_missing(
        Project("demo", cloud), str(server.id), drift, "", messages.append
    )

    server.reload()
    assert [(link.network.id, link.ip) for link in server.private_net] == [(network.id, address)]
    # By default, Hetzner would use the last subnet.
    assert address.startswith("10.0.0.")
    assert {link.firewall.id for link in server.public_net.firewalls} == {own.id, others.id}
    assert server.labels == {"team": "web", **LABELS}
    assert "demo-worker-1 is not in the cluster's network" in messages[0]

    messages.clear()
    assert (
        attachment.restore_missing(
            Project("demo", cloud), str(server.id), drift, "", messages.append
        )
        == address
    )
    assert messages == []


def test_swapped_server_names_are_restored_without_renaming_foreign_servers(cloud: Client) -> None:
    servers = {
        index: new_server(cloud, name, labels=naming.labels("demo", pool="worker", index=index))
        for index, name in ((1, "demo-worker-2"), (2, "demo-worker-1"), (3, "db"))
    }
    foreign_server = new_server(cloud, "demo-worker-3", labels={})
    messages: list[str] = []

    for index, server in servers.items():
        drift = attachment.ServerDrift(name=f"demo-worker-{index}")
        attachment.restore_missing(
            Project("demo", cloud), str(server.id), drift, "", messages.append
        )

    names = {server.id: server.name for server in cloud.servers.get_all()}
    assert [names[server.id] for server in servers.values()] == [
        "demo-worker-1",
        "demo-worker-2",
        "db",
    ]
    assert names[foreign_server.id] == "demo-worker-3"
    (reason,) = messages
    assert reason.startswith("the server could not be renamed and is still named db at Hetzner: ")


def test_a_replacement_server_is_not_renamed_while_the_old_one_has_the_name(cloud: Client) -> None:
    labels = naming.labels("demo", pool="worker", index=1)
    before, after = (new_server(cloud, name, labels=labels) for name in ("demo-worker-1", "new"))

    drift = attachment.ServerDrift(name="demo-worker-1")
    attachment.restore_missing(Project("demo", cloud), str(after.id), drift, "", lambda _: None)

    assert cloud.servers.get_by_id(before.id).name == "demo-worker-1"
    assert cloud.servers.get_by_id(after.id).name == "new"


def test_attaching_a_server_fails_if_its_private_ip_is_taken(cloud: Client) -> None:
    network = new_network(cloud, "10.0.0.0/24")
    foreign_server = new_server(cloud, "stranger")
    server = new_server(cloud, "demo-cp-1")
    wait_for_actions(foreign_server.attach_to_network(network, ip="10.0.0.11"))
    drift = attachment.ServerDrift(subnet_id=f"{network.id}-10.0.0.0/24")

    with pytest.raises(
        OxideError,
        match=r"demo-cp-1 cannot be attached.*another server in the network has 10\.0\.0\.11",
    ):
        attachment.restore_missing(
            Project("demo", cloud), str(server.id), drift, "10.0.0.11", print
        )


def test_a_server_without_public_addresses_starts_once_it_is_in_its_network(cloud: Client) -> None:
    network = new_network(cloud, "10.0.0.0/24")
    server = new_server(
        cloud,
        "demo-cp-1",
        public_net=ServerCreatePublicNetwork(enable_ipv4=False, enable_ipv6=False),
        start_after_create=False,
    )
    assert server.status == "off"

    assert (
        attachment.attached(server, f"{network.id}-10.0.0.0/24", "10.0.0.11", print) == "10.0.0.11"
    )
    server.reload()
    assert server.status == "running"


def test_the_bootstrap_attaches_a_new_control_plane_that_is_not_in_the_network(
    cloud: Client,
) -> None:
    network = new_network(cloud, "10.0.0.0/24")
    server = new_server(cloud, "demo-cp-2", labels={})
    node = {"name": "demo-cp-2", "private_address": "10.0.0.12", "public_address": "192.0.2.2"}
    node["server_id"] = str(server.id)
    olds = {
        "cluster_name": "demo",
        "control_planes": [node],
        "subnet_id": f"{network.id}-10.0.0.0/24",
        "restore_from": None,
    }
    news = {**olds, "outside": ["demo-cp-2"]}
    life_cycle = DictLifeCycle(BootstrapLifeCycle())

    assert not life_cycle.diff("demo", olds, {**olds, "outside": []}).changes
    assert life_cycle.diff("demo", olds, news).changes
    recorded = life_cycle.update("demo", olds, news).outs

    server.reload()
    assert [link.ip for link in server.private_net] == ["10.0.0.12"]
    assert not life_cycle.diff("demo", recorded, news).changes


def _recorded(public: str) -> BootstrapProps:
    node = BootstrapNode(name="demo-cp-1", private_address="10.0.0.11", public_address=public)
    return BootstrapProps(cluster_name="demo", control_planes=[node], run=this_run())


def test_servers_are_found_by_cluster_label_and_leftovers_by_public_ip(cloud: Client) -> None:
    server = new_server(cloud, "demo-cp-1", labels=LABELS)
    new_server(cloud, "other-cp-1", labels={"cluster": "other"})
    address = server.public_net.ipv4.ip

    servers_by_node = _recorded(address).list_servers()
    assert {
        name: (server.id, public_address(server)) for name, server in servers_by_node.items()
    } == {"demo-cp-1": (server.id, address)}
    assert _recorded(address).has_leftovers()
    assert not _recorded("192.0.2.1").has_leftovers()
    assert not _recorded("10.0.0.11").has_leftovers()


def test_renamed_servers_and_load_balancers_are_found_by_id_or_labels(cloud: Client) -> None:
    """Two have swapped names. One has lost its labels, and is recognized only by a recorded ID."""
    labels = [naming.labels("demo", pool="cp", index=index) for index in (1, 2)]
    first, second = (
        new_server(cloud, name, labels=server_labels)
        for name, server_labels in zip(("demo-cp-2", "demo-cp-1"), labels, strict=True)
    )
    unlabelled = new_server(cloud, "db", labels={})
    balancer = cloud.load_balancers.create(
        "ingress",
        LoadBalancerType(name="lb11"),
        location=Location(name="nbg1"),
        labels=naming.labels("demo", role=naming.ROLE_CONTROL_PLANE),
    ).load_balancer

    servers_by_node = Project("demo", cloud).by_node({"demo-cp-3": str(unlabelled.id)})
    assert {node: str(server.id) for node, server in servers_by_node.items()} == {
        "demo-cp-1": str(first.id),
        "demo-cp-2": str(second.id),
        "demo-cp-3": str(unlabelled.id),
    }
    # A server in the state belongs to its node, regardless of its current labels.
    moved = ownership.by_node([first, second], {"demo": None}, {"demo-cp-3": str(first.id)})
    assert moved == {"demo-cp-3": first, "demo-cp-2": second}
    copy = new_server(cloud, "copy", labels=labels[0])
    of_node = ownership.by_node([first, copy], {"demo": None}, {"demo-cp-1": str(first.id)})
    assert of_node == {"demo-cp-1": first}
    assert Project("demo", cloud).by_node()["demo-cp-1"].id == first.id
    assert Project("demo", cloud).power("demo-cp-1", on=False)
    assert cloud.servers.get_by_id(second.id).status == "running"

    network = new_network(cloud, "10.0.0.0/24")
    wait_for_actions(second.attach_to_network(network))
    wait_for_actions(balancer.attach_to_network(network))
    assert Project("demo", cloud).set_target("demo-api", second.id, on=True)


def test_an_unreachable_hetzner_api_is_not_mistaken_for_an_empty_project(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    this_run().account = Account(token=TOKEN, endpoint="http://127.0.0.1:9/v1")
    monkeypatch.setattr(bootstrap_props, "ANSWER_TIMEOUT", 0)

    assert _recorded("192.0.2.1").list_servers() is None
    assert _recorded("192.0.2.1").has_leftovers()
    with pytest.raises(api.HetznerError, match="servers of demo: Hetzner: "):
        Project.of(this_run(), "demo", 0).servers()


@pytest.mark.parametrize(
    ("pool", "fix"),
    [
        ("cp", "choose a type with a large enough disk, or add cx33 [^,]*$"),
        ("worker", "new cx23 servers instead, increase rollout.workersGeneration by one"),
        ("arm", "new cx23 servers instead, increase the pool's generation by one"),
    ],
)
def test_the_advice_for_a_type_with_a_smaller_disk_depends_on_the_pool(
    cloud: Client, pool: str, fix: str
) -> None:
    name = f"demo-{pool}-1"
    node = NodeInputs(
        cluster_name="demo",
        node_name=name,
        role="control-plane" if pool == "cp" else "worker",
        pool=pool,
        server_id=str(new_server(cloud, name).id),
    )

    with pytest.raises(OxideError, match=fix):
        server_type_checks.preview(cloud, node, "cx23")


@pytest.mark.parametrize(
    ("wanted", "reason"),
    [
        ("cx23", "a 40 GB disk, but the server's disk is 80 GB"),
        ("cax21", "a different architecture"),
        ("cpx1", "no server type cpx1"),
    ],
)
def test_an_incompatible_server_type_is_rejected_in_the_preview(
    cloud: Client, wanted: str, reason: str
) -> None:
    server = new_server(cloud, "demo-worker-1")
    node = NodeInputs(
        cluster_name="demo",
        node_name="demo-worker-1",
        role="worker",
        pool="worker",
        server_id=str(server.id),
    )

    with pytest.raises(OxideError, match=f"demo-worker-1: .*{reason}"):
        server_type_checks.preview(cloud, node, wanted)
    server_type_checks.preview(cloud, node, "cx43")


def test_a_server_without_the_cluster_label_is_found_by_the_clusters_uid(cloud: Client) -> None:
    own = {naming.LABEL_UID: "ours", naming.LABEL_POOL: "worker", naming.LABEL_INDEX: "1"}
    server = new_server(cloud, "demo-worker-1", labels=own)
    new_server(cloud, "demo-worker-2", labels={**own, **LABELS, naming.LABEL_UID: "theirs"})

    unlabelled = new_server(cloud, "demo-worker-3", labels={"team": "web"})

    project = Project("demo", cloud, "ours")
    assert [server.id for server in project.servers()] == [server.id]
    # A user has protected it and removed its labels, so only its name links it to the node.
    names = ["demo-worker-2", "demo-worker-3"]
    assert [server.id for server in project.servers(names)] == [server.id, unlabelled.id]
    assert project.with_server(names) == {"demo-worker-3"}
    assert project.by_node()["demo-worker-1"].id == server.id
    # Its owner is now unknown, so it is not powered off.
    assert not project.power("demo-worker-3", on=False)


def test_a_server_outside_of_its_placement_group_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    """Only a stopped server can be added to the group again."""
    messages: list[str] = []
    monkeypatch.setattr("pulumi.log.info", lambda text, _resource: messages.append(text))
    resource: Any = None
    for group_id in (7, None):
        _report_group(resource, "demo-worker-1", "11", group_id, 7)

    (text,) = messages
    assert text.startswith("demo-worker-1 is no longer in its placement group")
    assert "`hcloud server add-to-placement-group --placement-group 7 11`" in text
