"""The `Assembly`, which the steps of a cluster's declaration share."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import Any

import pulumi

from oxide_components.clients.hetzner.account import Account
from oxide_components.cluster.nodes.node_info import NodeInfo
from oxide_components.components.addons.wiring import Addons, guarded_addons
from oxide_components.components.api_load_balancer import ApiLoadBalancer
from oxide_components.components.control_plane import ControlPlane
from oxide_components.components.firewall import Firewall
from oxide_components.components.image import Image
from oxide_components.components.machine_config.cluster_args import ClusterArgs
from oxide_components.components.network import Network
from oxide_components.components.servers.image_selection import Images
from oxide_components.components.servers.join import WorkerArgs
from oxide_components.components.talos_secrets import TalosSecrets
from oxide_components.components.worker_pool import WorkerPool
from oxide_components.engine.scope import Scope
from oxide_components.errors import Problem
from oxide_components.provider.hetzner.image_resource import TalosImage
from oxide_components.provider.hetzner.ssh_key import SshKey
from oxide_components.provider.identity.cluster_identity import ClusterIdentity
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.safe_defaults import SAFE_DEFAULTS
from oxide_components.settings.schema.settings import WorkerPoolConfig

from .rotation import Rotation


@dataclass(kw_only=True)
class Assembly:
    """A cluster's validated settings and its components, whose resources are not declared yet."""

    config: ClusterConfig
    account: Account
    scope: Scope
    """The parent and name prefix of the resources that belong to no single component."""
    network: Network
    firewall: Firewall | None
    """None if no node has a public IP address: Hetzner attaches no firewall to such servers."""
    secrets: TalosSecrets
    image: Image | None = None
    """None in a `Cluster`, which is itself the parent of the snapshots."""
    control_plane: ControlPlane
    pools: Sequence[tuple[WorkerPool, WorkerPoolConfig]]
    depends_on: Any = None
    """What the whole cluster waits for, such as the resource option of a `Cluster`."""

    # The results of earlier steps, which `declare_cluster` sets.
    identity: ClusterIdentity = field(init=False)
    check: pulumi.Resource = field(init=False)
    """The resource that validates the settings. Everything but the network waits for it."""
    late_warnings: pulumi.Output[frozenset[Problem]] = field(init=False)
    admin_cidrs: pulumi.Input[Sequence[str]] = field(init=False)
    balancer: ApiLoadBalancer | None = field(init=False)
    etcd_snapshot: pulumi.Input[str | None] = field(init=False)
    """The local file to restore."""
    rotation: Rotation | None = field(init=False)
    ssh_key: SshKey = field(init=False)
    snapshots: Mapping[str, TalosImage] = field(init=False)
    images: pulumi.Input[Images] = field(init=False)
    shared: ClusterArgs = field(init=False)
    """The values for all machine configs, including the secrets."""
    join: WorkerArgs = field(init=False)
    """`shared`, and what else a worker needs."""
    in_cluster: pulumi.ResourceOptions = field(init=False)
    """The options for Kubernetes objects, with the cluster's provider."""
    addons: Addons = field(init=False)

    @property
    def is_composed(self) -> bool:
        return self.image is not None

    @property
    def empty_pools(self) -> list[str] | None:
        """The pools that a composed cluster declares with a count of 0. None if there are none."""
        names = [settings.name for _, settings in self.pools if not settings.most]
        return names if names and self.is_composed else None

    @cached_property
    def safe_defaults(self) -> pulumi.Output[Sequence[str]]:
        """See `settings.safe_defaults`. Empty while `--target` skips the update of the record."""

        async def recorded() -> Sequence[str]:
            if not await self.identity.contract.is_known():
                # Pulumi would delete what a missing default leaves undeclared.
                return SAFE_DEFAULTS
            # A preview treats a missing output as unknown, and `future` turns that into None.
            return await self.identity.safe_defaults.future() or ()

        return pulumi.Output.from_input(recorded())

    @cached_property
    def guarded_addons(self) -> pulumi.Output[list[str]]:
        return self.safe_defaults.apply(partial(guarded_addons, self.config))

    @property
    def firewalls(self) -> list[Firewall]:
        return [self.firewall] if self.firewall else []

    @property
    def with_nodes(self) -> list[ControlPlane | WorkerPool]:
        """The components that have nodes, in the order of a rolling update."""
        return [self.control_plane, *(pool for pool, _ in self.pools)]

    @property
    def nodes(self) -> list[NodeInfo]:
        return [*component.nodes for component in self.with_nodes]
