"""Stops a program with unusable or outdated arguments, before its component registers anything."""

from collections.abc import Mapping
from typing import Any

from oxide_components.engine.argument_keys import require_mapping
from oxide_components.engine.component import with_run_error
from oxide_components.errors import MIGRATION, Problem, refuse


def given_arguments(
    title: str, args: Mapping[str, Any] | None, *, standalone_key: str | None = None
) -> Mapping[str, Any]:
    """
    Return `args`, or {} for None. Raises RunError if they are not the arguments of a component.

    The keys are validated once `CiliumRelease` completes the cluster. A program for standalone
    components would fail before that, so `standalone_key`, which they required, is rejected here.
    """
    if args is None:
        return {}
    require_mapping(title, args)
    if standalone_key and standalone_key in args:
        problem = Problem(
            standalone_key, "the argument", "does not exist", f"remove it. {MIGRATION}"
        )
        with_run_error(refuse)(title, [problem])
    return args
