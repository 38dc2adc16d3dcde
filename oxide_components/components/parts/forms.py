"""Tells the standalone form of a component's arguments from the composed form."""

from collections.abc import Mapping
from typing import Any

import pulumi

from oxide_components.engine.argument_keys import require_mapping
from oxide_components.errors import ConfigError, Problem, listed
from oxide_components.settings.component_arguments import owner_advice


def is_standalone(title: str, args: Mapping[str, Any], composed: Any, standalone: Any) -> bool:
    """
    Return whether `args` are of the TypedDict `standalone`, and not of the TypedDict `composed`.

    Raises RunError with one problem if they mix the keys of both forms.
    """
    require_mapping(title, args)
    of_composed, of_standalone = set(composed.__annotations__), set(standalone.__annotations__)
    only_composed = [key for key in args if key in of_composed - of_standalone]
    only_standalone = [key for key in args if key in of_standalone - of_composed]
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
