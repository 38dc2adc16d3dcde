"""The `ClusterIdentity` resource, which stores a cluster's immutable settings and versions."""

import secrets
from collections.abc import Iterable
from dataclasses import replace

import pulumi

from oxide_components.clients.hetzner.api import client
from oxide_components.cluster.hetzner.image_builder import remove_snapshots
from oxide_components.cluster.hetzner.ownership import stack_label_in
from oxide_components.cluster.identity.props import IdentityProps
from oxide_components.cluster.machine_config.config_validation import (
    config_refusals,
    need_refusals,
    with_default_protections,
    with_validation_state,
)
from oxide_components.common.process.progress import log_info, log_warning
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.resource import Resource
from oxide_components.settings.safe_defaults import SAFE_DEFAULTS
lazy from oxide_components.clients.talos.talosctl import client_problem
lazy from oxide_components.cluster.hetzner.interim_firewall import (
    add_interim_firewall,
    remove_interim_firewall,
)
lazy from oxide_components.cluster.hetzner.placeholder_key import remove_ssh_key
lazy from oxide_components.cluster.hetzner.project import Project
lazy from oxide_components.cluster.hetzner.temporary_access import TemporaryFirewalls
lazy from oxide_components.cluster.identity import access_switch
lazy from oxide_components.cluster.identity.admin_address import (
    closed_firewall_warning,
    detect_admin_cidrs,
)
lazy from oxide_components.cluster.identity.desired_versions import (
    gateway_outage_warning,
    has_new_versions,
    version_refusals,
    version_warnings,
    with_default_versions,
)
lazy from oxide_components.cluster.identity.recorded_defaults import recorded_defaults
lazy from oxide_components.cluster.identity.refusals import (
    address_conflicts,
    change_refusal,
    gateway_api_refusal,
    lower_generation,
    omitted_pools_refusal,
)
lazy from oxide_components.cluster.identity.standalone_state import standalone_refusal
lazy from oxide_components.cluster.identity.taken_names import other_stack_warning, taken_refusal
lazy from oxide_components.cluster.identity.temporary_address import (
    detection_refusal,
    temporary_cidrs,
)
lazy from oxide_components.cluster.run_data.handovers import Handovers
lazy from oxide_components.common.mocked import required
lazy from oxide_components.engine.component import unknown_if_skipped
lazy from oxide_components.settings.checks.upgrade_steps import (
    newer_versions,
)


class ClusterIdentityLifeCycle(LifeCycle[IdentityProps]):
    """
    Rejects invalid changes of a cluster's settings in every preview.

    The resource is never replaced, and is only deleted with the cluster. Other resources can
    therefore name it in `deleted_with` to skip their own deletion in a destroy.
    """

    def with_defaults(self, olds: IdentityProps | None, news: IdentityProps) -> IdentityProps:
        filled = replace(
            with_default_versions(olds, news),
            first_generation=olds.first_generation if olds else news.generation,
            decided_defaults=SAFE_DEFAULTS,
        )
        filled = replace(filled, safe_defaults=recorded_defaults(olds, filled))
        return with_validation_state(olds, with_default_protections(filled))

    def check(self, olds: IdentityProps | None, news: IdentityProps) -> Iterable[str]:
        if olds and olds.uid:
            Handovers.of(news).record_uid(olds.uid)
        reasons = [change_refusal(olds, news), lower_generation(olds, news)] if olds else []
        reasons.append(omitted_pools_refusal(olds, news))
        reasons += version_refusals(olds, news)
        if has_new_versions(olds, news) and not any(reasons):
            # Check that a suitable talosctl is available before any billed server is created.
            reasons.append(client_problem(news.talos_version))
        if not any(reasons):
            reasons += config_refusals(olds, news)
            if warning := gateway_outage_warning(olds, news):
                log_warning(news.urn, warning)
        reasons += need_refusals(olds, news)
        if olds is None:
            reasons.append(
                standalone_refusal(news.urn) or taken_refusal(news.run, news.cluster_name)
            )
        reasons.append(detection_refusal(olds, news))
        if news.has_private_access and not any(reasons):
            reasons.append(access_switch.closing_refusal(olds, news))
        elif olds and olds.has_private_access and not news.has_private_access:
            log_info(news.urn, access_switch.REOPENING)
        reasons += [*address_conflicts(olds, news), gateway_api_refusal(olds, news)]
        return list(filter(None, reasons))

    def diff(self, olds: IdentityProps, news: IdentityProps) -> bool:
        """Return whether to update, and log the warnings and upgrades that every preview shows."""
        for warning in version_warnings(news):
            log_warning(news.urn, warning)
        if not olds.uid and (other := other_stack_warning(news.run, news.cluster_name)):
            log_warning(news.urn, other)
        if newer := newer_versions(*news.versions, untested=news.untested_versions):
            log_info(news.urn, newer)
        lacks_address = news.detect_admin_cidrs and not olds.admin_cidrs
        # `read` gets `allows_current` from the stored outputs, which only an update changes.
        is_toggled = olds.allows_current != news.allows_current
        is_incomplete = not olds.uid or olds.safe_defaults != news.safe_defaults
        if olds.versions != news.versions or lacks_address or is_toggled or is_incomplete:
            return True
        if olds.has_private_access != news.has_private_access:
            return True
        # A targeted update can have opened the firewalls without this resource.
        return news.has_private_access and news.run.is_update and access_switch.is_open(news)

    def previewed(self, olds: IdentityProps, news: IdentityProps) -> IdentityProps:
        # The way back from private access must detect the address anew.
        admin_cidrs = () if news.has_private_access else olds.admin_cidrs
        return replace(news, admin_cidrs=admin_cidrs, uid=olds.uid)

    def create(self, props: IdentityProps) -> IdentityProps:
        return _recorded(props)

    def read(self, props: IdentityProps) -> IdentityProps:
        """Warn if the firewall blocks this machine, because a refresh cannot apply `current`."""
        if props.allows_current:
            project = Project.for_preview(props.run, props.cluster_name)
            stack = stack_label_in(props.urn)
            temporary = temporary_cidrs(props.run.account, stack, props.cluster_name)
            if warning := closed_firewall_warning(project, temporary):
                log_warning(props.urn, warning)
        return props

    def delete(self, props: IdentityProps) -> None:
        """Delete what the state lacks: extra firewalls, and a killed run's snapshots and key."""
        if props.access == "public":
            remove_interim_firewall(
                Project(props.cluster_name, client(props.run.account), props.uid)
            )
        remove_snapshots(props.run.account, props.cluster_name, uid=props.uid, urn=props.urn)
        remove_ssh_key(props.run.account, props.cluster_name, props.uid)
        stack = stack_label_in(props.urn)
        TemporaryFirewalls(client(props.run.account), stack, [props.cluster_name]).remove_unneeded()

    def update(self, olds: IdentityProps, news: IdentityProps) -> IdentityProps:
        """Store the new versions, and values such as the uid that an earlier release lacked."""
        recorded = _recorded(self.previewed(olds, news))
        if news.has_private_access:
            add_interim_firewall(Project.of(news.run, news.cluster_name))
        return recorded


class ClusterIdentity(Resource[IdentityProps], life_cycle=ClusterIdentityLifeCycle):
    """
    Stores a cluster's immutable settings and desired versions in the Pulumi state, and rejects
    changes of the immutable settings.
    """

    contract: pulumi.Output[str]
    """The Talos version whose config format the cluster uses. It is set at creation."""
    talos_version: pulumi.Output[str]
    """
    Desired Talos version. It is known in every preview, as are the Kubernetes and Cilium versions.
    """
    kubernetes_version: pulumi.Output[str]
    """Desired Kubernetes version."""
    cilium_version: pulumi.Output[str]
    """Desired Cilium version."""
    admin_cidrs: pulumi.Output[list[str]]
    """
    The CIDRs of the operator's detected public IP addresses. Empty if they were never detected; see
    `detect_admin_cidrs`.
    """
    has_private_access: pulumi.Output[bool]
    """Whether the switch to `api.access: private` has passed its checks."""
    first_generation: pulumi.Output[float | None]
    """
    The value of the setting `credentials.generation` when the cluster was created. None if it was
    1.
    """
    safe_defaults: pulumi.Output[list[str]]
    """The settings that are on if they are not set, such as `talos.diskEncryption`."""
    uid: pulumi.Output[str]
    """Random ID of the cluster. All of the cluster's resources at Hetzner have it as a label."""

    def __init__(
        self, name: str, props: IdentityProps, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__(name, props, opts)
        unknown_if_skipped(self, *ClusterIdentity.__annotations__)
        self.uid = required(self.uid, "outputs for a ClusterIdentity", self.contract)


def _recorded(props: IdentityProps) -> IdentityProps:
    """Detect the admin CIDRs and generate the uid, once: the state then keeps both."""
    admin_cidrs = props.admin_cidrs or ()
    if props.detect_admin_cidrs and not admin_cidrs:
        admin_cidrs = detect_admin_cidrs()
        log_info(
            props.urn,
            f"the firewall allows your address: {', '.join(admin_cidrs)}. To allow other addresses "
            "too, list both them and your address in adminCidrs",
        )
    uid = props.uid or secrets.token_hex(8)
    Handovers.of(props).record_uid(uid)
    return replace(props, admin_cidrs=admin_cidrs, uid=uid)
