"""Reports unknown arguments of a component. Python does not check a TypedDict at run time."""

import difflib
from collections.abc import Collection, Iterable, Iterator, Mapping

from oxide_components.errors import Problem


def unknown_arguments(
    given: Iterable[str], known: Collection[str], fixes: Mapping[str, str]
) -> Iterator[Problem]:
    """
    Yield a `Problem` for each argument name in `given` that is not in `known`.

    `fixes` maps known mistakes to specific advice. For any other wrong name, the advice suggests a
    similar valid name, or lists all valid names.
    """
    for name in (str(key) for key in given if key not in known):
        similar = difflib.get_close_matches(name, known, n=1, cutoff=0.75)
        fix = f"did you mean {similar[0]}?" if similar else f"use {', '.join(sorted(known))}"
        yield Problem(name, "the argument", "does not exist", fixes.get(name, fix))
