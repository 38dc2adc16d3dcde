"""
The comparison of Kubernetes with Hetzner, which the provider, the program and the command share.

`volumes` concludes from it what has become of each volume, and `balancers` of each load balancer.
"""

from collections.abc import Collection
from copy import copy
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Self

from oxide_components.clients.hetzner.api import LOOKUP_TIMEOUT
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.cluster.bootstrap.api_gate_props import ApiGateProps
from oxide_components.cluster.bootstrap.restore_label import RecordedRestores
from oxide_components.cluster.hetzner.project import Project
from oxide_components.errors import OxideError

from .inventory import HetznerInventory, KubernetesInventory, StateInventory
from .labels import OwnerLabels
from .origin import Origins
from .second_look import SecondLook


@dataclass(frozen=True, kw_only=True)
class Assumptions:
    """What no API shows, and only the user can state."""

    wanted_volumes: Collection[str] = ()
    """The IDs of the volumes that their PVCs should get."""
    is_restored: bool = False
    former_owners: Collection[OwnerLabels] = ()
    """The clusters whose volumes count as this one's, because they are about to be relabelled."""


@dataclass(kw_only=True)
class Comparison:
    hetzner: HetznerInventory
    listing: KubernetesInventory | None
    """None if Kubernetes was not asked, so that the use of each volume is unknown."""
    restores: RecordedRestores
    state: StateInventory = field(default_factory=StateInventory)
    assumptions: Assumptions = field(default_factory=Assumptions)
    outdated_workers: Collection[str] = ()
    """The workers that ran, and had not booted since the restore, when Talos was asked."""

    @property
    def kubernetes(self) -> KubernetesInventory:
        """All objects, as they were last listed."""
        if self.listing is None:
            raise OxideError("the Kubernetes API does not answer")
        return self.listing

    @cached_property
    def lookup(self) -> KubernetesInventory | SecondLook:
        """Single objects. Only these are current after `looked_again`."""
        return self.kubernetes

    @cached_property
    def origins(self) -> Origins:
        return Origins(self.state, self.kubernetes)

    def current(self) -> Self:
        """List everything again."""
        comparison = self.with_current_hetzner()
        return replace(comparison, listing=KubernetesInventory(self.kubernetes.api))

    def with_current_hetzner(self) -> Self:
        return replace(self, hetzner=self.hetzner.current())

    def looked_again(self, volume_id: str) -> Self:
        """
        Fetch one volume again, with its PV, PVC, pods and node. Raise HetznerError if it is gone.

        It can miss a new PV that somebody has written by hand, so after a question or a wait,
        call `current` first.
        """
        volume = self.hetzner.reload(volume_id)
        # Unlike `replace`, a copy keeps the cached indexes.
        comparison = copy(self)
        comparison.lookup = SecondLook(self.kubernetes, self.hetzner.node_of(volume))
        return comparison

    def with_former_owners(self, owners: Collection[OwnerLabels]) -> Self:
        return replace(self, assumptions=replace(self.assumptions, former_owners=owners))

    def without_state(self) -> Comparison:
        """Return what the provider and the program see."""
        return Comparison(
            hetzner=self.hetzner,
            listing=self.listing,
            restores=self.restores,
            assumptions=Assumptions(is_restored=self.assumptions.is_restored),
        )

    @cached_property
    def owners(self) -> set[OwnerLabels]:
        """The labels of the cluster's volumes. Without the state, its servers show the network."""
        servers = self.hetzner.own_servers.values()
        network_ids = {str(link.network.id) for server in servers for link in server.private_net}
        if network := self.state.network:
            network_ids = {network.network_id}
        return {OwnerLabels(self.hetzner.cluster, network_id) for network_id in network_ids}

    @property
    def last_restore(self) -> int | None:
        return self.restores.last(self.hetzner.own_servers.values())

    @cached_property
    def is_after_restore(self) -> bool:
        """Whether etcd was restored, and no refresh has yet found that nothing is lost."""
        servers = self.hetzner.own_servers.values()
        return self.assumptions.is_restored or self.restores.is_refresh_due(servers)

    @property
    def is_restore_unsettled(self) -> bool:
        """Whether Kubernetes may still show the snapshot's past. Delete no volume then."""
        return self.is_after_restore or bool(self.outdated_workers)

    @property
    def command(self) -> str:
        """The command that reconnects volumes."""
        return "oxide reconnect --after-restore" if self.is_restore_unsettled else "oxide reconnect"


def gate_comparison(gate: ApiGateProps, api: KubernetesApi) -> Comparison:
    """Compare in the provider or the program, which have neither the state nor the user's word."""
    project = Project.of(gate.run, gate.cluster_name, LOOKUP_TIMEOUT)
    return Comparison(
        hetzner=HetznerInventory(project, gate.run.account),
        listing=KubernetesInventory(api),
        restores=RecordedRestores.of(gate),
    )
