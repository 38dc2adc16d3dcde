"""Entries of the lists in a stack: pools of workers, firewall rules, and exceptions for pods."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Annotated

from oxide_components.facts import hetzner_limits
from oxide_components.facts.firewall_rules import Protocol, Rule, normalise
from oxide_components.formats.spellings import EVERY_PORT, MAX_PORT

from . import kinds
from .declaration import Between
from .unread import Part, UnreadError


@dataclass(frozen=True, kw_only=True)
class Taint(Part):
    """Keeps pods without a matching toleration off a pool's nodes."""

    key: str = ""
    """Required. Name of the taint."""
    value: kinds.LabelValue = ""
    """May be left out."""
    effect: kinds.Effect = ""
    """Required. `NoSchedule`, `PreferNoSchedule` or `NoExecute`."""

    @staticmethod
    def typed(text: str) -> object:
        """The keys of `key=value:effect`, as kubectl takes it."""
        taint, colon, effect = text.rpartition(":")
        key, _, value = taint.partition("=")
        return {"key": key, "value": value, "effect": effect} if colon else text


@dataclass(frozen=True, kw_only=True)
class Autoscale(Part):
    """How many nodes an autoscaled pool may have."""

    min: kinds.Count = 0
    """Nodes that are always there."""
    max: Annotated[int, Between(1, hetzner_limits.MAX_SERVERS_PER_NETWORK)]
    """Required. Nodes that the pool grows to, while pods wait for a place."""


@dataclass(frozen=True, kw_only=True)
class WorkerPoolConfig(Part):
    """Workers that are alike."""

    name: kinds.Name = ""
    """Required and unique: lower-case letters, digits, inner hyphens; not `cp` and not `worker`. A change replaces the nodes."""
    count: kinds.Count | None = None
    """Number of nodes; 0 keeps the pool without any. Required, unless the pool has `autoscale`."""
    without: tuple[kinds.NodeNumber, ...] = ()
    """Numbers of the nodes to remove: `count: 3` with `[2]` keeps nodes 1 and 3."""
    autoscale: Autoscale | None = None
    """Lets the cluster autoscaler make and delete the pool's nodes (docs/operations.md); needs `addons.cloudController`. Fixed."""
    server_type: kinds.ServerType = ""
    """Hetzner server type. Default: `workerServerType`. A change drains the nodes."""
    fallback_server_types: tuple[kinds.FallbackType, ...] | None = None
    """Server types that a new server takes, in this order, if `serverType` is sold out; `[]` for none. Default: `fallbackServerTypes`."""
    location: kinds.Location = ""
    """Hetzner location, in the cluster's network zone. Default: `location`. For new nodes only."""
    generation: kinds.Generation = 1
    """Generation of the pool's servers, 1 to 999. A change replaces the nodes."""
    labels: Mapping[str, kinds.LabelValue] = field(default_factory=dict)
    """Kubernetes labels of the nodes. Kubelets may not set labels of `kubernetes.io` and `k8s.io`, except those under `node.kubernetes.io` and `kubelet.kubernetes.io` and the well-known topology labels."""
    taints: tuple[Taint, ...] = ()
    """Kubernetes taints of the nodes: `key`, `value` (may be left out) and `effect` (`NoSchedule`, `PreferNoSchedule` or `NoExecute`), or as text: `key=value:NoSchedule`."""
    annotations: Mapping[str, kinds.AnyText] = field(default_factory=dict)
    """Kubernetes annotations of the nodes."""
    config_patches: tuple[kinds.Patch, ...] = ()
    """Machine config patches, applied after `talos.patches.workers`. A change may drain the nodes."""

    @property
    def numbers(self) -> list[int]:
        """The numbers in the names of the fixed nodes; an autoscaled pool has none."""
        if self.count is None and self.autoscale is None:
            raise UnreadError("count")
        return [one for one in range(1, (self.count or 0) + 1) if one not in self.without]

    @property
    def size(self) -> int:
        """Number of fixed nodes."""
        return len(self.numbers)

    @property
    def most(self) -> int:
        """Number of nodes that the pool may have."""
        return self.autoscale.max if self.autoscale else self.size

    @property
    def architecture(self) -> hetzner_limits.Architecture:
        return hetzner_limits.server_type_architecture(self.server_type)

    @property
    def fallback_types(self) -> tuple[str, ...]:
        """The listed fall-back types that its nodes can have."""
        return hetzner_limits.alternatives(self.server_type, self.fallback_server_types or ())

    @property
    def takes_any_pod(self) -> bool:
        """Whether its nodes take pods without tolerations, be it as the last choice."""
        return all(taint.effect == "PreferNoSchedule" for taint in self.taints)


@dataclass(frozen=True, kw_only=True)
class ExtraRule(Part):
    """A firewall rule of the user."""

    protocol: Protocol
    """Required. `tcp`, `udp`, `icmp`, `esp` or `gre`."""
    port: kinds.PortRange | None = None
    """Required for `tcp` and `udp`: a port, a range such as `"8000-8100"`, or `any`."""
    source_cidrs: tuple[kinds.Range, ...] | None = None
    """Required for direction `in`. Ranges, IPv4 or IPv6, that are let in."""
    destination_cidrs: tuple[kinds.Range, ...] | None = None
    """Required for direction `out`. Ranges that may be reached."""
    direction: kinds.RuleDirection = "in"
    """`in` or `out`. The first outbound rule of a firewall drops all other outbound traffic."""
    role: kinds.Role = "all"
    """Nodes that it is for: `controlPlane`, `worker` or `all`."""
    description: str = ""
    """Shown beside the rule, up to 255 characters."""

    @property
    def rule(self) -> Rule:
        """What Hetzner gets of it."""
        return Rule(
            direction=self.direction,
            protocol=self.protocol,
            port=self.port or "",
            source_ips=normalise(self.source_cidrs or ()),
            destination_ips=normalise(self.destination_cidrs or ()),
            description=self.description,
        )

    @property
    def ports(self) -> range:
        """Ports that it is about; empty for protocols without ports."""
        port = f"1-{MAX_PORT}" if self.port == EVERY_PORT else self.port or ""
        first, _, last = port.partition("-")
        return range(int(first), int(last or first) + 1) if first else range(0)

    def is_for(self, role: kinds.Role) -> bool:
        return self.role in (role, "all")


@dataclass(frozen=True, kw_only=True)
class MetadataAccess(Part):
    """Pods that may read the cloud's metadata service, from which all others are kept away."""

    namespace: kinds.Name = ""
    """Required. Namespace of the pods."""
    labels: Mapping[str, kinds.LabelValue] = field(default_factory=dict)
    """Labels that the pods carry. Default: every pod of the namespace."""
