"""Declares the entries of list settings: worker pools, firewall rules and metadata access."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Annotated

from oxide_components.common.facts import hetzner_limits
from oxide_components.common.facts.firewall_rules import Protocol, Rule, normalise
from oxide_components.common.formats.spellings import EVERY_PORT, MAX_PORT

from . import kinds
from .declaration import INPUT, Between
from .invalid_values import InvalidSettingError, SettingsGroup


@dataclass(frozen=True, kw_only=True)
class Taint(SettingsGroup):
    """A Kubernetes taint on the nodes of a pool."""

    key: str = ""
    """Required. Key of the taint."""
    value: kinds.LabelValue = ""
    """Optional value of the taint."""
    effect: kinds.Effect = ""
    """Required. `NoSchedule`, `PreferNoSchedule` or `NoExecute`."""

    @staticmethod
    def typed(text: str) -> object:
        """Parse kubectl's `key=value:effect` into a mapping. Return other strings unchanged."""
        taint, colon, effect = text.rpartition(":")
        key, _, value = taint.partition("=")
        return {"key": key, "value": value, "effect": effect} if colon else text


@dataclass(frozen=True, kw_only=True)
class Autoscale(SettingsGroup):
    """The minimum and maximum size of an autoscaled pool."""

    min: kinds.Count = 0
    """Minimum number of nodes."""
    max: Annotated[int, Between(1, hetzner_limits.MAX_SERVERS_PER_NETWORK)]
    """Required. Maximum number of nodes. The pool grows while pods are unschedulable."""


@dataclass(frozen=True, kw_only=True)
class WorkerPoolConfig(SettingsGroup):
    """A pool of workers with the same server type, location, labels and taints."""

    name: kinds.Name = ""
    """
    Required and unique. Name of the pool: lowercase letters, digits and inner hyphens. `cp` and
    `worker` are reserved. A change replaces the nodes.
    """
    count: kinds.Count | None = None
    """Number of nodes, which can be 0. Required unless the pool has `autoscale`."""
    without: tuple[kinds.NodeNumber, ...] = ()
    """
    Nodes to remove from the pool, by the number at the end of their names. For example, `count: 3`
    with `without: [2]` keeps nodes 1 and 3.
    """
    autoscale: Autoscale | None = None
    """
    Lets the cluster autoscaler create and delete the pool's nodes (docs/scaling.md). Requires
    `addons.cloudController`. Cannot be changed later.
    """
    server_type: kinds.ServerType = ""
    """Hetzner server type. Default: `workerServerType`. A change drains the nodes."""
    fallback_server_types: tuple[kinds.FallbackType, ...] | None = None
    """
    Server types to try, in order, if `serverType` is sold out. `[]` disables the fallback. An
    autoscaled pool has none unless you list them here, because each type can add `autoscale.max`
    nodes. Default: the cluster's `fallbackServerTypes`.
    """
    location: kinds.Location = ""
    """
    Hetzner location, which must be in the cluster's network zone. Default: the cluster's
    `location`. A change that would move an existing node is rejected. For new nodes only.
    """
    generation: kinds.Generation = 1
    """
    Counter for replacing all servers of the pool, 1 to 999. Increase it to create new servers and
    then drain and delete the old ones. A change replaces the nodes.
    """
    labels: Annotated[Mapping[str, kinds.LabelValue], INPUT] = field(default_factory=dict)
    """
    Kubernetes labels of the nodes. Labels with a prefix in the domains `kubernetes.io` and `k8s.io`
    are rejected, because kubelets may not set them. The exceptions are `node.kubernetes.io`,
    `kubelet.kubernetes.io` and the well-known topology labels.
    """
    taints: tuple[Taint, ...] = ()
    """
    Kubernetes taints of the nodes. Each is a string such as `key=value:NoSchedule`, or a mapping of
    `key`, `effect` and an optional `value`.
    """
    annotations: Annotated[Mapping[str, kinds.AnyText], INPUT] = field(default_factory=dict)
    """Kubernetes annotations of the nodes."""
    hetzner_labels: Annotated[Mapping[str, kinds.AnyText], INPUT] = field(default_factory=dict)
    """
    Hetzner labels of the pool's servers and placement groups. They are added to the cluster's
    `hetznerLabels`, and take precedence.
    """
    config_patches: Annotated[tuple[kinds.Patch, ...], INPUT] = ()
    """
    Machine config patches, applied after `talos.patches.workers`. A change may drain the nodes.
    """

    @property
    def numbers(self) -> list[int]:
        """
        The number at the end of each node's name, such as 2 for `prod-worker-2`. Empty for an
        autoscaled pool.
        """
        if self.count is None and self.autoscale is None:
            raise InvalidSettingError("count")
        return [number for number in range(1, (self.count or 0) + 1) if number not in self.without]

    @property
    def size(self) -> int:
        """The number of nodes that Pulumi manages. It is 0 for an autoscaled pool."""
        return len(self.numbers)

    @property
    def least(self) -> int:
        """The minimum number of nodes: `autoscale.min`, or the size of a fixed-size pool."""
        return self.autoscale.min if self.autoscale else self.size

    @property
    def most(self) -> int:
        """The maximum number of nodes: `autoscale.max`, or the size of a fixed-size pool."""
        return self.autoscale.max if self.autoscale else self.size

    @property
    def architecture(self) -> hetzner_limits.Architecture:
        return hetzner_limits.server_type_architecture(self.server_type)

    @property
    def fallback_types(self) -> tuple[str, ...]:
        """
        The fallback server types that have the same CPU architecture as the pool's server type.
        """
        return hetzner_limits.alternatives(self.server_type, self.fallback_server_types or ())

    @property
    def takes_any_pod(self) -> bool:
        """Whether pods without tolerations can be scheduled on the pool's nodes."""
        return all(taint.effect == "PreferNoSchedule" for taint in self.taints)


@dataclass(frozen=True, kw_only=True)
class ExtraRule(SettingsGroup):
    """An additional rule for the Hetzner firewalls."""

    protocol: Protocol
    """Required. `tcp`, `udp`, `icmp`, `esp` or `gre`."""
    port: kinds.PortRange | None = None
    """Required for `tcp` and `udp`: a port, a range such as `"8000-8100"`, or `any`."""
    source_cidrs: Annotated[tuple[kinds.Range, ...] | None, INPUT] = None
    """Required for direction `in`. IPv4 or IPv6 CIDRs from which traffic is allowed."""
    destination_cidrs: Annotated[tuple[kinds.Range, ...] | None, INPUT] = None
    """Required for direction `out`. IPv4 or IPv6 CIDRs to which traffic is allowed."""
    direction: kinds.RuleDirection = "in"
    """`in` or `out`. Once a firewall has an outbound rule, it drops all other outbound traffic."""
    role: kinds.Role = "all"
    """Which nodes the rule applies to: `controlPlane`, `worker` or `all`."""
    description: str = ""
    """Description of the rule at Hetzner, up to 255 characters."""

    @property
    def rule(self) -> Rule:
        """This entry as a Hetzner firewall rule, with normalized CIDRs."""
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
        """The ports that the rule covers. Empty for protocols without ports."""
        port = f"1-{MAX_PORT}" if self.port == EVERY_PORT else self.port or ""
        first, _, last = port.partition("-")
        return range(int(first), int(last or first) + 1) if first else range(0)

    def is_for(self, role: kinds.Role) -> bool:
        return self.role in (role, "all")


@dataclass(frozen=True, kw_only=True)
class MetadataAccess(SettingsGroup):
    """Pods that are allowed to reach Hetzner's metadata service, which is blocked by default."""

    namespace: kinds.Name = ""
    """Required. Namespace of the pods."""
    labels: Mapping[str, kinds.LabelValue] = field(default_factory=dict)
    """Labels that the pods must have. Default: all pods in the namespace."""
