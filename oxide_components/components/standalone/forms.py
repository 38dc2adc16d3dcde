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


def validated(
    title: str,
    args: Mapping[str, Any],
    standalone: type[_Args],
    check: Callable[[_Args], Iterable[Problem]] = lambda _args: (),
) -> _Args:
    """Return `args` as the TypedDict `standalone`. Raises RunError with all problems."""
    arguments = cast(_Args, args)
    problems = key_problems(args, standalone, _ALTERNATIVES[standalone.__name__])
    with_run_error(refuse)(title, [*problems, *check(arguments)])
    return arguments


def is_composed(title: str, args: Mapping[str, Any], composed: Any, standalone: Any) -> bool:
    """Raises RunError if the arguments mix the keys of both forms."""
    require_mapping(title, args)
    composed_keys = set(composed.__annotations__)
    standalone_keys = set(standalone.__annotations__)
    only_composed = [key for key in args if key in composed_keys - standalone_keys]
    only_standalone = [key for key in args if key in standalone_keys - composed_keys]
    if not only_standalone:
        return True
    is_meant = standalone.__required_keys__ <= args.keys() or len(only_standalone) > max(
        1, len(only_composed)
    )
    if is_meant and not only_composed:
        return False
    if is_meant:
        key, reason = only_composed[0], "is not supported by a standalone component"
        fix = f"remove it, or remove {listed(only_standalone)} to compose the component"
    else:
        key, reason = only_standalone[0], "is only for a standalone component"
        fix = owner_advice().get(key, "remove it")
    raise pulumi.RunError(str(ConfigError([Problem(key, "the argument", reason, fix).text(title)])))
