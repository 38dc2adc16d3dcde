"""The values from which a `Firewall` declares its resources, and the resulting rules."""

from collections.abc import Sequence
from typing import NotRequired, TypedDict

import pulumi

from oxide_components.common.facts.firewall_rules import (
    DEFAULT_WORKER_INGRESS_PORTS,
    Rule,
    rules_for,
    with_current,
)
from oxide_components.errors import refuse
from oxide_components.settings.checks.firewall import admin_cidr_problems, too_many
from oxide_components.settings.schema.settings import ExtraRule, Role


class FirewallArgs(TypedDict):
    """Use `FirewallSpec` instead. This is the older, standalone form."""

    cluster_name: str
    """Name of the cluster. The names of the firewalls begin with it."""
    admin_cidrs: pulumi.Input[Sequence[str]]
    """IPv4 or IPv6 CIDRs that can reach the Talos API (50000) and the Kubernetes API (6443)."""
    allow_public_api: NotRequired[bool]
    """
    Whether `admin_cidrs`, the ingress ports and `extra_rules` may open the Talos API and the
    Kubernetes API to the internet. Default: false.
    """
    worker_ingress_ports: NotRequired[Sequence[int]]
    """TCP ports of the workers that are open to the internet. Default: 80 and 443."""
    control_plane_ingress_ports: NotRequired[Sequence[int]]
    """TCP ports of the control planes that are open to the internet. Default: none."""
    extra_rules: NotRequired[Sequence[ExtraRule]]
    """Additional firewall rules. Default: none."""


def finished_rules(
    role: Role, args: FirewallArgs, admin_cidrs: Sequence[str], current: str = ""
) -> list[Rule]:
    """
    Return all firewall rules for the control planes or for the workers.

    `admin_cidrs` is the resolved value of `args["admin_cidrs"]`. `current` is the CIDR of the
    machine that runs Pulumi, or "". Raises ConfigError if the CIDRs are invalid or if there are too
    many rules.
    """
    # In the preview of a new cluster, the detected CIDRs can be an empty list.
    if admin_cidrs:
        allow_public = args.get("allow_public_api", False)
        allowed = [*admin_cidrs, current] if current else admin_cidrs
        refuse("Firewall", admin_cidr_problems(allowed, allow_public=allow_public))
    extra = [entry.rule for entry in args.get("extra_rules", ()) if entry.is_for(role)]
    rules = rules_for(role, admin_cidrs, ingress_ports(role, args).values(), extra)
    rules = with_current(role, rules, current) if current else rules
    refuse("Firewall", too_many(role, rules))
    return rules


def ingress_ports(role: Role, args: FirewallArgs) -> dict[str, int]:
    """
    Return the ingress ports of a role. Each key names the port's argument for error messages, such
    as `workerIngressPorts[0]`.
    """
    workers = args.get("worker_ingress_ports", DEFAULT_WORKER_INGRESS_PORTS)
    ports = workers if role == "worker" else args.get("control_plane_ingress_ports", ())
    return {f"{role}IngressPorts[{index}]": port for index, port in enumerate(ports)}
