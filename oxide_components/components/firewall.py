"""Declares one Hetzner firewall for the control planes and one for the workers."""

from collections.abc import Sequence
from functools import partial
from typing import Unpack

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.common.facts import naming
from oxide_components.common.facts.firewall_rules import (
    PLACEHOLDER,
    Rule,
    rules_for,
    with_current,
    without_empty,
)
from oxide_components.engine.component import apply_all, with_run_error
from oxide_components.engine.stack_traces import without_stack_traces
from oxide_components.errors import refuse
from oxide_components.settings.checks.firewall import admin_cidr_problems, too_many
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.outputs import input_of
from oxide_components.settings.schema.settings import ExtraRule, Role

from .arguments.given import NO_ARGS, given_arguments
from .arguments.spec_types import FirewallSpec
from .base.part import Part
from .guards.moved import refuse_if_moved


class Firewall(Part):
    """
    One Hetzner firewall for the control planes and one for the workers.

        firewall = Firewall("firewall", admin_cidrs=["203.0.113.7/32"])

    Its children are declared when `CiliumRelease` completes the cluster.

    Hetzner firewalls do not filter the private network.
    """

    type_token = naming.TYPE_FIREWALL

    control_plane_id: pulumi.Output[int]
    """ID of the control planes' firewall."""
    worker_id: pulumi.Output[int]
    """ID of the workers' firewall."""

    @without_stack_traces
    def __init__(
        self,
        name: str,
        args: FirewallSpec = NO_ARGS,
        opts: pulumi.ResourceOptions | None = None,
        **keywords: Unpack[FirewallSpec],
    ) -> None:
        spec = given_arguments(f"Firewall {name}", args, keywords, standalone_key="cluster_name")
        super().__init__(name, opts, spec)

    def declare(
        self,
        config: ClusterConfig,
        admin_cidrs: pulumi.Input[Sequence[str]],
        current: pulumi.Input[str],
    ) -> None:
        """
        Declare the two firewalls. For Oxide's internal use.

        `current` is the CIDR of the machine that runs Pulumi, or "". It is allowed in addition to
        `admin_cidrs`.
        """
        extra = input_of(config.firewall, lambda firewall: firewall.rules)

        def firewall(role: Role) -> pulumi.Output[int]:
            rules_of_role = with_run_error(partial(_rules, role, config))
            rules = apply_all(rules_of_role, admin_cidrs, extra, current)
            return self._firewall(role, config.cluster_name, rules)

        self.control_plane_id = firewall("controlPlane")
        self.worker_id = firewall("worker")
        self.register_outputs(
            {"control_plane_id": self.control_plane_id, "worker_id": self.worker_id}
        )

    def _firewall(
        self, role: Role, cluster: str, rules: pulumi.Output[list[hcloud.FirewallRuleArgs]]
    ) -> pulumi.Output[int]:
        label = naming.ROLE_WORKER if role == "worker" else naming.ROLE_CONTROL_PLANE
        firewall: pulumi.CustomResource = hcloud.Firewall(
            f"{self.pulumi_resource_name}-{label}",
            name=f"{cluster}-{label}",
            labels=naming.labels(cluster, role=label),
            rules=rules,
            opts=self.child_options(),
        )
        refuse_if_moved(self, firewall, f"{cluster}-{label}")
        return firewall.id.apply(int)


def _rules(
    role: Role,
    config: ClusterConfig,
    admin_cidrs: Sequence[str],
    extra: Sequence[ExtraRule],
    current: str,
) -> list[hcloud.FirewallRuleArgs]:
    """Return a role's rules. Raises ConfigError for invalid CIDRs, and for too many rules."""
    # In the preview of a new cluster, the detected CIDRs can be an empty list.
    if admin_cidrs:
        allowed = [*admin_cidrs, current] if current else admin_cidrs
        refuse("Firewall", admin_cidr_problems(allowed, allow_public=config.api.allow_public))
    # Without workers, the control planes run the workloads.
    runs_workloads = role == "worker" or not config.worker_count
    ports = config.firewall.worker_ports if runs_workloads else ()
    own_extra = [entry.rule for entry in extra if entry.is_for(role)]
    rules = rules_for(role, admin_cidrs, ports, own_extra)
    if current:
        rules = with_current(role, rules, current)
    elif config.has_private_access:
        rules = [*without_empty(rules), PLACEHOLDER]
    refuse("Firewall", too_many(role, rules))
    return [_rule_args(rule) for rule in rules]


def _rule_args(rule: Rule) -> hcloud.FirewallRuleArgs:
    # The hcloud provider rejects empty values, so pass None instead.
    return hcloud.FirewallRuleArgs(
        direction=rule.direction,
        protocol=rule.protocol,
        port=rule.port or None,
        source_ips=rule.source_ips or None,
        destination_ips=rule.destination_ips or None,
        description=rule.description or None,
    )
