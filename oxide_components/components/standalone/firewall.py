"""Validates and registers a standalone `Firewall`."""

from collections.abc import Iterator, Mapping

import pulumi

from oxide_components.common.formats.spellings import MAX_PORT
from oxide_components.components.arguments.firewall_args import FirewallArgs, ingress_ports
from oxide_components.components.base.part import Part
from oxide_components.errors import Problem
from oxide_components.redaction import show
from oxide_components.settings.checks.cilium_conflicts import VXLAN_PORT
from oxide_components.settings.checks.firewall import (
    admin_cidr_problems,
    firewall_problems,
    rule_problems,
    valid_rules,
)
from oxide_components.settings.checks.node_traffic import hetzner_firewall_problems
from oxide_components.settings.policy import only_warns
from oxide_components.settings.schema.settings import ExtraRule

from .forms import validated


def register_standalone(
    firewall: Part, name: str, given: Mapping[str, object], opts: pulumi.ResourceOptions | None
) -> FirewallArgs:
    """Register the component, and return its validated arguments."""
    args = validated(f"Firewall {name}", given, FirewallArgs, _argument_problems)
    Part.__init__(firewall, name, opts)
    for problem in dict.fromkeys(_risks(args)):
        pulumi.log.warn(problem.as_argument().text(firewall.title), firewall)
    return args


@only_warns
def _risks(args: FirewallArgs) -> Iterator[Problem]:
    """
    Yield warnings about risky rules of a standalone `Firewall`.

    The checks assume Cilium's default tunnel port and the default time server, because the
    component does not know the cluster's settings.
    """
    extra = args.get("extra_rules", ())
    allow_public = args.get("allow_public_api", False)
    if isinstance(admins := args["admin_cidrs"], list | tuple):
        plain = [cidr for cidr in admins if isinstance(cidr, str)]
        problems = admin_cidr_problems(plain, allow_public=allow_public)
        yield from (problem for problem in problems if problem.is_warning)
    for role in ("controlPlane", "worker"):
        yield from firewall_problems(
            role, (), ingress_ports(role, args), extra, allow_public=allow_public
        )
        yield from hetzner_firewall_problems(valid_rules(extra, role), VXLAN_PORT, (), None)


def _argument_problems(args: FirewallArgs) -> list[Problem]:
    """
    Return the problems of the arguments, including rules that open an API to the internet by
    mistake.
    """
    extra = args.get("extra_rules", ())
    allow_public = args.get("allow_public_api", False)
    problems = []
    if not all(isinstance(rule, ExtraRule) for rule in extra):
        fix = "write each entry as ExtraRule(...)"
        problems.append(Problem("extra_rules", "the list", "has an entry of a different type", fix))
        extra = ()
    problems += rule_problems(extra)
    for role in ("controlPlane", "worker"):
        ports = {}
        for key, port in ingress_ports(role, args).items():
            if type(port) is int and 1 <= port <= MAX_PORT:
                ports[key] = port
            else:
                fix = f"use a number from 1 to {MAX_PORT}"
                problems.append(Problem(key, show(port), "is not a valid port", fix))
        problems += firewall_problems(role, (), ports, extra, allow_public=allow_public)
    return problems
