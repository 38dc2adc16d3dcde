"""Validates that a cluster's CIDRs do not overlap and are large enough for its nodes."""

from collections.abc import Iterable, Iterator
from ipaddress import IPv4Address, IPv4Network
from itertools import combinations
from typing import Final

from oxide_components.common.facts.addressing import (
    FIRST_CONTROL_PLANE_OFFSET,
    RFC1918,
    AddressPlan,
)
from oxide_components.common.facts.hetzner_limits import MAX_SERVERS_PER_NETWORK
from oxide_components.errors import WARNING, Problem
from oxide_components.settings.policy import never_failing
from oxide_components.settings.schema.invalid_values import known
from oxide_components.settings.schema.settings import Settings

MAX_NODE_MASK_DIFFERENCE: Final = 16
"""
The largest difference that kube-controller-manager allows between the prefix length of a node's pod
CIDR and that of the cluster's pod CIDR.
"""

LONGEST_NODE_MASK: Final = 28

PUBLIC_GATEWAY: Final = IPv4Address("172.31.1.1")
"""The gateway of every public interface at Hetzner. It also routes to the metadata service."""

CLUSTER_RANGES: Final = (*RFC1918, IPv4Network("100.64.0.0/10"), IPv4Network("198.18.0.0/15"))

_SMALLEST_PROPOSAL: Final = 20
"""The prefix length of the default pod CIDR."""

_FEWER: Final = "use fewer, larger nodes: only a new cluster can have another CIDR"
_LAST_ROUTING: Final = (
    "only a new cluster can change it or the routing mode, so restore the value of the last "
    "update. The mode comes from cilium.routingMode, or from a Helm value such as "
    "cilium.values.routingMode"
)


def address_problems(settings: Settings) -> Iterator[Problem]:
    plan = settings.address_plan
    # If the node counts are invalid, check the CIDRs for an empty cluster.
    planes, workers = known(lambda: (settings.control_planes, settings.least_workers), (0, 0))
    yield from range_problems(plan, control_planes=planes, workers=workers)
    growth = known(lambda: settings.most_workers - workers, 0)
    yield from range_warnings(plan, nodes=planes + workers, growth=growth)


def range_problems(plan: AddressPlan, *, control_planes: int, workers: int) -> list[Problem]:
    """Return the errors of a cluster's CIDRs for this number of nodes."""
    return [
        *_ownership_problems(plan),
        *_size_problems(plan),
        *_subnet_problems(plan, control_planes, workers),
        *_overlap_problems(plan),
        *_node_mask_problems(plan, control_planes + workers),
    ]


@never_failing()
def range_warnings(plan: AddressPlan, *, nodes: int, growth: int = 0) -> Iterator[Problem]:
    """
    Yield warnings for CIDRs that work now, but may cause trouble after it is too late to change
    them.

    These are a pod CIDR with little room for more nodes, and a worker subnet that comes before the
    control plane subnet. `growth` is the number of nodes that the autoscaler may add.
    """
    planned = nodes + growth
    if nodes <= plan.pod_node_capacity <= min(2 * planned, MAX_SERVERS_PER_NETWORK):
        reason = (
            f"has room for {plan.pod_node_capacity} nodes at /{plan.node_cidr_mask_size} each and "
            f"{planned} are planned"
        )
        if planned > plan.pod_node_capacity:
            reason += ", so the autoscaler stops before all pools are full"
        fix = "it cannot be changed later, so choose a larger CIDR now if the cluster will grow"
        yield Problem("podCidr", str(plan.pods), reason, fix, level=WARNING)
    if plan.worker_subnet < plan.control_subnet:
        reason = (
            f"comes before network.controlPlaneSubnet {plan.control_subnet}: Hetzner attaches "
            "other servers to the last subnet by default, where they may take a control plane's "
            "static IP address"
        )
        fix = "put the worker subnet after the control plane subnet"
        yield Problem("network.workerSubnet", str(plan.worker_subnet), reason, fix, level=WARNING)


def _ownership_problems(plan: AddressPlan) -> Iterator[Problem]:
    """Yield errors for CIDRs that are not private or that contain Hetzner's public gateway."""
    if not any(map(plan.network.subnet_of, RFC1918)):
        fix = "choose one inside 10.0.0.0/8, 172.16.0.0/12 or 192.168.0.0/16"
        yield Problem("network.cidr", str(plan.network), "is not a private (RFC 1918) CIDR", fix)
    for key, cidr in plan.cluster_ranges.items():
        if not any(map(cidr.subnet_of, CLUSTER_RANGES)):
            reason = (
                "is not a private CIDR, so the cluster could not reach internet hosts with these "
                "addresses"
            )
            fix = "choose one inside 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16 or 100.64.0.0/10"
            yield Problem(key, str(cidr), reason, fix)
    for key, cidr in {"network.cidr": plan.network, **plan.cluster_ranges}.items():
        if PUBLIC_GATEWAY in cidr:
            reason = f"contains {PUBLIC_GATEWAY}, the gateway of Hetzner's public interfaces"
            yield Problem(key, str(cidr), reason, "choose a CIDR that does not contain it")


def _size_problems(plan: AddressPlan) -> Iterator[Problem]:
    if plan.network.prefixlen > 24:
        reason = "is smaller than /24, Hetzner's minimum"
        fix = "use a larger CIDR such as 10.0.0.0/21"
        yield Problem("network.cidr", str(plan.network), reason, fix)
    if plan.services.prefixlen < 12:
        reason = "is larger than /12, which kube-apiserver rejects"
        fix = "use a /12 or smaller, such as 10.0.8.0/21"
        yield Problem("serviceCidr", str(plan.services), reason, fix)
    if plan.services.prefixlen > 28:
        reason = "is too small for the cluster's DNS Service, which uses the tenth IP address"
        fix = "use a /28 or larger, such as 10.0.8.0/21"
        yield Problem("serviceCidr", str(plan.services), reason, fix)


def _subnet_problems(plan: AddressPlan, control_planes: int, workers: int) -> Iterator[Problem]:
    for key, subnet in plan.subnets.items():
        if not subnet.subnet_of(plan.network):
            reason = f"is not inside network.cidr {plan.network}"
            yield Problem(key, str(subnet), reason, "choose a CIDR inside the network")
        if subnet.prefixlen > 30:
            yield Problem(key, str(subnet), "is smaller than /30, Hetzner's minimum", "use a /24")
    if control_planes > plan.control_plane_capacity:
        reason = (
            f"has room for {plan.control_plane_capacity} control planes, starting at address "
            f".{FIRST_CONTROL_PLANE_OFFSET}, but {control_planes} are requested"
        )
        key = "network.controlPlaneSubnet"
        yield Problem(key, str(plan.control_subnet), reason, "use a /24", running_fix=_FEWER)
    if workers > plan.worker_capacity:
        reason = f"has {plan.worker_capacity} IP addresses, but {workers} workers are requested"
        fix = "use a larger subnet or fewer workers"
        yield Problem(
            "network.workerSubnet", str(plan.worker_subnet), reason, fix, running_fix=_FEWER
        )


def _overlap_problems(plan: AddressPlan) -> Iterator[Problem]:
    groups = [{"network.cidr": plan.network, **plan.cluster_ranges}, plan.subnets]
    if plan.native_routing:
        # With native routing, the network also contains the pod CIDR and may contain the service
        # CIDR.
        groups = [{**plan.subnets, **plan.cluster_ranges}]
        if not plan.pods.subnet_of(plan.network):
            yield _unrouted_pods(plan)
    for group in groups:
        for (first, first_cidr), (second, second_cidr) in combinations(group.items(), 2):
            if first_cidr.overlaps(second_cidr):
                fix = "choose CIDRs that do not overlap"
                reason = f"overlaps {first} {first_cidr}"
                running_fix = _LAST_ROUTING if first == "network.cidr" else ""
                free = _free_pod_cidr(plan) if "podCidr" in (first, second) else None
                correction = ("podCidr", str(free)) if free else None
                yield Problem(
                    second,
                    str(second_cidr),
                    reason,
                    fix,
                    correction=correction,
                    running_fix=running_fix,
                )


def _free_pod_cidr(plan: AddressPlan) -> IPv4Network | None:
    """Return a CIDR that overlaps no other, and that the routing mode allows."""
    if plan.native_routing:
        areas = [plan.network]
        taken = [*plan.subnets.values(), plan.services]
    else:
        areas = list(CLUSTER_RANGES)
        taken = [plan.network, plan.services, IPv4Network(PUBLIC_GATEWAY)]
    return first_fit(free_blocks(areas, taken), min(plan.pods.prefixlen, _SMALLEST_PROPOSAL))


def free_blocks(areas: Iterable[IPv4Network], taken: Iterable[IPv4Network]) -> list[IPv4Network]:
    """Return the largest CIDRs that are left of `areas`, in their order."""
    blocks = list(areas)
    for cidr in taken:
        blocks = [*_without(block, cidr) for block in blocks]
    return blocks


def first_fit(blocks: Iterable[IPv4Network], prefix: int) -> IPv4Network | None:
    block = next((block for block in blocks if block.prefixlen <= prefix), None)
    return block and next(block.subnets(new_prefix=prefix))


def _without(area: IPv4Network, cidr: IPv4Network) -> list[IPv4Network]:
    if cidr.subnet_of(area):
        return sorted(area.address_exclude(cidr))
    return [] if area.subnet_of(cidr) else [area]


def _unrouted_pods(plan: AddressPlan) -> Problem:
    reason = (
        f"is not inside network.cidr {plan.network}, but must be, because cilium.routingMode "
        "selects native routing, which uses the Hetzner network's routes"
    )
    network = plan.network
    while network.prefixlen > 16 or not plan.pods.subnet_of(network):
        network = network.supernet()
    fix = "choose a CIDR in the network outside both subnets"
    correction = None
    if any(map(network.subnet_of, RFC1918)) and PUBLIC_GATEWAY not in network:
        fix += f", or set network.cidr to {network}"
        correction = "network.cidr", str(network)
    else:
        fix += ", such as 10.0.128.0/17 with network.cidr 10.0.0.0/16"
    return Problem(
        "podCidr", str(plan.pods), reason, fix, correction=correction, running_fix=_LAST_ROUTING
    )


def _node_mask_problems(plan: AddressPlan, nodes: int) -> Iterator[Problem]:
    mask = plan.node_cidr_mask_size
    prefix = plan.pods.prefixlen
    longest = min(LONGEST_NODE_MASK, prefix + MAX_NODE_MASK_DIFFERENCE)
    if not prefix <= mask <= longest:
        reason = f"does not divide podCidr {plan.pods} into blocks that Kubernetes accepts"
        fix = f"use {prefix} to {longest}; 25 gives a node 126 addresses"
        if prefix > longest:
            fix = f"use a podCidr of /{LONGEST_NODE_MASK} or larger"
        yield Problem("network.nodeCidrMaskSize", str(mask), reason, fix)
    elif nodes > (room := plan.pod_node_capacity):
        reason = f"has room for {room} nodes at /{mask} each, but {nodes} are requested"
        fix = "choose a larger podCidr before the cluster is created, or fewer nodes"
        yield Problem("podCidr", str(plan.pods), reason, fix, running_fix=_FEWER)
