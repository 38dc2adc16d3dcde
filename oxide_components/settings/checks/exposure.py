"""Validates the API load balancer, NAT gateway, reverse DNS and metadata access settings."""

from collections.abc import Iterator
from functools import partial
from ipaddress import IPv4Address
from math import prod
from typing import Final

from oxide_components.common.facts.firewall_rules import DEFAULT_WORKER_INGRESS_PORTS
from oxide_components.common.facts.kubernetes_labels import qualified_name_problem
from oxide_components.common.facts.naming import CONTROL_PLANE_POOL, is_dns_name, server_name
from oxide_components.errors import ATTENTION, WARNING, Problem
from oxide_components.messages.config_commands import inside
from oxide_components.messages.redaction import show
from oxide_components.settings.schema.invalid_values import known
from oxide_components.settings.schema.settings import Settings

PUBLIC: Final = "public"
NO_LOAD_BALANCER: Final = "none"

MAX_METADATA_RULES: Final = 32
"""
The maximum number of Cilium policy rules that Oxide generates for `firewall.metadataAccess`. An
entry with n labels multiplies the number of rules by n + 1.
"""


def load_balancer_problems(settings: Settings) -> Iterator[Problem]:
    if settings.api.load_balancer == PUBLIC and settings.api.access == "private":
        reason = (
            "would keep the Kubernetes API open to the internet, although api.access is private. "
            "Hetzner firewalls do not apply to load balancers"
        )
        fix = "use private, or set api.access to public"
        yield Problem(
            "api.loadBalancer", PUBLIC, reason, fix, correction=("api.loadBalancer", "private")
        )
    elif settings.api.load_balancer == PUBLIC and not settings.api.allow_public:
        reason = (
            "exposes the Kubernetes API to the internet, because Hetzner firewalls do not apply "
            "to load balancers"
        )
        fix = "set api.allowPublic to true, or use private"
        yield Problem(
            "api.loadBalancer", PUBLIC, reason, fix, correction=("api.loadBalancer", "private")
        )
    elif settings.api.load_balancer == PUBLIC:
        reason = "keeps the Kubernetes API open to the internet"
        yield Problem(
            "api.loadBalancer", PUBLIC, reason, "to close it, use private", level=ATTENTION
        )


def needless_setting_problems(settings: Settings) -> Iterator[Problem]:
    """Yield errors for settings that have no effect because nodes have no public IP addresses."""
    firewall = settings.firewall
    network = settings.network
    # Detect the user's own ports by comparing with the default. Pulumi passes the defaults in
    # Pulumi.yaml as if the user had set them.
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
        # Without workers, these ports are opened on the control planes.
        if settings.worker_count and firewall.worker_ports and own_ports:
            needless["firewall.workerPorts"] = ", ".join(map(str, firewall.worker_ports))
    nobody = "no worker" if network.public_control_planes else "no node"
    reason = (
        f"has no effect, because network.publicNodes is {network.public_nodes} and {nobody} has a "
        "public IP address"
    )
    for key, value in needless.items():
        fix = "remove it, or set network.publicNodes to all"
        yield Problem(key, value, reason, fix, running_fix="remove it")


def nat_problems(settings: Settings) -> Iterator[Problem]:
    network = settings.network
    if network.nat_gateway is not None:
        yield from _gateway_problems(network.nat_gateway, settings)
    # An existing network may have its own default route. catalogue_checks.py checks for that route.
    elif settings.private_nodes and network.id is None:
        reason = "leaves nodes without internet access, which they need to pull images"
        gateway = "set network.natGateway to the private IP address of a NAT gateway"
        fix = f"{gateway}, or network.id to a network that has a default route"
        running_fix = f"{gateway}, unless you changed this setting, which only a new cluster can"
        key = "network.publicNodes"
        yield Problem(key, network.public_nodes, reason, fix, running_fix=running_fix)


def _gateway_problems(address: IPv4Address, settings: Settings) -> Iterator[Problem]:
    plan = settings.address_plan
    problem = partial(Problem, "network.natGateway", str(address))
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
        fix = "use the NAT gateway's IP address in the cluster's network"
        yield problem(f"is not in network.cidr {plan.network}", fix)
    elif address in taken:
        yield problem(f"is {taken[address]}", "give the NAT gateway an address of its own")
    # These are only warnings. The CIDRs cannot be changed, and a running cluster must keep using
    # the NAT gateway at this address until the user has moved the gateway.
    for key, cidr, danger in (
        ("network.workerSubnet", plan.worker_subnet, "Hetzner may assign it to a worker"),
        ("podCidr", plan.pods, "it may be assigned to a pod"),
        ("serviceCidr", plan.services, "it may be assigned to a Service"),
    ):
        if address in cidr:
            fix = "put the NAT gateway into a subnet of its own"
            yield problem(f"is in {key} {cidr}, where {danger}", fix, level=WARNING)


def rdns_problems(settings: Settings) -> Iterator[Problem]:
    template = settings.network.rdns or ""
    fix = "write one like {name}.example.com"
    cluster = known(lambda: settings.cluster_name, "cluster")
    example = template.replace("{name}", server_name(cluster, CONTROL_PLANE_POOL, 1))
    if template and "{name}" not in template:
        yield Problem("network.rdns", show(template), "gives all nodes the same name", fix)
    elif template and not is_dns_name(example):
        fix += "; {name} is the server's name"
        yield Problem(
            "network.rdns", show(template), f"does not give a valid DNS name ({example})", fix
        )


def metadata_problems(settings: Settings) -> Iterator[Problem]:
    """Yield errors for invalid or too many entries in `firewall.metadataAccess`."""
    exceptions = settings.firewall.metadata_access
    for index, access in enumerate(exceptions):
        path = f"firewall.metadataAccess[{index}]"
        if not access.given("namespace"):
            fix = "set a namespace, such as kube-system"
            yield Problem(f"{path}.namespace", "null", "is missing", fix)
        for key in access.labels:
            if reason := qualified_name_problem(key):
                yield Problem(inside(f"{path}.labels", key), show(key), reason, "correct the label")
    if prod(1 + len(access.labels) for access in exceptions) > MAX_METADATA_RULES:
        reason = f"expand into more than {MAX_METADATA_RULES} policy rules"
        fix = "use fewer labels per entry, or select whole namespaces"
        yield Problem("firewall.metadataAccess", f"{len(exceptions)} entries", reason, fix)
