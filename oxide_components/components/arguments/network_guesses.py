"""
Recognizes the wrong ways in which programs pass an existing Hetzner network.

Each function returns the arguments that were meant, and the problem. Validation goes on with these
arguments, so that `settings/network_advice` can add free CIDRs to the same refusal.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final, NamedTuple

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.errors import Problem
from oxide_components.settings.component_arguments import arguments_of
from oxide_components.settings.permanent import PERMANENT_PATHS

_ID_NAMES: Final = ("id", "network_id", "networkId", "network")


class Meant(NamedTuple):
    args: Mapping[str, Any]
    problem: Problem | None = None


def meant_for_network(title: str, args: Mapping[str, Any]) -> Meant:
    permanent = [
        name
        for name, argument in arguments_of("Network").items()
        if argument.path in PERMANENT_PATHS
    ]
    meant, problem = _with_id(args, "network_id", permanent)
    return Meant(meant, problem and replace(problem, namespace=title))


def meant_for_cluster(title: str, args: Mapping[str, Any]) -> Meant:
    network = args.get("network")
    if isinstance(network, pulumi.ComponentResource):
        raise pulumi.RunError(
            f"{title}:network: the argument is a component, but a Cluster declares its own; "
            'remove the component, and write network={"id": <the ID of your network>}'
        )
    if isinstance(network, Mapping):
        meant, problem = _with_id(network, "id", ["cidr", "control_plane_subnet", "worker_subnet"])
        problem = problem and replace(problem, setting=f"network.{problem.setting}")
        return Meant({**args, "network": meant}, problem)
    others, id_, problem = _without_network(args, "a dictionary")
    return Meant({**others, "network": {"id": id_}}, problem) if problem else Meant(args)


def meant_for_control_plane(args: Mapping[str, Any]) -> tuple[Meant, object]:
    """Return the arguments without the network, and the network's ID."""
    others, id_, problem = _without_network(args, "an oxide.Network")
    line = 'network=oxide.Network("network", {})'
    return Meant(others, problem and replace(problem, replacement=line)), id_


def _without_network(
    args: Mapping[str, Any], expected: str
) -> tuple[Mapping[str, Any], object, Problem | None]:
    key = "network" if args.get("network") is not None else "network_id"
    value = args.get(key)
    if not _is_reference(value):
        return args, None, None
    reason = f"is {_kind_of(value)}, but must be {expected}"
    problem = Problem(key, "the argument", reason if key == "network" else "does not exist")
    return {name: args[name] for name in args if name != key}, _id_of(value), problem


def _with_id(args: Mapping[str, Any], id_name: str, permanent: list[str]) -> Meant:
    keys = [key for key in _ID_NAMES if _is_reference(args.get(key))]
    if len(keys) != 1:
        return Meant(args)
    (key,) = keys
    value = args[key]
    outputs = [name for name in permanent if isinstance(args.get(name), pulumi.Output)]
    outputs = [name for name in outputs if name != id_name]
    if key != id_name:
        problem = Problem(key, "the argument", "does not exist")
    elif _id_of(value) is not value:
        problem = Problem(key, "the argument", f"is {_kind_of(value)}, but must be its ID")
    elif outputs:
        problem = Problem(outputs[0], "the argument", "is an Output, but must be a plain value")
    else:
        return Meant(args)
    others = {name: args[name] for name in args if name not in (key, *outputs)}
    return Meant({**others, id_name: _id_of(value)}, problem)


def _is_reference(value: object) -> bool:
    is_number = isinstance(value, int | str) and str(value).isdecimal()
    return is_number or isinstance(value, pulumi.Output | hcloud.Network | hcloud.GetNetworkResult)


def _id_of(value: object) -> object:
    return value.id if isinstance(value, hcloud.Network | hcloud.GetNetworkResult) else value


def _kind_of(value: object) -> str:
    if isinstance(value, pulumi.Output):
        return "an Output"
    return "an ID" if isinstance(value, int | str) else "a Hetzner network"
