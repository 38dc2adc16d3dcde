"""Who reaches what in a stack's configuration: administrators, everybody, nodes without public addresses, and pods."""

from collections.abc import Iterator
from ipaddress import IPv4Address
from math import prod
from typing import Final

from oxide_components.errors import WARNING, Problem, inside, show
from oxide_components.facts.firewall_rules import DEFAULT_WORKER_INGRESS_PORTS
from oxide_components.facts.kubernetes_labels import qualified_name_problem
from oxide_components.facts.naming import CONTROL_PLANE_POOL, is_dns_name, server_name

from .schema import Settings
from .unread import known

PUBLIC: Final = "public"
NO_LOAD_BALANCER: Final = "none"

MAX_METADATA_RULES: Final = 32
"""Rules into which exceptions may unfold; more is a sign of exceptions that should be a namespace."""

_PUBLIC_NODES: Final = "network.publicNodes"
_NAT_GATEWAY: Final = "network.natGateway"
_NAME: Final = "{name}"


def load_balancer_problems(settings: Settings) -> Iterator[Problem]:
    if settings.api.load_balancer == PUBLIC and not settings.api.allow_public:
        reason = "lets everybody reach the Kubernetes API, because no Hetzner firewall covers a load balancer"
        fix = "set api.allowPublic to true, or use private"
        yield Problem("api.loadBalancer", PUBLIC, reason, fix, ("api.loadBalancer", "private"))


def needless_setting_problems(settings: Settings) -> Iterator[Problem]:
    """Settings that mean nothing without public addresses that the cluster does not have."""
    firewall, network = settings.firewall, settings.network
    # The project file hands defaults over as if they were set.
    own_ports = firewall.worker_ports != DEFAULT_WORKER_INGRESS_PORTS
    meant: dict[str, object] = {}
    if not network.public_control_planes:
        meant = {
            "adminCidrs": settings.admin_cidrs is not None,
            "firewall.rules": firewall.rules,
            "firewall.workerPorts": own_ports,
            "network.rdns": network.rdns,
        }
        meant = {key: "a value" for key, value in meant.items() if value}
    elif not network.public_workers:
        for index, extra in enumerate(firewall.rules):
            if extra.role == "worker":
                meant[f"firewall.rules[{index}]"] = "role worker"
        # Without workers the control planes open them.
        if settings.worker_count and firewall.worker_ports and own_ports:
            meant["firewall.workerPorts"] = ", ".join(map(str, firewall.worker_ports))
    nobody = "no worker" if network.public_control_planes else "no node"
    for key, value in meant.items():
        reason = f"is set although {_PUBLIC_NODES} is {network.public_nodes}: it is about public addresses, and {nobody} has one"
        yield Problem(key, str(value), reason, f"remove it, or set {_PUBLIC_NODES} to all")


def nat_problems(settings: Settings) -> Iterator[Problem]:
    network, address = settings.network, settings.network.nat_gateway
    if address is None:
        # An existing network may have a route of its own, which Hetzner is asked for.
        if settings.private_nodes and network.id is None:
            reason = "leaves nodes without a way to the internet, from which they pull their images"
            fix = f"set {_NAT_GATEWAY} to the private address of a NAT gateway, or network.id to a network that has a default route"
            yield Problem(_PUBLIC_NODES, network.public_nodes, reason, fix)
        return
    plan = settings.address_plan
    ranges = plan.ranges
    taken: dict[IPv4Address, str] = {}
    for key in ("network.cidr", "network.controlPlaneSubnet"):
        taken[ranges[key].network_address] = f"the first address of {key}"
        taken[ranges[key].broadcast_address] = f"the last address of {key}"
    taken[plan.gateway] = "the gateway of the network itself"
    taken[plan.load_balancer_address] = "the address of the API's load balancer"
    for own in plan.control_plane_addresses(settings.control_planes):
        taken[own] = "the address of a control plane"
    if address not in plan.network:
        reason = f"is not in network.cidr {plan.network}"
        fix = "give the address that the NAT gateway has in the cluster's network"
        yield Problem(_NAT_GATEWAY, str(address), reason, fix)
    elif address in taken:
        fix = "give the NAT gateway an address of its own"
        yield Problem(_NAT_GATEWAY, str(address), f"is {taken[address]}", fix)
    # The ranges of a running cluster are fixed, and it needs its gateway while that one moves.
    for key, danger in (
        ("network.workerSubnet", "Hetzner may give it to a worker"),
        ("podCidr", "it may become a pod's"),
        ("serviceCidr", "it may become a service's"),
    ):
        if address in ranges[key]:
            reason = f"is in {key} {ranges[key]}, where {danger}"
            fix = "put the NAT gateway into a subnet of its own"
            yield Problem(_NAT_GATEWAY, str(address), reason, fix, level=WARNING)


def rdns_problems(settings: Settings) -> Iterator[Problem]:
    template, path = settings.network.rdns or "", "network.rdns"
    cluster = known(lambda: settings.cluster_name, "cluster")
    example = template.replace(_NAME, server_name(cluster, CONTROL_PLANE_POOL, 1))
    if template and _NAME not in template:
        fix = "write one like {name}.example.com"
        yield Problem(path, show(template), "gives all nodes the same name", fix)
    elif template and not is_dns_name(example):
        fix = "write one like {name}.example.com; {name} is the server's name"
        yield Problem(path, show(template), f"makes no DNS name ({example})", fix)


def metadata_problems(settings: Settings) -> Iterator[Problem]:
    """Names that Kubernetes does not know, and entries that unfold into too many rules."""
    exceptions = settings.firewall.metadata_access
    for index, access in enumerate(exceptions):
        path = f"firewall.metadataAccess[{index}]"
        if not access.given("namespace"):
            fix = "name one, such as kube-system"
            yield Problem(f"{path}.namespace", "null", "is missing", fix)
        for key in access.labels:
            if reason := qualified_name_problem(key):
                setting = inside(f"{path}.labels", key)
                yield Problem(setting, show(key), reason, "correct the label")
    if prod(1 + len(access.labels) for access in exceptions) > MAX_METADATA_RULES:
        reason = f"unfold into more than {MAX_METADATA_RULES} policy rules"
        fix = "use fewer labels per entry, or namespaces alone"
        yield Problem("firewall.metadataAccess", f"{len(exceptions)} entries", reason, fix)
