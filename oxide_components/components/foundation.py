"""What a cluster has before its first server: network, firewalls, load balancer, images and keys."""

import pulumi

from oxide_components.cluster.admin_address import current_cidr
from oxide_components.cluster.identity import ClusterIdentity
from oxide_components.engine.component import unknown_if_skipped, with_run_error
from oxide_components.engine.properties import later
from oxide_components.engine.scope import Scope
from oxide_components.facts.firewall_rules import normalise
from oxide_components.hetzner.images import Images, given_images
from oxide_components.hetzner.ssh_key import SshKey, SshKeyProps
from oxide_components.hetzner.talos_image import TalosImage, TalosImageProps
from oxide_components.settings.checks.exposure import NO_LOAD_BALANCER, PUBLIC
from oxide_components.settings.cluster_config import ClusterConfig

from .api_load_balancer import ApiLoadBalancer, ApiLoadBalancerArgs
from .firewall import Firewall, FirewallArgs
from .network import Network, NetworkArgs
from .talos_secrets import TalosSecrets, TalosSecretsArgs


class Foundation:
    """Declares these parts after the identity, and holds them for the nodes."""

    def __init__(self, config: ClusterConfig, identity: ClusterIdentity, scope: Scope) -> None:
        self.config, self.identity, self.scope = config, identity, scope
        after_identity, protect = scope.options(depends_on=[identity]), config.deletion_protection

        ranges = NetworkArgs(
            cluster_name=config.cluster_name,
            cidr=str(config.network.cidr),
            control_subnet_cidr=str(config.network.control_plane_subnet),
            worker_subnet_cidr=str(config.network.worker_subnet),
            network_zone=config.network_zone,
            network_id=config.network.id,
            nat_gateway=str(config.network.nat_gateway) if config.network.nat_gateway else None,
        )
        self.network = Network(scope.name("network"), ranges, after_identity, protect=protect)

        # Known in the preview where the configuration names them.
        fixed = config.fixed_admin_cidrs if config.admin_cidrs else identity.admin_cidrs
        current = with_run_error(current_cidr)() if config.allows_current else ""
        self.admin_cidrs = normalise([*config.fixed_admin_cidrs, current]) if current else fixed
        self.firewalls: list[Firewall] = []
        # Hetzner takes no firewall for servers without public addresses.
        if config.network.public_control_planes:
            ports = config.firewall.worker_ports
            rules = FirewallArgs(
                cluster_name=config.cluster_name,
                admin_cidrs=fixed,
                allow_public_api=config.api.allow_public,
                worker_ingress_ports=ports,
                # Without workers the control planes serve what workers would.
                control_plane_ingress_ports=() if config.worker_count else ports,
                extra_rules=config.firewall.rules,
            )
            self.firewalls = [
                Firewall(
                    scope.name("firewall"),
                    rules,
                    after_identity,
                    is_validated=True,
                    current=current,
                )
            ]

        self.balancer: ApiLoadBalancer | None = None
        if config.api.load_balancer != NO_LOAD_BALANCER:
            balancer = ApiLoadBalancerArgs(
                cluster_name=config.cluster_name,
                location=config.location,
                subnet_id=self.network.control_subnet_id,
                private_address=str(config.address_plan.load_balancer_address),
                public=config.api.load_balancer == PUBLIC,
                type=config.api.load_balancer_type,
            )
            self.balancer = ApiLoadBalancer(scope.name("api"), balancer, after_identity)

        self.ssh_key = SshKey(
            scope.name("ssh-key"),
            SshKeyProps(cluster_name=config.cluster_name, uid=later(identity.uid)),
            after_identity,
        )
        unknown_if_skipped(self.ssh_key, "key_id")

        self.own_images: dict[str, TalosImage] = {}
        self.images = (
            given_images(config.talos.image, scope.parent)
            if config.talos.image
            else self._snapshots()
        )

        source = TalosSecretsArgs(
            config_contract=identity.contract, secrets_file=config.backup.secrets_file
        )
        self.secrets = TalosSecrets(scope.name("secrets"), source, after_identity, protect=protect)

    @property
    def for_new_servers(self) -> list[pulumi.Resource]:
        """What servers need only while they are created. Nothing depends on it."""
        return [*self.own_images.values(), self.ssh_key]

    def _snapshots(self) -> pulumi.Input[Images]:
        """Declare a snapshot for each architecture that the cluster has."""
        for architecture in self.config.architectures:
            self.own_images[architecture] = TalosImage(
                self.scope.name(f"image-{architecture}"),
                TalosImageProps(
                    cluster_name=self.config.cluster_name,
                    uid=later(self.identity.uid),
                    architecture=architecture,
                    talos_version=later(self.identity.talos_version),
                    schematic_id=self.config.talos.schematic_id,
                    extensions=self.config.talos.extensions,
                    location=self.config.location,
                ),
                # The network's name is unique: a cluster that cannot have the name pays for no image.
                self.scope.options(depends_on=[self.network.last]),
            )
            unknown_if_skipped(self.own_images[architecture], "image_id")
        return {architecture: one.image_id for architecture, one in self.own_images.items()}
