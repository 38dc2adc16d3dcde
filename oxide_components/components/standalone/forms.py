"""Tells the standalone form of a component's arguments from the composed form."""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, TypeVar, cast

import pulumi

from oxide_components.engine.argument_keys import key_problems, require_mapping
from oxide_components.engine.component import with_run_error
from oxide_components.errors import ConfigError, Problem, listed, refuse
from oxide_components.settings.component_arguments import owner_advice

_Args = TypeVar("_Args")

_ALTERNATIVES: Final = {
    "NetworkArgs": "remove cluster_name and network_zone if you pass this Network to a ControlPlane",
    "FirewallArgs": "remove cluster_name if you pass this Firewall to a ControlPlane",
    "TalosSecretsArgs": "remove config_contract if you pass this TalosSecrets to a ControlPlane",
    "ControlPlaneArgs": "pass the components network, firewall, image and secrets instead",
    "CiliumReleaseArgs": "pass a ControlPlane as control_plane",
}
"""The advice for a missing standalone argument, in case the user meant the composed form."""


def standalone_arguments(
    title: str,
    args: Mapping[str, Any],
    composed: type,
    standalone: type[_Args],
    check: Callable[[_Args], Iterable[Problem]] = lambda _args: (),
    *,
    link: str | None = None,
) -> _Args | None:
    """
    Return the validated `args` if they are of the TypedDict `standalone`, and otherwise None.

    `link` is a key without which the arguments cannot be of the TypedDict `composed`.
    """
    if not _is_standalone(title, args, composed, standalone) and (link is None or link in args):
        return None
    arguments = cast(_Args, args)
    problems = key_problems(args, standalone, _ALTERNATIVES[standalone.__name__])
    with_run_error(refuse)(title, [*problems, *check(arguments)])
    return arguments


def _is_standalone(title: str, args: Mapping[str, Any], composed: Any, standalone: Any) -> bool:
    """Raises RunError if the arguments mix the keys of both forms."""
    require_mapping(title, args)
    composed_keys = set(composed.__annotations__)
    standalone_keys = set(standalone.__annotations__)
    only_composed = [key for key in args if key in composed_keys - standalone_keys]
    only_standalone = [key for key in args if key in standalone_keys - composed_keys]
    if not only_standalone:
        return False
    is_meant = standalone.__required_keys__ <= args.keys() or len(only_standalone) > max(
        1, len(only_composed)
    )
    if is_meant and not only_composed:
        return True
    if is_meant:
        key, reason = only_composed[0], "is not supported by a standalone component"
        fix = f"remove it, or remove {listed(only_standalone)} to compose the component"
    else:
        key, reason = only_standalone[0], "is only for a standalone component"
        fix = owner_advice().get(key, "remove it")
    raise pulumi.RunError(str(ConfigError([Problem(key, "the argument", reason, fix).text(title)])))
