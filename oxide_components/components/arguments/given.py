"""Reads the arguments of a component, which are keywords or one dictionary."""

from collections.abc import Mapping
from typing import Any, Final

import pulumi

from oxide_components.engine.component import with_run_error
from oxide_components.errors import MIGRATION, Problem, refuse

NO_ARGS: Final[Any] = None
"""The default of `args`. If its type were a union with None, mypy would name no misspelled key."""


def given_arguments(
    title: str, args: object, keywords: Mapping[str, Any], *, standalone_key: str | None = None
) -> Mapping[str, Any]:
    """
    Return `args` or `keywords`. Raises RunError if both are given, or `args` is no dictionary.

    The keys are validated once `CiliumRelease` completes the cluster. A program for standalone
    components would fail before that, so `standalone_key`, which they required, is rejected here.
    """
    if args is None:
        return keywords
    if not isinstance(args, Mapping):
        raise pulumi.RunError(
            f"{title}: `args` has the type {type(args).__name__}; pass the arguments as keywords, "
            "and the resource options as `opts=`"
        )
    refuse_keywords(title, keywords, "pass all arguments as keywords, or all in the dictionary")
    if standalone_key and standalone_key in args:
        problem = Problem(
            standalone_key, "the argument", "does not exist", f"remove it. {MIGRATION}"
        )
        with_run_error(refuse)(title, [problem])
    return args


def refuse_keywords(title: str, keywords: Mapping[str, Any], fix: str) -> None:
    """Raise RunError if a component that has `args` also got keywords."""
    if keywords:
        raise pulumi.RunError(
            f"{title}: `args` cannot be combined with keywords ({', '.join(keywords)}); {fix}"
        )
