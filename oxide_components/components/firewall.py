"""The `Firewall` component: one Hetzner firewall for control planes and one for workers."""

from collections.abc import Iterator, Sequence
from typing import NotRequired, TypedDict, cast

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.common.facts import naming
from oxide_components.common.facts.firewall_rules import (
    DEFAULT_WORKER_INGRESS_PORTS,
    Rule,
    rules_for,
    with_current,
)
from oxide_components.common.formats.spellings import MAX_PORT
from oxide_components.components.servers.moved import refuse_if_moved
from oxide_components.engine.argument_keys import key_problems
from oxide_components.engine.component import apply_all, with_run_error
from oxide_components.errors import WARNING, Problem, refuse, show
from oxide_components.settings.checks.cilium_conflicts import VXLAN_PORT
from oxide_components.settings.checks.firewall import (
    admin_cidr_problems,
    firewall_problems,
    rule_problems,
    too_many,
    valid_rules,
)
from oxide_components.settings.checks.node_traffic import hetzner_firewall_problems
from oxide_components.settings.schema.settings import ExtraRule, Role

from .parts.forms import is_standalone
from .parts.part import Part
from .parts.spec_types import FirewallSpec


class FirewallArgs(TypedDict):
    """
    The arguments of a standalone `Firewall`. A `Firewall` that you pass to a `ControlPlane` takes
    `FirewallSpec` instead of these arguments.
    """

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


class Firewall(Part):
    """
    One Hetzner firewall for the control planes and one for the workers.

        firewall = Firewall("firewall", {"admin_cidrs": ["203.0.113.7/32"]})

    Hetzner firewalls filter only public IP addresses, not the traffic in the private network.
    """

    control_plane_id: pulumi.Output[int]
    """ID of the control planes' firewall."""
    worker_id: pulumi.Output[int]
    """ID of the workers' firewall."""

    def __init__(
        self,
        name: str,
        args: FirewallSpec,
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        if not is_standalone(f"Firewall {name}", args, FirewallSpec, FirewallArgs):
            super().__init__(naming.TYPE_FIREWALL, name, opts, args)
            return
        explicit = cast(FirewallArgs, args)
        with_run_error(refuse)(f"Firewall {name}", _problems(explicit))
        super().__init__(naming.TYPE_FIREWALL, name, opts)
        for problem in dict.fromkeys(_risks(explicit)):
            pulumi.log.warn(problem.as_argument().text(self.title), self)
        self.declare(explicit)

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
            admin_cidrs: Sequence[str], extra: Sequence[ExtraRule], own: str
        ) -> list[hcloud.FirewallRuleArgs]:
            # The hcloud provider rejects empty values, so pass None instead.
            return [
                hcloud.FirewallRuleArgs(**{key: value or None for key, value in vars(one).items()})
                for one in finished_rules(role, {**args, "extra_rules": extra}, admin_cidrs, own)
            ]

        cluster, admins = args["cluster_name"], pulumi.Output.from_input(args["admin_cidrs"])
        label = naming.ROLE_WORKER if role == "worker" else naming.ROLE_CONTROL_PLANE
        firewall: pulumi.CustomResource = hcloud.Firewall(
            f"{self.pulumi_resource_name}-{label}",
            name=f"{cluster}-{label}",
            labels=naming.labels(cluster, role=label),
            rules=apply_all(rules, admins, args.get("extra_rules", ()), current),
            opts=self._child(),
        )
        refuse_if_moved(self, firewall, f"{cluster}-{label}")
        return firewall.id.apply(int)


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
    extra = [one.rule for one in args.get("extra_rules", ()) if one.is_for(role)]
    rules = rules_for(role, admin_cidrs, _ports(role, args).values(), extra)
    rules = with_current(role, rules, current) if current else rules
    refuse("Firewall", too_many(role, rules))
    return rules


def _ports(role: Role, args: FirewallArgs) -> dict[str, int]:
    """
    Return the ingress ports of a role. Each key names the port's argument for error messages, such
    as `workerIngressPorts[0]`.
    """
    workers = args.get("worker_ingress_ports", DEFAULT_WORKER_INGRESS_PORTS)
    ports = workers if role == "worker" else args.get("control_plane_ingress_ports", ())
    return {f"{role}IngressPorts[{index}]": port for index, port in enumerate(ports)}


def _risks(args: FirewallArgs) -> Iterator[Problem]:
    """
    Yield warnings about risky rules of a standalone `Firewall`.

    The checks assume Cilium's default tunnel port and the default time server, because the
    component does not know the cluster's settings.
    """
    extra, allow_public = args.get("extra_rules", ()), args.get("allow_public_api", False)
    if isinstance(admins := args["admin_cidrs"], list | tuple):
        plain = [cidr for cidr in admins if isinstance(cidr, str)]
        problems = admin_cidr_problems(plain, allow_public=allow_public)
        yield from (problem for problem in problems if problem.level == WARNING)
    for role in ("controlPlane", "worker"):
        yield from firewall_problems(role, (), _ports(role, args), extra, allow_public=allow_public)
        yield from hetzner_firewall_problems(valid_rules(extra, role), VXLAN_PORT, (), None)


def _problems(args: FirewallArgs) -> list[Problem]:
    """
    Return the problems of the arguments, including rules that open an API to the internet by
    mistake.
    """
    extra, allow_public = args.get("extra_rules", ()), args.get("allow_public_api", False)
    spec = "remove cluster_name if you pass this Firewall to a ControlPlane"
    problems = key_problems(args, FirewallArgs, spec)
    if not all(isinstance(rule, ExtraRule) for rule in extra):
        fix = "write each entry as ExtraRule(...)"
        problems.append(Problem("extra_rules", "the list", "has an entry of a different type", fix))
        extra = ()
    problems += rule_problems(extra)
    for role in ("controlPlane", "worker"):
        ports = {}
        for key, port in _ports(role, args).items():
            if type(port) is int and 1 <= port <= MAX_PORT:
                ports[key] = port
            else:
                fix = f"use a number from 1 to {MAX_PORT}"
                problems.append(Problem(key, show(port), "is not a valid port", fix))
        problems += firewall_problems(role, (), ports, extra, allow_public=allow_public)
    return problems
