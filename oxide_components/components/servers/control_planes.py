"""The desired control planes of a cluster, and their part of the machine configs."""

from collections.abc import Sequence
from dataclasses import dataclass

import pulumi

from oxide_components.clients.kubernetes.helm_history import NAMESPACE
from oxide_components.common.facts import naming
from oxide_components.common.facts.nodes import PlannedNode
from oxide_components.components.api_load_balancer import ApiLoadBalancer
from oxide_components.components.machine_config.cluster_args import ClusterArgs
from oxide_components.components.machine_config.documents import (
    api_certificate_patch,
    etcd_backup_patch,
)
from oxide_components.components.machine_config.given_patches import GivenPatches, patch_entries
from oxide_components.components.machine_config.provider_functions import ClientConfiguration
from oxide_components.engine.component import apply_all
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.outputs import input_of
from oxide_components.settings.schema.settings import Settings

from .image_selection import Images


@dataclass(frozen=True, kw_only=True)
class PlannedControlPlanes:
    """A cluster's validated settings, and the outputs of what is declared before its servers."""

    config: ClusterConfig
    shared: ClusterArgs
    images: pulumi.Input[Images]
    subnet_id: pulumi.Input[str]
    firewall_ids: Sequence[pulumi.Input[int]]
    client_configuration: pulumi.Input[ClientConfiguration]
    balancer: ApiLoadBalancer | None
    etcd_snapshot: pulumi.Input[str | None]
    """The local file to restore if no control plane has etcd data."""
    guarded_addons: pulumi.Input[Sequence[str]]

    @property
    def nodes(self) -> list[PlannedNode]:
        """The desired control planes, in index order."""
        config = self.config
        locations = config.control_plane_locations or [config.location]
        return [
            PlannedNode(
                name=naming.server_name(config.cluster_name, naming.CONTROL_PLANE_POOL, index),
                role=naming.ROLE_CONTROL_PLANE,
                pool=naming.CONTROL_PLANE_POOL,
                index=index,
                location=naming.in_turn(locations, index),
            )
            for index in range(1, config.control_planes + 1)
        ]


def control_plane_patches(plan: PlannedControlPlanes) -> list[GivenPatches]:
    """Return the patches that apply after the cluster-wide ones."""
    patches = input_of(
        plan.config, lambda resolved: [*backup_patches(resolved), *resolved.patches_of()]
    )
    return [*_certificate_patches(plan.balancer), *patch_entries(patches)]


def backup_patches(config: Settings) -> list[str]:
    return [etcd_backup_patch(NAMESPACE)] if config.backup.schedule else []


def _certificate_patches(balancer: ApiLoadBalancer | None) -> list[pulumi.Input[str]]:
    """Return a patch that adds the load balancer's IP addresses to the API server's certificate."""
    if not balancer:
        return []
    private = balancer.private_address
    public = balancer.public_addresses
    return [apply_all(lambda addresses: api_certificate_patch([private, *addresses]), public)]
