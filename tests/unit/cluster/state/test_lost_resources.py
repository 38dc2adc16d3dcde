"""Finds a cluster's Hetzner objects after its state has lost them."""

from types import SimpleNamespace
from typing import Any

import pytest

from oxide_components.clients.hetzner.api import KINDS, LOAD_BALANCER, NETWORK, PRIMARY_IP, SERVER
from oxide_components.cluster.state.lost_resources import View
from oxide_components.cluster.state.pending_creates import existing_ids
from oxide_components.cluster.state.resource import RecordedResource
from oxide_components.common.facts import naming
from oxide_components.common.facts.naming import LABEL_UID
from tests.support.states import creation, state_of

GROUP = "hcloud:index/placementGroup:PlacementGroup"
FIREWALL = "hcloud:index/firewall:Firewall"
SUBNET = "hcloud:index/networkSubnet:NetworkSubnet"


def _labels(uid: str | None = None) -> dict[str, str]:
    return {"cluster": "demo", **({LABEL_UID: uid} if uid else {})}


def _object(id_: int, name: str, uid: str | None = None, **more: Any) -> SimpleNamespace:
    return SimpleNamespace(id=id_, name=name, labels=_labels(uid), **more)


def _server(
    id_: int, name: str, *, network: int, group: int, uid: str | None = None
) -> SimpleNamespace:
    return _object(
        id_,
        name,
        uid,
        private_net=[SimpleNamespace(network=SimpleNamespace(id=network))],
        placement_group=SimpleNamespace(id=group),
        public_net=SimpleNamespace(
            primary_ipv4=None, firewalls=[SimpleNamespace(firewall=SimpleNamespace(id=40))]
        ),
    )


class _Listing:
    def __init__(self, objects: list[SimpleNamespace]) -> None:
        self._objects = objects

    def get_all(self, label_selector: str | None = None) -> list[SimpleNamespace]:
        key, _, value = (label_selector or "").split(",")[0].partition("=")
        return [obj for obj in self._objects if not key or obj.labels.get(key) == value]

    def get_by_id(self, id_: int) -> SimpleNamespace:
        return SimpleNamespace(id=id_, subnets=[SimpleNamespace(ip_range="10.0.1.0/24")])


def _project(**objects: list[SimpleNamespace]) -> Any:
    kinds = ("networks", "firewalls", "placement_groups", "primary_ips", "servers")
    listings = {kind: _Listing(objects.get(kind, [])) for kind in (*kinds, "load_balancers")}
    return SimpleNamespace(**listings)


CLUSTER = _project(
    networks=[_object(10, "demo")],
    placement_groups=[_object(30, "demo-worker-1")],
    firewalls=[_object(40, "demo-worker")],
    servers=[_server(1, "demo-cp-1", network=10, group=31)],
)

IDENTITY = {"type": "oxide:index:ClusterIdentity", "id": "demo", "inputs": {"cluster_name": "demo"}}
NODE = {"type": "oxide:index:Node", "id": "demo-cp-1", "inputs": {"server_id": "1"}}


def _planned(type_token: str, name: str, uid: str | None = None, **inputs: Any) -> RecordedResource:
    return creation(
        urn=name, type=type_token, inputs={"name": name, "labels": _labels(uid), **inputs}
    )


PLANNED = [
    _planned(NETWORK, "demo"),
    _planned("hcloud:index/firewall:Firewall", "demo-worker"),
    _planned(SERVER, "demo-cp-1"),
    _planned(SERVER, "demo-cp-2"),
]


def test_a_project_without_any_recorded_object_is_detected_as_wrong() -> None:
    recorded = {"type": SERVER, "id": "1", "inputs": {"labels": {"cluster": "demo"}}}
    other = _project(servers=[_server(7, "demo-cp-1", network=8, group=9)])

    assert View(state_of(recorded), other).is_elsewhere
    assert not View(state_of(recorded), CLUSTER).is_elsewhere
    # A refresh with the wrong token has dropped the server, but the node still refers to it.
    assert View(state_of(IDENTITY, NODE), other).is_elsewhere
    assert not View(state_of(IDENTITY, NODE), CLUSTER).is_elsewhere


def test_any_project_is_accepted_before_an_object_is_recorded() -> None:
    assert not View(state_of(IDENTITY), _project()).is_elsewhere


def test_the_lost_server_network_and_firewall_of_a_node_are_found() -> None:
    lost_ids = View(state_of(IDENTITY, NODE), CLUSTER).lost(PLANNED)

    assert lost_ids == {"demo": "10", "demo-worker": "40", "demo-cp-1": "1"}


def test_objects_of_another_cluster_with_the_same_name_are_not_adopted() -> None:
    """
    A second stack has created objects that the first lacks, and then failed on a name conflict.
    """
    group = {"type": GROUP, "id": "99", "inputs": {"labels": {"cluster": "demo"}}}

    assert View(state_of(IDENTITY, group), CLUSTER).lost(PLANNED) == {}


@pytest.mark.parametrize(("uid", "expected"), [("ours", {"demo": "10"}), ("theirs", {})])
def test_a_matching_cluster_uid_is_enough_to_adopt_an_object(
    uid: str, expected: dict[str, str]
) -> None:
    project = _project(networks=[_object(10, "demo", uid)])

    assert View(state_of(IDENTITY), project).lost([_planned(NETWORK, "demo", "ours")]) == expected


def test_an_object_with_another_uid_is_never_adopted() -> None:
    project = _project(servers=[_server(1, "demo-cp-1", network=10, group=31, uid="theirs")])
    planned = [_planned(SERVER, "demo-cp-1", "ours")]

    assert View(state_of(IDENTITY, NODE), project).lost(planned) == {}


@pytest.mark.parametrize(("resource", "id_"), [(NODE, "10-10.0.1.0/24"), (IDENTITY, None)])
def test_a_subnet_is_adopted_only_if_its_network_belongs_to_the_cluster(
    resource: dict[str, Any], id_: str | None
) -> None:
    subnet = creation(urn="subnet", type=SUBNET, inputs={"networkId": 10, "ipRange": "10.0.1.0/24"})

    assert View(state_of(IDENTITY, resource), CLUSTER).lost([subnet]).get("subnet") == id_


def _labelled(id_: int, name: str, **labels: Any) -> SimpleNamespace:
    return SimpleNamespace(id=id_, name=name, labels=naming.labels("demo", **labels) | UID)


UID = {LABEL_UID: "ours"}


def test_the_address_of_another_clusters_server_is_never_adopted() -> None:
    labels = naming.labels("demo", role="control-plane", pool="cp", index=1)
    foreign_server = _server(1, "demo-cp-1", network=10, group=31)
    foreign_server.labels = {**labels, LABEL_UID: "theirs"}
    foreign_server.public_net.primary_ipv4 = SimpleNamespace(id=9)
    planned = creation(urn="ip", type=PRIMARY_IP, inputs={"labels": {**labels, **UID}})

    assert View(state_of(IDENTITY), _project(servers=[foreign_server])).lost([planned]) == {}


def test_renamed_objects_are_found_by_their_labels() -> None:
    """Users have swapped the names of two servers, and renamed all other objects."""
    node_labels = [{"role": "worker", "pool": "worker", "index": index} for index in (1, 2)]
    group = {"role": "worker", "pool": "worker"}
    project = _project(
        networks=[_labelled(10, "office")],
        firewalls=[
            _labelled(40, "workers", role="worker"),
            _labelled(41, "x", role="control-plane"),
        ],
        placement_groups=[_labelled(30, "a", **group), _labelled(31, "demo-worker-1", **group)],
        servers=[
            _labelled(id_, name, **labels)
            for id_, name, labels in zip(
                (1, 2), ("demo-worker-2", "demo-worker-1"), node_labels, strict=True
            )
        ],
    )
    for server in project.servers.get_all():
        server.private_net = []
        server.placement_group = None
        server.public_net = SimpleNamespace(primary_ipv4=None, firewalls=[])

    def planned(type_token: str, name: str, **labels: Any) -> RecordedResource:
        inputs = {"name": name, "labels": naming.labels("demo", **labels) | UID}
        return creation(urn=f"{type_token} {name}", type=type_token, inputs=inputs)

    creates = [
        planned(NETWORK, "demo"),
        planned(FIREWALL, "demo-worker", role="worker"),
        planned(GROUP, "demo-worker-2", **group),
        planned(GROUP, "demo-worker-1", **group),
        planned(SERVER, "demo-worker-1", **node_labels[0]),
        planned(SERVER, "demo-worker-2", **node_labels[1]),
        planned(SERVER, "demo-worker-3", **node_labels[1] | {"index": 3}),
    ]
    ids = {"10": 0, "40": 1, "30": 2, "31": 3, "1": 4, "2": 5}
    expected = {creates[index].urn: id_ for id_, index in ids.items()}

    assert View(state_of(IDENTITY), project).lost(creates) == expected
    # A killed engine's pending creations are matched in the same way.
    assert existing_ids(creates, project) == expected
    assert existing_ids(creates, project, [(SERVER, "1")]).keys() == expected.keys() - {
        creates[4].urn
    }


def test_a_node_keeps_its_recorded_server_despite_changed_name_and_labels() -> None:
    recorded = [
        {"type": SERVER, "urn": "urn:1", "id": "7", "inputs": {}},
        {
            "type": "oxide:index:Node",
            "id": "demo-cp-1",
            "inputs": {
                "cluster_name": "demo",
                "node_name": "demo-cp-1",
                "server_id": "6",
                "server_urn": "urn:1",
            },
        },
    ]
    unlabelled = SimpleNamespace(id=7, name="demo-cp-2", labels={})
    labels = {"role": "control-plane", "pool": "cp", "index": 2}
    project = _project(servers=[unlabelled, _labelled(8, "demo-cp-1", **labels)])
    view = View(state_of(*recorded), project)

    assert {node: server.id for node, server in view.servers_of_nodes.items()} == {
        "demo-cp-1": 7,
        "demo-cp-2": 8,
    }
    assert not view.is_elsewhere


def test_networks_servers_load_balancers_and_placement_groups_are_listed() -> None:
    """`KINDS` has the types that are listed at Hetzner."""
    assert {NETWORK, SERVER, LOAD_BALANCER, GROUP} <= KINDS.keys()
