"""Who reaches what beside the firewalls: the API's load balancer, nodes without public addresses, and pods."""

from collections.abc import Iterator
from functools import partial
from ipaddress import IPv4Address
from math import prod
from typing import Final

from oxide_components.errors import WARNING, Problem, inside, show
from oxide_components.facts.firewall_rules import DEFAULT_WORKER_INGRESS_PORTS
from oxide_components.facts.kubernetes_labels import qualified_name_problem
from oxide_components.facts.naming import CONTROL_PLANE_POOL, is_dns_name, server_name
from oxide_components.settings.schema.settings import Settings
from oxide_components.settings.schema.unread import known

PUBLIC: Final = "public"
NO_LOAD_BALANCER: Final = "none"

MAX_METADATA_RULES: Final = 32
"""Rules into which exceptions may unfold; more is a sign of exceptions that should be a namespace."""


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
    needless: dict[str, str] = {}
    if not network.public_control_planes:
        is_set = {
            "adminCidrs": settings.admin_cidrs is not None,
            "firewall.rules": firewall.rules,
            "firewall.workerPorts": own_ports,
            "network.rdns": network.rdns,
        }
        needless = {key: "a value" for key in is_set if is_set[key]}
    elif not network.public_workers:
        for index, extra in enumerate(firewall.rules):
            if extra.role == "worker":
                needless[f"firewall.rules[{index}]"] = "role worker"
        # Without workers the control planes open them.
        if settings.worker_count and firewall.worker_ports and own_ports:
            needless["firewall.workerPorts"] = ", ".join(map(str, firewall.worker_ports))
    nobody = "no worker" if network.public_control_planes else "no node"
    reason = f"is set although network.publicNodes is {network.public_nodes}: it is about public addresses, and {nobody} has one"
    for key, value in needless.items():
        yield Problem(key, value, reason, "remove it, or set network.publicNodes to all")


def nat_problems(settings: Settings) -> Iterator[Problem]:
    network = settings.network
    if network.nat_gateway is not None:
        yield from _gateway_problems(network.nat_gateway, settings)
    # An existing network may have a route of its own, which Hetzner is asked for.
    elif settings.private_nodes and network.id is None:
        reason = "leaves nodes without a way to the internet, from which they pull their images"
        fix = "set network.natGateway to the private address of a NAT gateway, or network.id to a network that has a default route"
        yield Problem("network.publicNodes", network.public_nodes, reason, fix)


def _gateway_problems(address: IPv4Address, settings: Settings) -> Iterator[Problem]:
    plan, problem = settings.address_plan, partial(Problem, "network.natGateway", str(address))
    control_planes = plan.control_plane_addresses(settings.control_planes)
    taken = {
        plan.network[0]: "the first address of network.cidr",
        plan.network[-1]: "the last address of network.cidr",
        plan.control_subnet[0]: "the first address of network.controlPlaneSubnet",
        plan.control_subnet[-1]: "the last address of network.controlPlaneSubnet",
        plan.gateway: "the gateway of the network itself",
        plan.load_balancer_address: "the address of the API's load balancer",
        **dict.fromkeys(control_planes, "the address of a control plane"),
    }
    if address not in plan.network:
        fix = "give the address that the NAT gateway has in the cluster's network"
        yield problem(f"is not in network.cidr {plan.network}", fix)
    elif address in taken:
        yield problem(f"is {taken[address]}", "give the NAT gateway an address of its own")
    # The ranges of a running cluster are fixed, and it needs its gateway while that one moves.
    for key, cidr, danger in (
        ("network.workerSubnet", plan.worker_subnet, "Hetzner may give it to a worker"),
        ("podCidr", plan.pods, "it may become a pod's"),
        ("serviceCidr", plan.services, "it may become a service's"),
    ):
        if address in cidr:
            fix = "put the NAT gateway into a subnet of its own"
            yield problem(f"is in {key} {cidr}, where {danger}", fix, level=WARNING)


def rdns_problems(settings: Settings) -> Iterator[Problem]:
    template, fix = settings.network.rdns or "", "write one like {name}.example.com"
    cluster = known(lambda: settings.cluster_name, "cluster")
    example = template.replace("{name}", server_name(cluster, CONTROL_PLANE_POOL, 1))
    if template and "{name}" not in template:
        yield Problem("network.rdns", show(template), "gives all nodes the same name", fix)
    elif template and not is_dns_name(example):
        fix += "; {name} is the server's name"
        yield Problem("network.rdns", show(template), f"makes no DNS name ({example})", fix)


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
                yield Problem(inside(f"{path}.labels", key), show(key), reason, "correct the label")
    if prod(1 + len(access.labels) for access in exceptions) > MAX_METADATA_RULES:
        reason = f"unfold into more than {MAX_METADATA_RULES} policy rules"
        fix = "use fewer labels per entry, or namespaces alone"
        yield Problem("firewall.metadataAccess", f"{len(exceptions)} entries", reason, fix)
