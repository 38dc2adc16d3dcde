"""Declares one Hetzner firewall for the control planes and one for the workers."""

from collections.abc import Sequence

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.common.facts import naming
from oxide_components.common.facts.firewall_rules import Rule
from oxide_components.engine.component import apply_all, with_run_error
from oxide_components.engine.stack_traces import without_stack_traces
from oxide_components.settings.schema.settings import ExtraRule, Role

from .arguments.firewall_args import FirewallArgs, finished_rules
from .arguments.spec_types import FirewallSpec
from .base.part import Part
from .guards.moved import refuse_if_moved
from .standalone.firewall import register_standalone
from .standalone.forms import is_composed


class Firewall(Part):
    """
    One Hetzner firewall for the control planes and one for the workers.

        firewall = Firewall("firewall", {"admin_cidrs": ["203.0.113.7/32"]})

    Its children are declared when `CiliumRelease` completes the cluster.

    Hetzner firewalls do not filter the private network.
    """

    _type_token = naming.TYPE_FIREWALL

    control_plane_id: pulumi.Output[int]
    """ID of the control planes' firewall."""
    worker_id: pulumi.Output[int]
    """ID of the workers' firewall."""

    @without_stack_traces
    def __init__(
        self, name: str, args: FirewallSpec, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        if is_composed(f"Firewall {name}", args, FirewallSpec, FirewallArgs):
            super().__init__(name, opts, args)
        else:
            self.declare(register_standalone(self, name, args, opts))

    def declare(self, args: FirewallArgs, current: pulumi.Input[str] = "") -> None:
        """
        Declare the two firewalls. For Oxide's internal use.

        `current` is the CIDR of the machine that runs Pulumi, or "". It is allowed in addition to
        `admin_cidrs`.
        """
        self.control_plane_id = self._firewall("controlPlane", args, current)
        self.worker_id = self._firewall("worker", args, current)
        self.register_outputs(
            {"control_plane_id": self.control_plane_id, "worker_id": self.worker_id}
        )

    def _firewall(
        self, role: Role, args: FirewallArgs, current: pulumi.Input[str]
    ) -> pulumi.Output[int]:
        @with_run_error
        def rules(
            admin_cidrs: Sequence[str], extra: Sequence[ExtraRule], current_cidr: str
        ) -> list[hcloud.FirewallRuleArgs]:
            resolved: FirewallArgs = {**args, "extra_rules": extra}
            return [
                _rule_args(rule)
                for rule in finished_rules(role, resolved, admin_cidrs, current_cidr)
            ]

        cluster = args["cluster_name"]
        admins = pulumi.Output.from_input(args["admin_cidrs"])
        label = naming.ROLE_WORKER if role == "worker" else naming.ROLE_CONTROL_PLANE
        firewall: pulumi.CustomResource = hcloud.Firewall(
            f"{self.pulumi_resource_name}-{label}",
            name=f"{cluster}-{label}",
            labels=naming.labels(cluster, role=label),
            rules=apply_all(rules, admins, args.get("extra_rules", ()), current),
            opts=self.child_options(),
        )
        refuse_if_moved(self, firewall, f"{cluster}-{label}")
        return firewall.id.apply(int)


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
