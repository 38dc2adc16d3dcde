"""The resources for the API's load balancer and private nodes, and the endpoints that users get."""

from typing import Any

import pytest
import yaml

from oxide_components import Cluster, JoinArgs, WorkerPool, WorkerPoolSpec
from tests.support.composed_cluster import ADMINS
from tests.support.recording import record, resolve

LOAD_BALANCER = "hcloud:index/loadBalancer:LoadBalancer"
SERVER = "hcloud:index/server:Server"
TARGET = "hcloud:index/loadBalancerTarget:LoadBalancerTarget"


PRIVATE = {"public_nodes": "none", "nat_gateway": "10.0.2.2"}

pytestmark = pytest.mark.usefixtures("offline")


class _Built:
    def __init__(self, balancer: str = "none", **network: Any) -> None:
        args: Any = {
            "workers": 0,
            "api": {"load_balancer": balancer, "allow_public": balancer == "public"},
            "network": network,
        }
        if "public_nodes" not in network:
            args["admin_cidrs"] = ADMINS

        def build() -> None:
            self.cluster = Cluster("demo", args)

        self.recorder = record(build)

    def hosts(self) -> dict[str, str]:
        """Host of each context; the current one under ''."""
        parsed = yaml.safe_load(resolve(self.cluster.kubeconfig)[0])
        hosts = {
            entry["name"]: entry["cluster"]["server"].removeprefix("https://")
            for entry in parsed["clusters"]
        }
        return {**hosts, "": hosts[parsed["current-context"].removeprefix("admin@")]}

    def patches(self) -> list[str]:
        """All patches of the first control plane's config."""
        calls = [
            args
            for token, args in self.recorder.invokes
            if token.endswith("machine/getConfiguration:getConfiguration")
        ]
        return list(calls[0]["configPatches"])


@pytest.mark.parametrize("public", [True, False])
def test_a_load_balancer_has_a_fixed_address_and_checks_the_api_over_https(public: bool) -> None:
    recorder = _Built("public" if public else "private").recorder
    network = recorder.named("demo-api-network").inputs
    service = recorder.named("demo-api-service").inputs

    assert recorder.named("demo-api", LOAD_BALANCER).inputs["name"] == "demo-api"
    assert network["ip"] == "10.0.0.254"
    assert network["enablePublicInterface"] is public
    assert (service["protocol"], service["listenPort"], service["destinationPort"]) == (
        "tcp",
        6443,
        6443,
    )
    check = service["healthCheck"]
    assert (check["interval"], check["timeout"], check["retries"]) == (3, 2, 2)
    assert check["http"] == {"path": "/version", "tls": True, "statusCodes": ["200", "401"]}
    # Before it is attached, a private load balancer would serve on its public IP.
    assert "demo-api-network" in recorder.named("demo-api-service").dependencies


def test_every_control_plane_is_a_target_by_its_private_address() -> None:
    targets = _Built("public").recorder.of_type(TARGET)

    assert sorted(target.name for target in targets) == [
        f"demo-cp-{index}-target" for index in (1, 2, 3)
    ]
    assert all(target.inputs["usePrivateIp"] for target in targets)
    assert all("labelSelector" not in target.inputs for target in targets)


def test_a_public_load_balancer_is_the_default_context_and_in_the_cert_sans() -> None:
    built = _Built("public")
    hosts = built.hosts()

    assert hosts[""] == hosts["demo-api"]
    assert hosts["demo-api"].startswith("203.0.113.")
    assert {"demo-cp-1", "demo-cp-2", "demo-cp-3"} <= hosts.keys()
    names = yaml.safe_load(built.patches()[1])["cluster"]["apiServer"]["certSANs"]
    assert names == ["10.0.0.254", hosts[""].removesuffix(":6443"), "2001:db8::1"]
    # Oxide's own endpoint does not wait for the load balancer.
    assert "203.0.113." not in resolve(built.cluster.provider_kubeconfig)[0]


def test_a_private_load_balancer_is_not_the_default_with_public_nodes() -> None:
    hosts = _Built("private").hosts()

    assert hosts["demo-api"] == "10.0.0.254:6443"
    assert hosts[""] == hosts["demo-cp-1"]


def test_private_control_planes_are_reached_at_their_private_addresses() -> None:
    built = _Built("private", **PRIVATE)
    server = built.recorder.named("demo-cp-1", SERVER).inputs

    assert built.hosts()[""] == "10.0.0.254:6443"
    assert built.hosts()["demo-cp-2"] == "10.0.0.12:6443"
    assert server["publicNets"] == [{"ipv4Enabled": False, "ipv6Enabled": False}]
    # Hetzner rejects a firewall for a server without a public interface.
    assert not server.get("firewallIds")
    assert not built.recorder.of_type("hcloud:index/primaryIp:PrimaryIp")
    assert not built.recorder.of_type("hcloud:index/rdns:Rdns")
    bootstrap = built.recorder.named("demo-cp-bootstrap").inputs["control_planes"]
    assert [node["public_address"] for node in bootstrap] == ["10.0.0.11", "10.0.0.12", "10.0.0.13"]
    assert resolve(built.cluster.nodes[0]["public_address"])[0] == ""


def test_ipv6_can_be_left_out() -> None:
    recorder = _Built(ipv6=False, rdns="{name}.example.com").recorder
    (public,) = recorder.named("demo-cp-1", SERVER).inputs["publicNets"]

    assert (public["ipv4Enabled"], public["ipv6Enabled"]) == (True, False)
    assert sorted(
        resource.inputs["dnsPtr"] for resource in recorder.of_type("hcloud:index/rdns:Rdns")
    ) == [f"demo-cp-{index}.example.com" for index in (1, 2, 3)]


def test_private_workers_have_neither_public_ips_nor_firewalls(join: JoinArgs) -> None:
    pools: list[WorkerPool] = []
    recorder = record(
        lambda: pools.append(
            WorkerPool(
                "pool",
                WorkerPoolSpec(
                    join={**join, "network_gateway": "10.0.0.1", "public": False},
                    count=1,
                    server_type="cx33",
                ),
            )
        )
    )
    server = recorder.named("pool-1", SERVER).inputs
    (node,) = pools[0].nodes

    assert server["publicNets"] == [{"ipv4Enabled": False, "ipv6Enabled": False}]
    assert not server.get("firewallIds")
    assert resolve(node["public_address"])[0] == ""
    assert resolve(node["address"])[0] == resolve(node["private_address"])[0] != ""


def test_an_existing_network_gets_subnets_and_a_route_but_is_not_managed() -> None:
    recorder = _Built(id=7, **PRIVATE).recorder

    assert recorder.of_type("hcloud:index/network:Network") == []
    assert {
        resource.inputs["networkId"]
        for resource in recorder.registrations
        if resource.parent == "demo-network"
    } == {7}
    assert recorder.named("demo-network-nat").inputs == {
        "networkId": 7,
        "destination": "0.0.0.0/0",
        "gateway": "10.0.2.2",
    }


def test_a_network_has_no_route_by_default() -> None:
    assert _Built().recorder.of_type("hcloud:index/networkRoute:NetworkRoute") == []


def test_a_location_change_does_not_replace_the_load_balancer() -> None:
    # It must not be replaced: the old one still has the name, and users depend on its IP address.
    (balancer,) = _Built("public").recorder.of_type(LOAD_BALANCER)

    assert balancer.ignore_changes == ["location", "deleteProtection"]
