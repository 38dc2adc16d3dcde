"""
Reports unknown and missing keys in the `args` dictionary of a component. Python does not check the
keys of a TypedDict at run time.
"""

import difflib
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any

import pulumi

from oxide_components.errors import Problem


def require_mapping(title: str, args: object) -> None:
    """Raise RunError if `args` is not a dictionary, as when `opts` is passed in its place."""
    if not isinstance(args, Mapping):
        raise pulumi.RunError(
            f"{title}: `args` has the type {type(args).__name__}; pass a dictionary of arguments, "
            "or {} for the defaults"
        )


def unknown_arguments(
    given: Iterable[str], known: Collection[str], fixes: Mapping[str, str] | None = None
) -> Iterator[Problem]:
    """
    Yield a `Problem` for each argument name in `given` that is not in `known`.

    `fixes` maps known mistakes to specific advice. For any other wrong name, the advice suggests a
    similar valid name, or lists all valid names.
    """
    for name in (str(key) for key in given if key not in known):
        similar = difflib.get_close_matches(name, known, n=1, cutoff=0.75)
        fix = f"did you mean {similar[0]}?" if similar else f"use {', '.join(sorted(known))}"
        yield Problem(name, "the argument", "does not exist", (fixes or {}).get(name, fix))


def missing_arguments(
    args: Mapping[str, Any], kind: Any, fix: str = "set it", prefix: str = ""
) -> Iterator[Problem]:
    """Report each required key of the TypedDict `kind` that `args` lacks."""
    for name in sorted(kind.__required_keys__):
        if args.get(name) is None:
            yield Problem(f"{prefix}{name}", "the argument", "is missing", fix)


def key_problems(args: Mapping[str, Any], kind: Any, alternative: str = "") -> list[Problem]:
    """
    Return a `Problem` for each key of `args` that the TypedDict `kind` does not define, and for
    each required key that is missing.

    If `alternative` is given, the advice for a missing key reads "set it, or <alternative>".
    """
    return [
        *unknown_arguments(args, kind.__required_keys__ | kind.__optional_keys__),
        *missing_arguments(args, kind, f"set it, or {alternative}" if alternative else "set it"),
    ]
