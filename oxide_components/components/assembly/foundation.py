"""Declares what must exist before the servers: network, firewalls, secrets and Talos images."""

from collections.abc import Sequence
from functools import partial
from typing import cast

import pulumi

from oxide_components.clients.hetzner import api
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.identity.admin_address import current_cidr, detect_admin_cidrs
from oxide_components.cluster.identity.temporary_address import lasting_cidr
from oxide_components.common.facts.firewall_rules import normalise
from oxide_components.common.mocked import is_offline
from oxide_components.components.api_load_balancer import ApiLoadBalancer
from oxide_components.components.servers.image_selection import NO_IMAGE, Images, given_images
from oxide_components.engine.component import (
    child_options,
    computed,
    none_if_unknown,
    unknown_if_skipped,
    with_run_error,
)
from oxide_components.engine.options import is_protected
from oxide_components.engine.properties import cast_input
from oxide_components.engine.wording import worded
from oxide_components.errors import OxideError
from oxide_components.provider.hetzner.image_resource import TalosImage, TalosImageProps
from oxide_components.provider.hetzner.ssh_key import SshKey, SshKeyProps
from oxide_components.settings.checks.exposure import NO_LOAD_BALANCER
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.outputs import hetzner_labels, input_of
from oxide_components.settings.pool_layout import groups
lazy from oxide_components.cluster.hetzner.interim_firewall import lacks_interim, open_firewalls

from . import resource_args
from .context import Assembly
from .rotation import Rotation


def declare_firewalls(cluster: Assembly) -> pulumi.Input[Sequence[str]]:
    """Return the CIDRs that can reach the APIs."""
    config = cluster.config
    if config.has_private_access:
        return _declare_closed_firewalls(cluster)
    # Prefer the CIDRs from the settings, which are known in every preview. The autodetected CIDRs
    # are not known before the `ClusterIdentity` has stored them.
    fixed: pulumi.Input[Sequence[str]]
    if config.given("admin_cidrs"):
        fixed = input_of(config, lambda resolved: resolved.fixed_admin_cidrs)
    else:
        fixed = _detected_cidrs(cluster)

    def look_up(resolved: ClusterConfig) -> str:
        if not resolved.allows_current:
            return ""
        others = resolved.fixed_admin_cidrs
        own = current_cidr()
        return lasting_cidr(cluster.account, config.cluster_name, own, others, config.form)

    current = input_of(config, with_run_error(look_up, cluster.control_plane))
    if cluster.firewall:
        cluster.firewall.declare(config, fixed, current)
    return computed(_with_current, fixed, current) if current else fixed


def _declare_closed_firewalls(cluster: Assembly) -> Sequence[str]:
    def would_close_at_once() -> bool:
        """A targeted way back leaves the identity private, so its record is not enough."""
        if pulumi.runtime.is_dry_run() or is_offline():
            return False
        client = api.client(cluster.account.with_environment())
        return lacks_interim(open_firewalls(Project(cluster.config.cluster_name, client)))

    def no_cidrs(is_checked: bool) -> Sequence[str]:
        if not is_checked or would_close_at_once():
            raise OxideError(
                "oxide:api.access: private: the switch needs the whole update, which checks that "
                "this machine reaches the private network. Run `pulumi up` without --target"
            )
        return ()

    checked = with_run_error(no_cidrs, cluster.control_plane)
    if cluster.firewall:
        cluster.firewall.declare(
            cluster.config, cluster.identity.has_private_access.apply(checked), ""
        )
    return []


def _detected_cidrs(cluster: Assembly) -> pulumi.Output[Sequence[str]]:
    """Detect them here on the way back from private access, whose `--target` skips the identity."""
    identity = cluster.identity
    detected = with_run_error(detect_admin_cidrs, cluster.control_plane)
    was_private = none_if_unknown(identity.has_private_access)
    return was_private.apply(lambda is_skipped: detected() if is_skipped else identity.admin_cidrs)


def _with_current(fixed: Sequence[str], current: str) -> Sequence[str]:
    return normalise([*fixed, current]) if current else fixed


def declare_load_balancer(cluster: Assembly) -> ApiLoadBalancer | None:
    config = cluster.config
    if config.api.load_balancer == NO_LOAD_BALANCER:
        return None
    options = cluster.scope.options(depends_on=[cluster.check])
    subnet_id = cluster.network.control_subnet_id
    return ApiLoadBalancer(cluster.scope.name("api"), config, subnet_id, options)


def declare_rotation(cluster: Assembly, original: pulumi.Resource) -> Rotation | None:
    """If `credentials.generation` is above 1, `TalosSecrets` gets the rotated CAs as outputs."""
    if cluster.config.credentials.generation == 1:
        return None
    secrets = cluster.secrets
    protect = is_protected(original)
    rotation = Rotation(cluster.config, cluster.identity, secrets, cluster.scope, protect=protect)
    secrets.machine_secrets = rotation.machine_secrets
    secrets.client_configuration = rotation.client_configuration
    return rotation


def declare_ssh_key(cluster: Assembly) -> SshKey:
    props = SshKeyProps(
        cluster_name=cluster.config.cluster_name,
        uid=cast_input(cluster.identity.uid),
        hetzner_labels=cast_input(hetzner_labels(cluster.config)) or None,
    )
    options = cluster.scope.options(depends_on=[cluster.check])
    key = SshKey(cluster.scope.name("ssh-key"), props, options)
    unknown_if_skipped(key, "key_id")
    return key


def declare_talos_snapshots(cluster: Assembly) -> dict[str, TalosImage]:
    """Declare a Talos snapshot for each architecture, unless the user has their own."""
    if resource_args.user_image(cluster.config):
        return {}
    return {name: _declare_snapshot(cluster, name) for name in cluster.config.architectures}


def _declare_snapshot(cluster: Assembly, architecture: str) -> TalosImage:
    config = cluster.config
    image = cluster.image
    # Name the resource after the cluster, not after the `Image` component. Otherwise a rename of
    # the component would create a new resource that adopts the snapshot, and deleting the old
    # resource would delete that snapshot.
    name = f"{config.cluster_name}-image" if image else cluster.scope.name("image")
    props = TalosImageProps(
        cluster_name=config.cluster_name,
        uid=cast_input(cluster.identity.uid),
        architecture=architecture,
        talos_version=cast_input(cluster.identity.talos_version),
        schematic_id=config.talos.schematic_id,
        extensions=config.talos.extensions,
        location=config.location,
        hetzner_labels=cast_input(hetzner_labels(config)) or None,
    )
    options = child_options(
        image or cluster.scope.parent,
        image.options if image else None,
        provider=cluster.scope.parent.get_provider(TalosImage.type_token),
        # Wait for the network, whose creation fails if another cluster has this name. No billed
        # server is then created to build the snapshot.
        depends_on=[cluster.network.last],
    )
    snapshot = TalosImage(f"{name}-{architecture}", props, options)
    unknown_if_skipped(snapshot, "image_id")
    return snapshot


def select_images(cluster: Assembly) -> pulumi.Input[Images]:
    """Return the IDs of the snapshots from which new servers boot, by architecture."""
    images: pulumi.Input[Images] = {
        name: image.image_id for name, image in cluster.snapshots.items()
    }
    if user_image := resource_args.user_image(cluster.config):
        given = computed(given_images, user_image, cluster.scope.parent)
        images = cast(Images, computed(partial(_with_lost_images, cluster.config), given))
    if cluster.image:
        cluster.image.finish(images)
    return images


def _with_lost_images(config: ClusterConfig, given: Images) -> Images:
    """Do without the image of an architecture if all of its servers exist."""
    if not (config.catalogue and (servers := config.catalogue.servers)):
        return given
    used = {group.pool.architecture for group in groups(config) if group.pool.most}
    needed = {group.pool.architecture for group in groups(config) if group.names - servers}
    lost = sorted(used - needed - given.keys())
    if lost:
        text = (
            f"talos.image matches no snapshot for {' or '.join(lost)}, so no such server can be "
            "created; label one to match, or remove talos.image to let Oxide create the images"
        )
        pulumi.log.warn(worded(text, form=config.form))
    return {**given, **dict.fromkeys(lost, NO_IMAGE)}
