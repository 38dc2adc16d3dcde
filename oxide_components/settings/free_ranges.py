"""Searches an existing Hetzner network for the CIDRs of a new cluster."""

from collections.abc import Sequence
from dataclasses import replace
from ipaddress import IPv4Network
from typing import Final

from oxide_components.common.facts.addressing import FIRST_CONTROL_PLANE_OFFSET, AddressPlan

from .checks.ranges import (
    CLUSTER_RANGES,
    MAX_NODE_MASK_DIFFERENCE,
    PUBLIC_GATEWAY,
    first_fit,
    free_blocks,
)

# Kubernetes' usual ranges come first. Networks rarely use them, or grow into them.
_POD_AREAS: Final = (IPv4Network("10.244.0.0/16"), *CLUSTER_RANGES)
_SERVICE_AREAS: Final = (IPv4Network("10.96.0.0/16"), *CLUSTER_RANGES)

_ROOMY_PODS: Final = 17
"""The prefix length of the pod CIDR that `oxide new` sets."""


def free_plan(
    plan: AddressPlan, taken: Sequence[IPv4Network], *, control_planes: int, workers: int
) -> AddressPlan | None:
    """
    Return a plan for `plan.network` that overlaps nothing in `taken`, or None if there is no room.

    The CIDRs of `plan` are kept where they fit. Subnets are smaller than /24 only if they must be.
    """
    if PUBLIC_GATEWAY in plan.network:
        return None
    taken = [*taken, IPv4Network(PUBLIC_GATEWAY)]
    # The load balancer and the broadcast address follow the control planes.
    control_prefixes = range(_prefix_for(FIRST_CONTROL_PLANE_OFFSET + control_planes + 2) + 1)
    worker_prefixes = range(_prefix_for(workers + 3) + 1)
    with_given = plan.control_subnet, plan.worker_subnet, 24
    from_scratch = ((None, None, prefix) for prefix in range(24, 31))
    for given_control, given_worker, prefix in (with_given, *from_scratch):
        blocks = free_blocks([plan.network], taken)
        control = _fitting(given_control, blocks, control_prefixes, prefix)
        if not control:
            continue
        # Hetzner attaches other servers to the last subnet, which must not be the control planes'.
        blocks = [block for block in free_blocks(blocks, [control]) if block > control]
        worker = _fitting(given_worker, blocks, worker_prefixes, prefix)
        if not worker:
            continue
        with_subnets = replace(plan, control_subnet=control, worker_subnet=worker)
        if complete := _with_cluster_ranges(with_subnets, taken, control_planes + workers):
            return complete
    return None


def _with_cluster_ranges(
    plan: AddressPlan, taken: Sequence[IPv4Network], nodes: int
) -> AddressPlan | None:
    mask = plan.node_cidr_mask_size
    prefixes = range(max(0, mask - MAX_NODE_MASK_DIFFERENCE), mask - (nodes - 1).bit_length() + 1)
    if plan.native_routing:
        taken = [*taken, *plan.subnets.values()]
        blocks = free_blocks([plan.network], taken)
        wanted = plan.pods.prefixlen
    else:
        taken = [*taken, plan.network]
        blocks = free_blocks(_POD_AREAS, taken)
        wanted = min(plan.pods.prefixlen, _ROOMY_PODS)
    pods = _fitting(plan.pods, blocks, prefixes, wanted)
    if not pods:
        return None
    blocks = free_blocks(_SERVICE_AREAS, [*taken, pods])
    services = _fitting(plan.services, blocks, range(12, 29), 21)
    return replace(plan, pods=pods, services=services) if services else None


def _fitting(
    given: IPv4Network | None, blocks: Sequence[IPv4Network], prefixes: range, wanted: int
) -> IPv4Network | None:
    """Return `given` if it fits, or else the free CIDR that comes closest to the wanted size."""
    if given and given.prefixlen in prefixes and any(map(given.subnet_of, blocks)):
        return given
    candidates = [prefix for prefix in prefixes if prefix >= wanted] or prefixes[-1:]
    return next(filter(None, (first_fit(blocks, prefix) for prefix in candidates)), None)


def _prefix_for(addresses: int) -> int:
    return 32 - (addresses - 1).bit_length()
