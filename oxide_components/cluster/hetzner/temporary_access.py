"""
The firewalls of `oxide firewall open`, which exist outside the Pulumi state.

Each IP address has its own firewall: Hetzner replaces all rules at once, so two jobs that shared a
firewall would overwrite each other. A label selector applies it to the control planes, which
forward Talos requests to the workers. It has no `cluster` label, because it can precede the
cluster, whose name would then count as taken.
"""

import time
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from hcloud import Client
from hcloud.firewalls import (
    BoundFirewall,
    FirewallRule,
)
from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import explained, ignoring
from oxide_components.common.facts import naming
from oxide_components.common.facts.ports import KUBERNETES_API_PORT, TALOS_API_PORT
from oxide_components.errors import OxideError

from . import outside_firewalls
from .outside_firewalls import CONTROL_PLANES, apply_to, finish

_LABEL_STACK: Final = "oxide/access-stack"
_LABEL_ADDRESS: Final = "oxide/access-address"
_LABEL_EXPIRY: Final = "oxide/access-expiry"


@dataclass(frozen=True)
class Access:
    """The temporary access of one IPv4 address."""

    firewall: BoundFirewall

    @property
    def address(self) -> str:
        return str(self.firewall.labels[_LABEL_ADDRESS])

    @property
    def expiry(self) -> datetime:
        """An unreadable label counts as expired."""
        try:
            return datetime.fromtimestamp(int(self.firewall.labels[_LABEL_EXPIRY]), UTC)
        except KeyError, ValueError, OverflowError, OSError:
            return datetime.fromtimestamp(0, UTC)

    @property
    def has_expired(self) -> bool:
        return self.expiry.timestamp() <= time.time()

    @property
    def close_command(self) -> str:
        return f"oxide firewall close --address {self.address}"

    @property
    def selectors(self) -> set[str]:
        targets = self.firewall.applied_to or ()
        return {target.label_selector.selector for target in targets if target.label_selector}

    def remove(self) -> None:
        """Delete the firewall. Another process may be doing the same."""
        outside_firewalls.remove(self.firewall, self.address)


@dataclass(frozen=True)
class TemporaryFirewalls:
    """The temporary access to a stack's clusters in one Hetzner project."""

    client: Client
    stack: str
    """The value of the servers' `stack` label."""
    clusters: Collection[str]

    def accesses(self) -> list[Access]:
        """List those of the stack, and those of other stacks with a pool in one of its clusters."""
        with explained("temporary firewalls"):
            firewalls = self.client.firewalls.get_all(label_selector=_LABEL_ADDRESS)
        return [
            access
            for access in map(Access, firewalls)
            if access.firewall.labels.get(_LABEL_STACK) == self.stack
            or access.selectors & self._cluster_selectors
        ]

    def cidrs(self) -> list[str]:
        return [f"{access.address}/32" for access in self.accesses()]

    def unexpired_cidrs(self) -> list[str]:
        return [f"{access.address}/32" for access in self.accesses() if not access.has_expired]

    def private_clusters(self) -> list[str]:
        """List the clusters that have control planes, but none with a public IP address."""
        servers = self._servers(self._cluster_selectors)
        public = [server for server in servers if server.public_net.ipv4]
        return sorted(_clusters_of(servers) - _clusters_of(public))

    def control_planes(self) -> list[BoundServer]:
        """List those with a public IP address. Firewalls do not apply to the others."""
        servers = self._servers(self._cluster_selectors)
        return [server for server in servers if server.public_net.ipv4]

    def allow(self, address: str, expiry: float) -> Access:
        """Create the firewall for an address, or renew and complete the existing one."""
        name = f"{self.stack}-access-{address}"
        labels = {
            _LABEL_STACK: self.stack,
            _LABEL_ADDRESS: address,
            _LABEL_EXPIRY: str(int(expiry)),
        }
        with ignoring("uniqueness_error"):
            # hcloud annotates the labels as a string, but the API takes a mapping.
            created = self.client.firewalls.create(name, labels=labels)  # type: ignore[arg-type]
            finish(created.actions or ())
        firewall = self.client.firewalls.get_by_name(name)
        if firewall is None or firewall.labels.get(_LABEL_ADDRESS) != address:
            raise OxideError(
                f"firewall {name} was deleted meanwhile, or lacks the label {_LABEL_ADDRESS}. "
                "If it exists, rename it. Then run the same command again"
            )
        access = Access(firewall.update(labels=firewall.labels | labels))
        finish(firewall.set_rules(_rules(address)))
        selectors = {*self._cluster_selectors, self._new_cluster_selector()}
        for selector in sorted(selectors - access.selectors):
            apply_to(firewall, selector)
        access.firewall.reload()
        return access

    def remove_unneeded(self) -> None:
        """Remove the access to deleted `clusters`, unless it also serves another cluster."""
        for access in self.accesses():
            if _clusters_of(self._servers(access.selectors)).issubset(self.clusters):
                access.remove()

    @property
    def _cluster_selectors(self) -> set[str]:
        return {f"{CONTROL_PLANES},{naming.LABEL_CLUSTER}={name}" for name in self.clusters}

    def _new_cluster_selector(self) -> str:
        """
        Select the clusters that the stack creates later, whose names only its program knows.

        A stack in another backend can have the same label, so existing clusters are excluded.
        """
        selector = f"{CONTROL_PLANES},{naming.LABEL_STACK}={self.stack}"
        others = sorted(_clusters_of(self._servers([selector])).difference(self.clusters))
        return ",".join([selector, *(f"{naming.LABEL_CLUSTER}!={name}" for name in others)])

    def _servers(self, selectors: Iterable[str]) -> list[BoundServer]:
        with explained("control planes"):
            return [
                server
                for selector in selectors
                for server in self.client.servers.get_all(label_selector=selector)
                if server.status != server.STATUS_DELETING
            ]


def _clusters_of(servers: Iterable[BoundServer]) -> set[str]:
    return {name for server in servers if (name := server.labels.get(naming.LABEL_CLUSTER))}


def _rules(address: str) -> list[FirewallRule]:
    return [
        FirewallRule("in", "tcp", [f"{address}/32"], str(port), description="oxide firewall open")
        for port in (KUBERNETES_API_PORT, TALOS_API_PORT)
    ]
