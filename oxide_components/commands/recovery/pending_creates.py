"""Finds the Hetzner resources that a killed Pulumi run had started to create."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Self

from hcloud import Client

from oxide_components.clients.hetzner_client import by_id
from oxide_components.facts import naming
from oxide_components.facts.naming import LABEL_CLUSTER, LABEL_INDEX, LABEL_UID
from oxide_components.hetzner.api import KINDS, LOAD_BALANCER, NETWORK, SERVER, listing

Key = tuple[str, str]
"""Pulumi type and ID of an object at Hetzner."""


@dataclass(frozen=True, kw_only=True)
class PendingCreate:
    """A create operation that the engine started but did not finish."""

    urn: str
    type: str
    inputs: Mapping[str, Any]

    @classmethod
    def of(cls, resource: Mapping[str, Any]) -> Self:
        """Build a `PendingCreate` from a resource in an exported state."""
        return cls(urn=resource["urn"], type=resource["type"], inputs=resource.get("inputs") or {})

    @property
    def labels(self) -> Mapping[str, str]:
        return self.inputs.get("labels") or {}


_ROLE: Final = (
    LABEL_CLUSTER,
    naming.LABEL_ROLE,
    naming.LABEL_POOL,
    LABEL_INDEX,
    naming.LABEL_GENERATION,
)
"""The labels that identify a resource within its cluster."""

SAFE_TO_RECREATE: Final = frozenset({"hcloud:index/rdns:Rdns"})
"""The Pulumi types that are safe to create again, because their creation only sets a value."""


def pending_resources(deployment: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the resources of an exported stack whose creation is pending."""
    operations = deployment.get("deployment", {}).get("pending_operations") or []
    return [one["resource"] for one in operations if one.get("type") == "creating"]


def existing_ids(
    pending: Sequence[PendingCreate], client: Client, recorded: Collection[Key] = ()
) -> dict[str, str]:
    """
    Return the provider IDs, by URN, of the pending resources that exist at Hetzner.

    A named resource must have its planned uid label, or the cluster label if an earlier release
    created it. Resources of other clusters, and those already `recorded` in the state, are never
    adopted. A sub-resource, such as a subnet, belongs to the cluster that owns its parent.
    """
    parts = {one.urn: _part_id(one, client) for one in pending if one.type in PARTS}
    wholes, found = [], dict[Key, Any]()
    for one in pending:
        label = LABEL_UID if one.labels.get(LABEL_UID) else LABEL_CLUSTER
        if one.type in KINDS and (value := one.labels.get(label)):
            wholes.append(one)
            there = listing(client, KINDS[one.type]).get_all(label_selector=f"{label}={value}")
            found |= {(one.type, str(it.id)): it for it in there}
    for key in recorded:
        found.pop(key, None)
    return {urn: id_ for urn, id_ in parts.items() if id_} | matched(wholes, found)


def matched(
    planned: Sequence[PendingCreate],
    found: Mapping[Key, Any],
    is_own: Callable[[PendingCreate, Key], bool] = lambda *_: True,
) -> dict[str, str]:
    """
    Match planned resources with existing ones, and return the IDs by URN.

    Users can rename resources, so the labels must agree. The name decides only between resources
    with the same labels, such as a pool's placement groups.
    """
    left, result = dict(found), dict[str, str]()
    for fits in (_is_named, _is_alike):
        for one in planned:
            keys = (
                key
                for key, it in left.items()
                if key[0] == one.type and fits(one, it) and is_own(one, key)
            )
            if one.urn not in result and (key := next(keys, None)):
                result[one.urn] = key[1]
                del left[key]
    return result


def _is_named(one: PendingCreate, found: Any) -> bool:
    """Return whether a resource has the planned name and no conflicting label."""
    wanted, labels = one.labels, found.labels or {}
    return found.name == one.inputs.get("name") and all(
        labels.get(key) in (None, wanted.get(key)) for key in _ROLE
    )


def _is_alike(one: PendingCreate, found: Any) -> bool:
    wanted, labels = one.labels, found.labels or {}
    # Without an index label, a server could be any member of its pool.
    return (one.type != SERVER or LABEL_INDEX in wanted) and all(
        labels.get(key) == wanted.get(key) for key in _ROLE
    )


def _part_id(part: PendingCreate, client: Client) -> str | None:
    type_token, id_ = whole_of(part)
    whole = by_id(listing(client, KINDS[type_token]), id_)
    return PARTS[part.type](whole, part.inputs) if whole else None


def whole_of(part: PendingCreate) -> Key:
    """
    Return the Pulumi type and ID of the network or load balancer that contains a sub-resource.
    """
    is_balancers = "/loadBalancer" in part.type
    kind, name = (LOAD_BALANCER, "loadBalancerId") if is_balancers else (NETWORK, "networkId")
    return kind, str(int(part.inputs[name]))


def _subnet(network: Any, inputs: Mapping[str, Any]) -> str | None:
    ranges = [subnet.ip_range for subnet in network.subnets or []]
    return f"{network.id}-{inputs['ipRange']}" if inputs.get("ipRange") in ranges else None


def _route(network: Any, inputs: Mapping[str, Any]) -> str | None:
    wanted = (inputs["destination"], inputs["gateway"])
    routes = [(route.destination, route.gateway) for route in network.routes or []]
    return f"{network.id}-{inputs['destination']}" if wanted in routes else None


def _load_balancer_network(balancer: Any, inputs: Mapping[str, Any]) -> str | None:
    network_id = int(str(inputs.get("networkId") or inputs["subnetId"]).split("-")[0])
    if network_id not in [net.network.id for net in balancer.private_net or [] if net.network]:
        return None
    # Enable or disable the public interface here. The provider does that only when it creates the
    # attachment, and the run may have been killed in between.
    wanted = inputs.get("enablePublicInterface", True)
    if balancer.public_net and balancer.public_net.enabled != wanted:
        switch = balancer.enable_public_interface if wanted else balancer.disable_public_interface
        switch().wait_until_finished()
    return f"{balancer.id}-{network_id}"


def _load_balancer_service(balancer: Any, inputs: Mapping[str, Any]) -> str | None:
    port = int(inputs["listenPort"])
    ports = [service.listen_port for service in balancer.services or []]
    return f"{balancer.id}__{port}" if port in ports else None


def _load_balancer_target(balancer: Any, inputs: Mapping[str, Any]) -> str | None:
    server_id = int(inputs["serverId"])
    servers = [target.server.id for target in balancer.targets or [] if target.server]
    return f"lb-srv-tgt-{server_id}-{balancer.id}" if server_id in servers else None


PARTS: Final[Mapping[str, Callable[[Any, Mapping[str, Any]], str | None]]] = {
    "hcloud:index/networkSubnet:NetworkSubnet": _subnet,
    "hcloud:index/networkRoute:NetworkRoute": _route,
    "hcloud:index/loadBalancerNetwork:LoadBalancerNetwork": _load_balancer_network,
    "hcloud:index/loadBalancerService:LoadBalancerService": _load_balancer_service,
    "hcloud:index/loadBalancerTarget:LoadBalancerTarget": _load_balancer_target,
}
"""
Lookup functions for sub-resources, such as subnets, by Pulumi type. Each returns the sub-resource's
ID if it exists in its parent, in the format of terraform-provider-hcloud.
"""
