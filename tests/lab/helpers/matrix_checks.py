"""Checks the expected results of a matrix row at Hetzner and in the cluster."""

from collections.abc import Callable
from ipaddress import ip_address, ip_network
from typing import Any

from hcloud.servers import BoundServer

from lab import vpn
from oxide_components.common.facts.naming import api_load_balancer_name
from tests.lab.helpers import matrix
from tests.lab.helpers.addons import objects, pod_routes, signed_kubelets, wanted_pod_routes
from tests.lab.helpers.api_addresses import api_contexts, balancer_targets
from tests.lab.helpers.cilium_agents import GATEWAY_DEFINITIONS, agent_config
from tests.lab.helpers.matrix import Row
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import Stack

WORKER_SUBNET = ip_network("10.0.1.0/24")

AGENT_SWITCHES = {
    "enable-gateway-api": "gateway",
    "enable-egress-gateway": "egress",
    "enable-bandwidth-manager": "bandwidth",
    "enable-node-ipam": "nodeIpam",
}
"""Options of Cilium's agents and the axes that they follow."""


def assert_node_addresses(row: Row, stack: Stack) -> None:
    """
    A private node has no public IP. A public node has a firewall, and IPv6 and rDNS as configured.
    """
    public_ips = {node["name"]: node["publicAddress"] for node in stack.outputs()["nodes"]}
    network = stack.cloud.networks.get_by_name(matrix.network_name(row))
    assert network is not None
    for server in _servers(stack):
        public = server.public_net
        assert [link.network.id for link in server.private_net] == [network.id]
        if _is_private(row, server):
            assert (public.ipv4, public.ipv6, public_ips[server.name]) == (None, None, "")
            continue
        assert public.ipv4.ip == public_ips[server.name]
        assert [firewall.status for firewall in public.firewalls] == ["applied"]
        assert (public.ipv6 is not None) == (row["ipv6"] == "yes")
        addresses = [public.ipv4.dns_ptr]
        if public.ipv6 is not None:
            addresses += [entry["dns_ptr"] for entry in public.ipv6.dns_ptr or ()] or [None]
        named = {name == f"{server.name}.example.com" for name in addresses}
        assert named == {row["rdns"] == "yes"}
    if row["access"] != "public":
        assert pod_routes(stack, network.name)["0.0.0.0/0"] == matrix.NAT[row["network"]]


def assert_api_endpoints(row: Row, stack: Stack) -> None:
    """
    Every endpoint is in the kubeconfig, responds, and has the API hostname in its certificate.
    """
    contexts = api_contexts(stack)
    planes = [name for name in matrix.nodes(row) if "-cp-" in name]
    balancer = f"admin@{api_load_balancer_name(stack.name)}"
    named = [f"admin@{name}" for name in planes]
    first = contexts[named[0]]
    if row["balancer"] == "none":
        assert stack.cloud.load_balancers.get_all() == []
    else:
        named.append(balancer)
        assert balancer_targets(stack) == planes
        if row["balancer"] == "public" or row["access"] == "private":
            first = contexts[balancer]
        if row["balancer"] == "private":
            assert contexts[balancer] == "https://10.0.0.254:6443"
    if row["hostname"] == "yes":
        first = f"https://{matrix.hostname(row)}:6443"
    assert set(contexts) == {*named, f"admin@{stack.name}", ""}
    assert contexts[""] == contexts[f"admin@{stack.name}"] == first
    assert stack.outputs()["endpoint"] == first

    names = [f"api.{stack.name}.internal"]
    if row["hostname"] == "yes":
        names.append(matrix.hostname(row))
    was_disconnected = stack.lab.vpn_url is None
    vpn.connect(stack.lab, matrix.network_name(row))
    for context in named:
        for name in names:
            answer = stack.kubectl(
                f"--context={context}", f"--tls-server-name={name}", "get", "--raw=/readyz"
            )
            assert answer == "ok"
    if was_disconnected:
        vpn.disconnect(stack.lab)


def assert_cilium_modes(row: Row, stack: Stack) -> None:
    """Cilium's rendered configuration has the configured modes, and their workloads run."""
    config = agent_config(stack)
    assert config["routing-mode"] == row["routing"]
    assert config["ipv4-native-routing-cidr"] == (
        matrix.network_range(row) if row["routing"] == "native" else "10.0.16.0/20"
    )
    for kind in ("wireguard", "ipsec"):
        assert _is_enabled(config, f"enable-{kind}") == (row["encryption"] == kind)
    for option, axis in AGENT_SWITCHES.items():
        assert _is_enabled(config, option) == (row[axis] == "yes"), option
    assert _is_enabled(config, "enable-hubble") == (row["hubble"] != "off")

    secrets = _names(stack, "secrets")
    assert ("cilium-ipsec-keys" in secrets) == (row["encryption"] == "ipsec")
    (agents,) = (
        daemon_set
        for daemon_set in objects(stack, "daemonsets")
        if daemon_set["metadata"]["name"] == "cilium"
    )
    assert agents["status"]["numberReady"] == len(matrix.nodes(row))
    wanted = {"relay": {"hubble-relay"}, "ui": {"hubble-relay", "hubble-ui"}}
    eventually(
        f"hubble {row['hubble']} runs",
        lambda: _available(stack, "hubble") == wanted.get(row["hubble"], set()),
    )
    definitions = [name for name in _names(stack, "customresourcedefinitions") if "gateway" in name]
    if row["gateway"] == "yes":
        assert sorted(definitions) == GATEWAY_DEFINITIONS
        assert _names(stack, "gatewayclasses") == ["cilium"]
    else:
        assert definitions == []


def assert_addons_work(row: Row, stack: Stack) -> None:
    """Each add-on has its Helm release and has taken effect on the nodes."""
    charts = {
        "cloudController": "hcloud-cloud-controller-manager",
        "csi": "hcloud-csi",
        "metricsServer": "metrics-server",
    }
    names = matrix.ADDONS[row["addons"]]
    releases = stack.helm("list", "--namespace", "kube-system", "--short").split()
    assert sorted(releases) == sorted(["cilium", *(charts[name] for name in names)])

    nodes = stack.nodes()
    servers = {server.name: server for server in _servers(stack)}
    for name, node in nodes.items():
        assert not [taint for taint in node["spec"].get("taints", ()) if "cloud" in taint["key"]]
        if "cloudController" in names:
            assert node["spec"]["providerID"] == f"hcloud://{servers[name].id}"
            external = [a for a in node["status"]["addresses"] if a["type"] == "ExternalIP"]
            assert bool(external) != _is_private(row, servers[name])
        else:
            assert "providerID" not in node["spec"]
    if "metricsServer" in names:
        assert signed_kubelets(stack) == {f"system:node:{name}" for name in nodes}
        eventually("metrics-server runs", lambda: _available(stack, "metrics-server"))
    if row["routing"] == "native":
        wanted = wanted_pod_routes(stack)
        assert len(wanted) == len(nodes)
        eventually("there is a route for each node", lambda: wanted.items() <= _routes(row, stack))


def assert_load_balancer_and_volume(row: Row, stack: Stack) -> None:
    """
    The load balancer reaches the schedulable nodes privately, and the volume belongs to the
    cluster.
    """
    names = matrix.ADDONS[row["addons"]]
    if "cloudController" in names:
        (balancer,) = stack.cloud.load_balancers.get_all(label_selector="hcloud-ccm/service-uid")
        assert ip_address(balancer.private_net[0].ip) in WORKER_SUBNET
        backends = [n for n in matrix.nodes(row) if "-worker-" in n] or matrix.nodes(row)
        ids = {server.name: server.id for server in _servers(stack)}
        assert {target.server.id for target in balancer.targets} == {ids[name] for name in backends}
        assert {target.use_private_ip for target in balancer.targets} == {True}
    if "csi" in names:
        (volume,) = stack.cloud.volumes.get_all()
        assert volume.labels["cluster"] == stack.name


ALL: tuple[Callable[[Row, Stack], None], ...] = (
    assert_node_addresses,
    assert_api_endpoints,
    assert_cilium_modes,
    assert_addons_work,
)


def _servers(stack: Stack) -> list[BoundServer]:
    servers: list[BoundServer] = stack.cloud.servers.get_all(label_selector=f"cluster={stack.name}")
    return servers


def _is_private(row: Row, server: BoundServer) -> bool:
    return row["access"] == "private" or (
        row["access"] == "workers" and server.labels["role"] != "control-plane"
    )


def _routes(row: Row, stack: Stack) -> Any:
    return pod_routes(stack, matrix.network_name(row)).items()


def _names(stack: Stack, kind: str) -> list[str]:
    return [resource["metadata"]["name"] for resource in objects(stack, kind)]


def _available(stack: Stack, prefix: str) -> set[str]:
    """Deployments of which all replicas are available."""
    return {
        deployment["metadata"]["name"]
        for deployment in objects(stack, "deployments")
        if deployment["metadata"]["name"].startswith(prefix)
        and deployment["status"].get("availableReplicas") == deployment["spec"]["replicas"]
    }


def _is_enabled(config: dict[str, str], option: str) -> bool:
    return config.get(option, "false") == "true"
