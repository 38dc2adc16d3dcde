"""The firewalls of a cluster, one per role."""

from collections.abc import Iterator, Sequence
from typing import NotRequired, TypedDict

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.engine.component import child_options, with_run_error
from oxide_components.errors import WARNING, Problem, refuse, show
from oxide_components.facts import naming
from oxide_components.facts.firewall_rules import (
    DEFAULT_WORKER_INGRESS_PORTS,
    Rule,
    rules_for,
    with_current,
)
from oxide_components.formats.spellings import MAX_PORT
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


class FirewallArgs(TypedDict):
    """Which addresses reach which ports."""

    cluster_name: str
    """Name of the cluster; prefix of the firewalls' names."""
    admin_cidrs: pulumi.Input[Sequence[str]]
    """Addresses that may reach the Talos API (50000) and the Kubernetes API (6443), IPv4 or IPv6."""
    allow_public_api: NotRequired[bool]
    """Whether `admin_cidrs` and `extra_rules` may open these APIs to everybody. Default: false."""
    worker_ingress_ports: NotRequired[Sequence[int]]
    """TCP ports of the workers that anybody may reach. Default: 80 and 443."""
    control_plane_ingress_ports: NotRequired[Sequence[int]]
    """TCP ports of the control planes that anybody may reach. Default: none."""
    extra_rules: NotRequired[Sequence[ExtraRule]]
    """More rules. Default: none."""


class Firewall(pulumi.ComponentResource):
    """
    One firewall for control planes and one for workers, to be attached when a server is created.

    Hetzner firewalls filter public addresses only; traffic in the private network is never touched.
    """

    control_plane_id: pulumi.Output[int]
    """Id of the control planes' firewall."""
    worker_id: pulumi.Output[int]
    """Id of the workers' firewall."""

    def __init__(
        self,
        name: str,
        args: FirewallArgs,
        opts: pulumi.ResourceOptions | None = None,
        *,
        is_validated: bool = False,
        current: str = "",
    ) -> None:
        """
        Args:
            is_validated: Whether the caller has reported risky rules, as `Cluster` does.
            current: The CIDR of this machine, to be allowed in addition to `admin_cidrs`.
        """
        self._current = current
        with_run_error(_refuse_openings)(name, args)
        super().__init__(naming.TYPE_FIREWALL, name, {}, opts)
        for problem in () if is_validated else dict.fromkeys(_risks(args)):
            pulumi.log.warn(problem.as_argument().text(f"Firewall {name}"), self)
        self.control_plane_id = self._create("controlPlane", naming.ROLE_CONTROL_PLANE, args, opts)
        self.worker_id = self._create("worker", naming.ROLE_WORKER, args, opts)
        self.register_outputs(
            {"control_plane_id": self.control_plane_id, "worker_id": self.worker_id}
        )

    def _create(
        self, role: Role, label: str, args: FirewallArgs, opts: pulumi.ResourceOptions | None
    ) -> pulumi.Output[int]:
        def rules(admin_cidrs: Sequence[str]) -> list[hcloud.FirewallRuleArgs]:
            # The provider takes no empty values.
            return [
                hcloud.FirewallRuleArgs(**{key: value or None for key, value in vars(one).items()})
                for one in finished_rules(role, args, admin_cidrs, self._current)
            ]

        cluster = args["cluster_name"]
        made: pulumi.CustomResource = hcloud.Firewall(
            f"{self.pulumi_resource_name}-{label}",
            name=f"{cluster}-{label}",
            labels=naming.labels(cluster, role=label),
            rules=pulumi.Output.from_input(args["admin_cidrs"]).apply(with_run_error(rules)),
            opts=child_options(self, opts),
        )
        return made.id.apply(int)


def finished_rules(
    role: Role, args: FirewallArgs, admin_cidrs: Sequence[str], current: str = ""
) -> list[Rule]:
    """The rules for nodes of a role, once the administrators' ranges are known. ConfigError if they could not have been given like this."""
    # Of a cluster that is yet to be made, a preview may know that there are none so far.
    if admin_cidrs:
        allow_public = args.get("allow_public_api", False)
        allowed = [*admin_cidrs, current] if current else admin_cidrs
        refuse("Firewall", admin_cidr_problems(allowed, allow_public=allow_public))
    extra = [one.rule for one in args.get("extra_rules", ()) if one.is_for(role)]
    found = rules_for(role, admin_cidrs, _ports(role, args).values(), extra)
    found = with_current(role, found, current) if current else found
    refuse("Firewall", too_many(role, found))
    return found


def _ports(role: Role, args: FirewallArgs) -> dict[str, int]:
    """Ports of a role that are open to everybody, by their paths in the arguments."""
    workers = args.get("worker_ingress_ports", DEFAULT_WORKER_INGRESS_PORTS)
    ports = workers if role == "worker" else args.get("control_plane_ingress_ports", ())
    return {f"{role}IngressPorts[{index}]": port for index, port in enumerate(ports)}


def _risks(args: FirewallArgs) -> Iterator[Problem]:
    """Problems under the default tunnel and time server. A firewall cannot see if they apply."""
    extra, allow_public = args.get("extra_rules", ()), args.get("allow_public_api", False)
    if isinstance(admins := args["admin_cidrs"], list | tuple):
        plain = [cidr for cidr in admins if isinstance(cidr, str)]
        found = admin_cidr_problems(plain, allow_public=allow_public)
        yield from (problem for problem in found if problem.level == WARNING)
    for role in ("controlPlane", "worker"):
        yield from firewall_problems(role, (), _ports(role, args), extra, allow_public=allow_public)
        yield from hetzner_firewall_problems(valid_rules(extra, role), VXLAN_PORT, (), None)


def _refuse_openings(name: str, args: FirewallArgs) -> None:
    """Refuses rules that let everybody in by mistake."""
    extra, allow_public = args.get("extra_rules", ()), args.get("allow_public_api", False)
    problems = list(rule_problems(extra))
    for role in ("controlPlane", "worker"):
        ports = {}
        for key, port in _ports(role, args).items():
            if type(port) is int and 1 <= port <= MAX_PORT:
                ports[key] = port
            else:
                fix = f"use a number from 1 to {MAX_PORT}"
                problems.append(Problem(key, show(port), "is not a port", fix))
        problems += firewall_problems(role, (), ports, extra, allow_public=allow_public)
    refuse(f"Firewall {name}", problems)
