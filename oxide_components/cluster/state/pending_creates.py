"""Finds the Hetzner resources that a killed Pulumi run had started to create."""

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, Final

from hcloud import Client
from hcloud.load_balancers import BoundLoadBalancer
from hcloud.networks import BoundNetwork

from oxide_components.clients.hetzner.api import KINDS, LOAD_BALANCER, NETWORK, SERVER, listing
from oxide_components.clients.hetzner.client import by_id
from oxide_components.common.facts import naming
from oxide_components.common.facts.naming import LABEL_CLUSTER, LABEL_INDEX, LABEL_UID

from .records import HetznerRecord, PartRecord
from .resource import RecordedResource

type Key = tuple[str, str]
"""Pulumi type and ID of an object at Hetzner."""


_ROLE: Final = (
    LABEL_CLUSTER,
    naming.LABEL_ROLE,
    naming.LABEL_POOL,
    LABEL_INDEX,
    naming.LABEL_GENERATION,
)
"""
The keys of the Hetzner labels that together identify a resource: its cluster, role, pool, index and
pool generation (the `g2` in the server name `prod-worker-g2-1`).
"""

SAFE_TO_RECREATE: Final = frozenset({"hcloud:index/rdns:Rdns"})
"""
The Pulumi resource types that need no import after an interrupted create. Creating such a resource
only sets a value at Hetzner, so it is safe to repeat.
"""


def existing_ids(
    pending: Sequence[RecordedResource], client: Client, recorded: Collection[Key] = ()
) -> dict[str, str]:
    """
    Find out which of the interrupted creates in `pending` did create a resource at Hetzner. Return
    the IDs of those resources by URN.

    A top-level resource, such as a server, must have the `cluster-uid` label from its inputs. If
    its inputs come from an earlier release and have no such label, it must have the cluster name
    label instead. Resources of other clusters are never returned, nor are those in `recorded`,
    which are already in the state.

    A sub-resource, such as a subnet, is looked up in its parent, and belongs to the cluster that
    owns the parent.
    """
    parts = {
        creation.urn: _part_id(creation, client) for creation in pending if creation.type in PARTS
    }
    wholes = []
    candidates: dict[Key, Any] = {}
    for creation in pending:
        label = LABEL_UID if creation.labels.get(LABEL_UID) else LABEL_CLUSTER
        if creation.type in KINDS and (value := creation.labels.get(label)):
            wholes.append(creation)
            selector = f"{label}={value}"
            existing = listing(client, KINDS[creation.type]).get_all(label_selector=selector)
            candidates |= {(creation.type, str(resource.id)): resource for resource in existing}
    for key in recorded:
        candidates.pop(key, None)
    return {urn: id_ for urn, id_ in parts.items() if id_} | matched(wholes, candidates)


def matched(
    planned: Sequence[RecordedResource],
    candidates: Mapping[Key, Any],
    is_own: Callable[[RecordedResource, Key], bool] = lambda *_: True,
) -> dict[str, str]:
    """
    Match the `planned` resources with the `candidates` that exist at Hetzner. Return the Hetzner
    IDs by URN.

    Resources are matched by their labels, because users can rename them. The name decides only
    between resources with the same labels, such as a pool's placement groups. `is_own` can reject a
    match.
    """
    left = dict(candidates)
    result: dict[str, str] = {}
    for fits in (_is_named, _is_alike):
        for creation in planned:
            keys = (
                key
                for key, candidate in left.items()
                if key[0] == creation.type and fits(creation, candidate) and is_own(creation, key)
            )
            if creation.urn not in result and (key := next(keys, None)):
                result[creation.urn] = key[1]
                del left[key]
    return result


def _is_named(creation: RecordedResource, candidate: Any) -> bool:
    """
    Return whether the Hetzner resource `candidate` matches a pending create by name. An
    identifying label may be missing from `candidate`, but must not have a different value.
    """
    wanted = creation.labels
    labels = candidate.labels or {}
    return candidate.name == creation.read_as(HetznerRecord).hetzner_name and all(
        labels.get(key) in (None, wanted.get(key)) for key in _ROLE
    )


def _is_alike(creation: RecordedResource, candidate: Any) -> bool:
    wanted = creation.labels
    labels = candidate.labels or {}
    # Match a server by labels only if they include its index. The other labels are the same for all
    # servers of a pool.
    return (creation.type != SERVER or LABEL_INDEX in wanted) and all(
        labels.get(key) == wanted.get(key) for key in _ROLE
    )


def _part_id(part: RecordedResource, client: Client) -> str | None:
    type_token, id_ = whole_of(part)
    whole = by_id(listing(client, KINDS[type_token]), id_)
    return PARTS[part.type](whole, part.read_as(PartRecord)) if whole else None


def whole_of(part: RecordedResource) -> Key:
    """
    Return the Pulumi type and ID of the network or load balancer that contains a sub-resource.
    """
    record = part.read_as(PartRecord)
    if "/loadBalancer" in part.type:
        return LOAD_BALANCER, str(int(record.load_balancer_id))
    return NETWORK, str(int(record.network_id))


def _subnet(network: BoundNetwork, part: PartRecord) -> str | None:
    ranges = [subnet.ip_range for subnet in network.subnets or []]
    return f"{network.id}-{part.ip_range}" if part.ip_range in ranges else None


def _route(network: BoundNetwork, part: PartRecord) -> str | None:
    wanted = (part.destination, part.gateway)
    routes = [(route.destination, route.gateway) for route in network.routes or []]
    return f"{network.id}-{part.destination}" if wanted in routes else None


def _load_balancer_network(balancer: BoundLoadBalancer, part: PartRecord) -> str | None:
    network_id = int(str(part.network_id or part.subnet_id).split("-")[0])
    if network_id not in [net.network.id for net in balancer.private_net or [] if net.network]:
        return None
    # Enable or disable the load balancer's public interface here. The hcloud provider does that
    # only while it creates the network attachment, and the run may have been killed after the
    # attachment but before that step.
    wanted = part.is_public
    if balancer.public_net and balancer.public_net.enabled != wanted:
        switch = balancer.enable_public_interface if wanted else balancer.disable_public_interface
        switch().wait_until_finished()
    return f"{balancer.id}-{network_id}"


def _load_balancer_service(balancer: BoundLoadBalancer, part: PartRecord) -> str | None:
    port = int(part.listen_port)
    ports = [service.listen_port for service in balancer.services or []]
    return f"{balancer.id}__{port}" if port in ports else None


def _load_balancer_target(balancer: BoundLoadBalancer, part: PartRecord) -> str | None:
    server_id = int(part.server_id)
    servers = [target.server.id for target in balancer.targets or [] if target.server]
    return f"lb-srv-tgt-{server_id}-{balancer.id}" if server_id in servers else None


PARTS: Final[Mapping[str, Callable[[Any, PartRecord], str | None]]] = {
    "hcloud:index/networkSubnet:NetworkSubnet": _subnet,
    "hcloud:index/networkRoute:NetworkRoute": _route,
    "hcloud:index/loadBalancerNetwork:LoadBalancerNetwork": _load_balancer_network,
    "hcloud:index/loadBalancerService:LoadBalancerService": _load_balancer_service,
    "hcloud:index/loadBalancerTarget:LoadBalancerTarget": _load_balancer_target,
}
"""
Lookup functions for sub-resources, such as subnets, by Pulumi type.

Each function takes the parent network or load balancer, and the sub-resource. It returns
the sub-resource's ID in the format that terraform-provider-hcloud uses, or None if the sub-resource
does not exist.
"""
