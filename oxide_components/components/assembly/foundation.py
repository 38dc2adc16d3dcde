"""
Declares the resources that must exist before the servers: network, firewalls, load balancer, SSH
key, Talos snapshots and machine secrets.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import cast

import pulumi

from oxide_components.common.facts.firewall_rules import normalise
from oxide_components.components.api_load_balancer import ApiLoadBalancer, ApiLoadBalancerArgs
from oxide_components.components.firewall import Firewall, FirewallArgs
from oxide_components.components.image import Image
from oxide_components.components.network import Network, NetworkArgs
from oxide_components.components.parts.new_secrets import unless_running
from oxide_components.components.servers.image_selection import Images, given_images
from oxide_components.components.talos_secrets import TalosSecrets, TalosSecretsArgs
from oxide_components.engine.component import (
    child_options,
    computed,
    unknown_if_skipped,
    with_run_error,
)
from oxide_components.engine.options import is_protected
from oxide_components.engine.properties import cast_input
from oxide_components.engine.scope import Scope
from oxide_components.provider.hetzner.image_resource import TalosImage, TalosImageProps
from oxide_components.provider.hetzner.ssh_key import SshKey, SshKeyProps
from oxide_components.provider.identity.admin_address import current_cidr
from oxide_components.provider.identity.cluster_identity import ClusterIdentity
from oxide_components.settings.checks.exposure import NO_LOAD_BALANCER, PUBLIC
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.outputs import hetzner_labels, input_of

from .rotation import Rotation


@dataclass(frozen=True, kw_only=True)
class FoundationParts:
    """
    The components that a control plane needs, before their child resources have been declared.
    """

    network: Network
    secrets: TalosSecrets
    firewall: Firewall | None
    """None if no node has a public IP address: Hetzner attaches no firewall to such servers."""
    image: Image | None
    """
    None in a `Cluster`, which has no `Image` component and is itself the parent of the snapshots.
    """


class Foundation:
    """
    Declares the resources that must exist before the servers: network, firewalls, load balancer,
    SSH key, Talos snapshots and machine secrets.

    The code that declares the nodes reads these resources from the object's attributes.
    """

    def __init__(
        self,
        config: ClusterConfig,
        identity: ClusterIdentity,
        check: pulumi.Resource,
        parts: FoundationParts,
        scope: Scope,
    ) -> None:
        """All resources except the network wait for `check`, which validates the settings."""
        self._check = check
        self.config, self.identity, self.scope = config, identity, scope
        self.network, self.secrets = parts.network, parts.secrets
        self.firewalls = [parts.firewall] if parts.firewall else []
        parts.network.attach(identity, hetzner_labels(config))
        for part in filter(None, (parts.firewall, parts.image, parts.secrets)):
            part.attach(identity, hetzner_labels(config), check)
        self._declare_network()
        self.admin_cidrs = self._declare_firewalls()
        self.balancer = self._declare_load_balancer()
        self.ssh_key = self._declare_ssh_key()
        self.own_images: dict[str, TalosImage] = {}
        self.images = self._declare_images(parts.image)
        self.rotation = self._declare_secrets()

    @property
    def for_new_servers(self) -> list[pulumi.Resource]:
        """
        The Talos snapshots and the SSH key. A server needs them only when it is created. The Pulumi
        state does not list them as dependencies of the servers.
        """
        return [*self.own_images.values(), self.ssh_key]

    def _declare_network(self) -> None:
        config, network = self.config, self.config.network
        args = NetworkArgs(
            cluster_name=config.cluster_name,
            cidr=str(network.cidr),
            control_subnet_cidr=str(network.control_plane_subnet),
            worker_subnet_cidr=str(network.worker_subnet),
            network_zone=config.network_zone,
            network_id=cast_input(input_of(network, lambda own: own.id)),
            nat_gateway=str(network.nat_gateway) if network.nat_gateway else None,
        )
        self.network.declare(args, protect=config.deletion_protection)

    def _declare_firewalls(self) -> pulumi.Input[Sequence[str]]:
        """Declare the firewalls, and return the CIDRs that can reach the APIs."""
        config, ports = self.config, self.config.firewall.worker_ports
        # Prefer the CIDRs from the settings, which are known in every preview. The autodetected
        # CIDRs are not known before the `ClusterIdentity` has stored them.
        fixed: pulumi.Input[Sequence[str]] = self.identity.admin_cidrs
        if config.given("admin_cidrs"):
            fixed = input_of(config, lambda own: own.fixed_admin_cidrs)
        look_up = with_run_error(current_cidr)
        current = input_of(config, lambda own: look_up() if own.allows_current else "")
        args = FirewallArgs(
            cluster_name=config.cluster_name,
            admin_cidrs=fixed,
            allow_public_api=config.api.allow_public,
            worker_ingress_ports=ports,
            # Without workers, the control planes run the workloads.
            control_plane_ingress_ports=() if config.worker_count else ports,
            extra_rules=cast_input(input_of(config.firewall, lambda own: own.rules)),
        )
        for firewall in self.firewalls:
            firewall.declare(args, current)
        return computed(_with_current, fixed, current) if current else fixed

    def _declare_load_balancer(self) -> ApiLoadBalancer | None:
        config = self.config
        if config.api.load_balancer == NO_LOAD_BALANCER:
            return None
        args = ApiLoadBalancerArgs(
            cluster_name=config.cluster_name,
            location=config.location,
            subnet_id=self.network.control_subnet_id,
            private_address=str(config.address_plan.load_balancer_address),
            public=config.api.load_balancer == PUBLIC,
            type=config.api.load_balancer_type,
        )
        options = self.scope.options(depends_on=[self._check])
        return ApiLoadBalancer(self.scope.name("api"), args, options)

    def _declare_ssh_key(self) -> SshKey:
        props = SshKeyProps(
            cluster_name=self.config.cluster_name,
            uid=cast_input(self.identity.uid),
            hetzner_labels=cast_input(hetzner_labels(self.config)) or None,
        )
        options = self.scope.options(depends_on=[self._check])
        key = SshKey(self.scope.name("ssh-key"), props, options)
        unknown_if_skipped(key, "key_id")
        return key

    def _declare_images(self, image: Image | None) -> pulumi.Input[Images]:
        """Look up the user's snapshots, or declare one for each architecture of the cluster."""
        images: pulumi.Input[Images]
        if given := input_of(self.config.talos, lambda own: own.image):
            images = cast(Images, computed(given_images, given, self.scope.parent))
        else:
            self.own_images = {one: self._snapshot(one, image) for one in self.config.architectures}
            images = {name: snapshot.image_id for name, snapshot in self.own_images.items()}
        if image:
            image.finish(images)
        return images

    def _snapshot(self, architecture: str, image: Image | None) -> TalosImage:
        config = self.config
        # Name the resource after the cluster, not after the `Image` component. Otherwise a rename
        # of the component would create a new resource that adopts the snapshot, and deleting the
        # old resource would delete that snapshot.
        name = f"{config.cluster_name}-image" if image else self.scope.name("image")
        props = TalosImageProps(
            cluster_name=config.cluster_name,
            uid=cast_input(self.identity.uid),
            architecture=architecture,
            talos_version=cast_input(self.identity.talos_version),
            schematic_id=config.talos.schematic_id,
            extensions=config.talos.extensions,
            location=config.location,
            hetzner_labels=cast_input(hetzner_labels(config)) or None,
        )
        options = child_options(
            image or self.scope.parent,
            image.options if image else None,
            provider=self.scope.parent.get_provider(TalosImage.type_token),
            # Wait for the network, whose creation fails if another cluster has this name. No billed
            # server is then created to build the snapshot.
            depends_on=[self.network.last],
        )
        snapshot = TalosImage(f"{name}-{architecture}", props, options)
        unknown_if_skipped(snapshot, "image_id")
        return snapshot

    def _declare_secrets(self) -> Rotation | None:
        """
        Declare the cluster's machine secrets. Return a `Rotation` if `credentials.generation` is
        above 1, and otherwise None.

        With a `Rotation`, the outputs of `TalosSecrets` are replaced with ones that contain the
        rotated CAs.
        """
        args = TalosSecretsArgs(
            config_contract=self.identity.contract, secrets_file=self.config.backup.secrets_file
        )
        is_restored = bool(self.config.backup.restore_from)
        hooks = unless_running(self.secrets, self.config.cluster_name, is_restored=is_restored)
        resource = self.secrets.declare(args, protect=self.config.deletion_protection, hooks=hooks)
        if self.config.credentials.generation == 1:
            return None
        rotation = Rotation(
            self.config, self.identity, self.secrets, self.scope, protect=is_protected(resource)
        )
        self.secrets.machine_secrets = rotation.machine_secrets
        self.secrets.client_configuration = rotation.client_configuration
        return rotation


def _with_current(fixed: Sequence[str], current: str) -> Sequence[str]:
    return normalise([*fixed, current]) if current else fixed
