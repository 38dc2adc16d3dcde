"""Which Hetzner objects a destroy deletes, and which it keeps."""

from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest
from hcloud import APIException
from hcloud.actions import Action, ActionFailedException

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.hetzner.api import HetznerError
from oxide_components.cluster.teardown import leftovers
from oxide_components.errors import OxideError
from oxide_components.provider.teardown import cloud_cleanup
from oxide_components.provider.teardown.cloud_cleanup import CloudCleanupLifeCycle
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle
from tests.support.fakes.pulumi.engine_command import set_engine_command

PROPS: dict[str, Any] = {
    "cluster_name": "demo",
    "network_id": "7",
    "subnets": ["10.0.0.0/24", "10.0.1.0/24"],
    "pod_cidr": "10.0.16.0/20",
    "route_prefix_length": 25,
    "delete_volumes": False,
    "urn": "urn",
}


def _attachment(network: int, address: str) -> Any:
    return SimpleNamespace(network=SimpleNamespace(id=network), ip=address)


class Cloud:
    """Hetzner with objects of this cluster and of others in the same network."""

    def __init__(self) -> None:
        self.deleted: list[str] = []
        self.finished: list[str] = []
        """Load balancers whose deletion was waited for."""
        self.detached: list[tuple[str, int]] = []
        """Load balancers that were detached from a network."""
        self.stuck: set[str] = set()
        """Load balancers whose deletion fails after it has begun."""
        self.server_objects: list[Any] = []
        """Servers that have not been deleted."""
        self.volume_objects = [self.resource("pvc-1", size=12, server=None, id=21, labels={})]
        self.balancer_objects = [
            self.balancer("ours", 7, "10.0.1.9"),
            self.balancer("other-subnet", 7, "10.0.3.9"),
            self.balancer("other-network", 8, "10.0.1.9"),
        ]
        self.selectors: list[str] = []
        self.networks = SimpleNamespace(get_by_id=self._network)
        self.servers = SimpleNamespace(get_all=self._servers)
        self.load_balancers = SimpleNamespace(get_all=self._listed(self.balancer_objects))
        self.primary_ips = SimpleNamespace(get_all=lambda **_: [])
        self.volumes = SimpleNamespace(
            get_all=self._listed(self.volume_objects), get_by_id=lambda _: self.volume_objects[0]
        )
        self.network_exists = True
        self.routes = ["10.0.16.128/25", "192.168.0.0/24"]
        """Destinations of the network's routes."""

    def resource(self, name: str, **fields: Any) -> Any:
        resource = SimpleNamespace(name=name, protection={"delete": False}, **fields)

        def delete() -> Any:
            if resource.protection["delete"]:
                raise APIException("protected", "the resource is protected", {})
            self.deleted.append(name)
            self.server_objects = [server for server in self.server_objects if server.name != name]
            return SimpleNamespace(status="success", wait_until_finished=lambda: None)

        resource.delete = delete
        return resource

    def server(self, name: str, address: str, network: int = 7, **labels: str) -> Any:
        server = self.resource(
            name,
            id=len(self.server_objects),
            labels=labels,
            private_net=[_attachment(network, address)],
            status="running",
            STATUS_RUNNING="running",
        )
        self.server_objects.append(server)
        return server

    def balancer(self, name: str, network: int, address: str) -> Any:
        public = SimpleNamespace(ipv4=SimpleNamespace(ip="192.0.2.31"))
        balancer = self.resource(
            name, id=31, private_net=[_attachment(network, address)], public_net=public
        )
        balancer.labels = {"hcloud-ccm/service-uid": name}
        balancer.targets = []
        start_deletion = balancer.delete

        def finish() -> None:
            if name in self.stuck:
                raise ActionFailedException(Action(id=1, error=None))
            self.finished.append(name)

        def delete() -> Any:
            start_deletion()
            return SimpleNamespace(action=SimpleNamespace(wait_until_finished=finish))

        def detach(network: Any) -> Any:
            self.detached.append((name, network.id))
            return SimpleNamespace(wait_until_finished=lambda: None)

        balancer.delete = delete
        balancer.detach_from_network = detach
        return balancer

    def _servers(self, *, label_selector: None) -> list[Any]:
        return self.server_objects

    def _listed(self, objects: list[Any]) -> Any:
        def get_all(*, label_selector: str) -> list[Any]:
            self.selectors.append(label_selector)
            return objects

        return get_all

    def _network(self, network_id: int) -> Any:
        assert network_id == 7
        if not self.network_exists:
            raise APIException("not_found", "no such network", {})

        def delete_route(route: Any) -> Any:
            self.deleted.append(route.destination)
            return SimpleNamespace(wait_until_finished=lambda: None)

        routes = [SimpleNamespace(destination=cidr, gateway="10.0.1.2") for cidr in self.routes]
        return SimpleNamespace(routes=routes, delete_route=delete_route)


@pytest.fixture
def cloud(monkeypatch: pytest.MonkeyPatch) -> Cloud:
    cloud = Cloud()
    monkeypatch.setattr(hetzner_api, "client", lambda *_: cloud)
    monkeypatch.setattr(hetzner_api, "lookup_client", lambda *_: cloud)
    monkeypatch.setattr(leftovers, "GONE_TIMEOUT", 0.0)
    return cloud


@pytest.fixture
def messages(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    lines: list[str] = []
    for name in ("log_info", "log_warning", "log_progress"):
        monkeypatch.setattr(leftovers, name, lambda _urn, text: lines.append(text))
    return lines


def destroy(**changes: Any) -> None:
    DictLifeCycle(CloudCleanupLifeCycle()).delete("demo", {**PROPS, **changes})


def test_a_destroy_deletes_only_the_clusters_load_balancers_and_routes(
    cloud: Cloud, messages: list[str]
) -> None:
    destroy()

    assert cloud.deleted == ["ours", "10.0.16.128/25"]
    assert cloud.selectors == ["hcloud-ccm/service-uid", "cluster=demo,network=7"]
    (kept,) = (line for line in messages if "volume" in line)
    assert "pvc-1 (12 GB)" in kept
    assert "hcloud volume delete 21" in kept


def test_the_default_route_of_a_shared_network_stays(cloud: Cloud, messages: list[str]) -> None:
    """It also covers the pod CIDR, and other servers reach the internet through it."""
    cloud.routes.append("0.0.0.0/0")

    destroy()

    assert cloud.deleted == ["ours", "10.0.16.128/25"]


def test_a_destroy_waits_for_the_deletion_of_load_balancers(
    cloud: Cloud, messages: list[str]
) -> None:
    destroy()
    assert cloud.finished == ["ours"]

    cloud.stuck = {"ours"}
    with pytest.raises(OxideError, match=r"load balancer ours of a Service: Hetzner: .* failed"):
        destroy()


def test_volumes_are_deleted_if_delete_volumes_is_set(cloud: Cloud, messages: list[str]) -> None:
    destroy(delete_volumes=True)

    assert "pvc-1" in cloud.deleted


def test_leftovers_of_oxide_verify_are_always_deleted(cloud: Cloud, messages: list[str]) -> None:
    for name, claim in {"pvc-2": "oxide-verify", "pvc-3": "data"}.items():
        labels = {"pvc-namespace": "oxide-verify", "pvc-name": claim}
        cloud.volume_objects.append(cloud.resource(name, size=10, id=22, labels=labels))
    for name in ("oxide-verify-demo-7", "oxide-verify-demo-8"):
        cloud.balancer_objects.append(unattached := cloud.balancer(name, 7, "10.0.1.10"))
        unattached.private_net = []

    destroy()

    assert cloud.deleted == ["ours", "oxide-verify-demo-7", "10.0.16.128/25", "pvc-2"]


def test_unknown_servers_are_named_and_the_next_destroy_clears_the_rest(
    cloud: Cloud, messages: list[str]
) -> None:
    cloud.server("demo-batch-1", "10.0.1.7", cluster="demo")
    cloud.server("bastion", "10.0.1.8")
    # It shares the network with the cluster, and none of its subnets.
    cloud.server("neighbour", "10.0.3.8")

    with pytest.raises(OxideError) as caught:
        destroy(delete_volumes=True)
    assert "`hcloud server delete demo-batch-1`" in str(caught.value)
    assert "`hcloud server detach-from-network bastion --network 7`" in str(caught.value)
    assert "neighbour" not in str(caught.value)
    assert cloud.deleted == []

    del cloud.server_objects[:2]
    destroy(delete_volumes=True)
    assert cloud.deleted


def test_a_briefly_listed_deleted_server_does_not_fail_the_destroy(
    cloud: Cloud, messages: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    cloud.server("demo-worker-3", "10.0.1.7", cluster="demo")
    monkeypatch.setattr(leftovers, "GONE_TIMEOUT", 60.0)
    monkeypatch.setattr("time.sleep", lambda _seconds: cloud.server_objects.clear())

    destroy()

    assert "ours" in cloud.deleted


def test_a_released_state_needs_no_update_for_the_protection() -> None:
    released = {**PROPS, "is_protected": True}

    assert not DictLifeCycle(CloudCleanupLifeCycle()).diff("demo", released, PROPS).changes


@pytest.mark.parametrize("command", ["preview", "up"])
def test_the_refresh_of_a_preview_or_an_update_logs_no_destroy_forecast(
    cloud: Cloud, messages: list[str], monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    set_engine_command(monkeypatch, ["pulumi", command, "--refresh"])
    DictLifeCycle(CloudCleanupLifeCycle()).read("demo", {**PROPS, "encrypted_volumes": True})

    assert messages == []


def test_protected_load_balancers_and_volumes_are_kept_and_reported(
    cloud: Cloud, messages: list[str]
) -> None:
    """Users are advised to protect a load balancer whose IP address must be kept."""
    for kept in (cloud.balancer_objects[0], cloud.volume_objects[0]):
        kept.protection = {"delete": True}
    DictLifeCycle(CloudCleanupLifeCycle()).read("demo", {**PROPS, "delete_volumes": True})
    assert messages == [
        "load balancer ours is protected: it will be kept, and detached from the cluster's network",
        "volume pvc-1 (12 GB) will be kept (protected)",
    ]
    destroy(delete_volumes=True)

    assert cloud.deleted == ["10.0.16.128/25"]
    assert cloud.detached == [("ours", 7)]
    assert [line for line in messages if "ours" in line and "192.0.2.31" in line]
    assert "hcloud volume delete 21" in messages[-1]


def test_autoscaled_servers_are_deleted_first(cloud: Cloud, messages: list[str]) -> None:
    labels = {"cluster": "demo", "hcloud/node-group": "demo-batch-1a2b"}
    cloud.server("demo-batch-1a2b-77", "10.0.1.7", **labels)
    # Labels prove nothing: this one is in the network of another cluster.
    cloud.server("demo-batch-1a2b-78", "10.0.1.7", network=8, **labels)
    destroy()

    assert cloud.deleted[0] == "demo-batch-1a2b-77"
    assert "demo-batch-1a2b-78" not in cloud.deleted


def test_a_deleted_server_that_hetzner_keeps_listing_is_deleted_once(
    cloud: Cloud, messages: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    labels = {"cluster": "demo", "hcloud/node-group": "demo-batch-1a2b"}
    server = cloud.server("demo-batch-1a2b-77", "10.0.1.7", **labels)
    listings: list[str] = []

    def listed(*, label_selector: str = "") -> list[Any]:
        listings.append(label_selector)
        # Fail instead of polling forever.
        assert len(listings) < 9
        return [server] if len(listings) < 5 else []

    cloud.servers.get_all = listed
    monkeypatch.setattr(leftovers, "GONE_TIMEOUT", 60.0)
    monkeypatch.setattr("time.sleep", lambda _seconds: None)
    destroy()

    assert cloud.deleted.count("demo-batch-1a2b-77") == 1
    assert "ours" in cloud.deleted


def test_ctrl_c_ends_the_removal_of_the_autoscalers_servers(
    cloud: Cloud, messages: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    labels = {"cluster": "demo", "hcloud/node-group": "demo-batch-1a2b"}
    for number in (1, 2):
        cloud.server(f"demo-batch-1a2b-{number}", "10.0.1.7", **labels)
    monkeypatch.setattr(leftovers, "is_interrupted", lambda: bool(cloud.deleted))

    with pytest.raises(OxideError, match="interrupted before demo-batch-1a2b-2"):
        destroy()
    assert cloud.deleted == ["demo-batch-1a2b-1"]


@pytest.mark.parametrize(("status", "is_deleted"), [("starting", True), ("running", False)])
def test_an_autoscaled_server_without_a_network_is_deleted_only_if_starting(
    cloud: Cloud, messages: list[str], status: str, is_deleted: bool
) -> None:
    """
    A new server is attached to its network last. A running server without a network may belong to
    another cluster with this name.
    """
    labels = {"cluster": "demo", "hcloud/node-group": "demo-batch-1a2b"}
    server = cloud.server("demo-batch-1a2b-79", "", **labels)
    server.private_net = []
    server.status = status
    destroy()

    assert ("demo-batch-1a2b-79" in cloud.deleted) is is_deleted


def test_the_cleanup_continues_if_the_network_is_already_deleted(
    cloud: Cloud, messages: list[str]
) -> None:
    cloud.network_exists = False

    destroy(delete_volumes=True)

    assert "pvc-1" in cloud.deleted


def test_a_refresh_reports_what_a_destroy_would_delete_and_never_fails(
    cloud: Cloud, messages: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    provider = DictLifeCycle(CloudCleanupLifeCycle())

    assert provider.read("demo", PROPS).outs == PROPS
    assert messages == [
        "load balancer ours will be deleted with the cluster",
        "volume pvc-1 (12 GB) will be kept (deleteVolumes)",
    ]
    assert cloud.deleted == []

    def fail(*_: object) -> Any:
        raise OxideError("no token")

    monkeypatch.setattr(hetzner_api, "lookup_client", fail)
    assert provider.read("demo", PROPS).outs == PROPS


def test_nothing_is_deleted_while_the_servers_cannot_be_listed(cloud, monkeypatch):
    monkeypatch.setattr(cloud_cleanup, "remaining_servers", Mock(side_effect=HetznerError("down")))

    with pytest.raises(OxideError, match="cannot be listed: down; run the same command again"):
        destroy(delete_volumes=True)
    assert cloud.deleted == []


def test_a_route_that_cannot_be_deleted_fails_the_destroy(cloud, messages):
    network = cloud.networks.get_by_id(7)
    network.delete_route = Mock(side_effect=APIException("locked", "locked", {}))
    cloud.networks.get_by_id = lambda _: network

    with pytest.raises(OxideError, match=r"route to 10\.0\.16\.128/25: .*same command again"):
        destroy()
