"""Keeps the advice for a running cluster from changing a setting that is marked `PERMANENT`."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from oxide_components.errors import Problem

from .schema.declaration import PERMANENT, Setting, settings_of
from .schema.settings import Settings


def _permanent_paths(settings: Iterable[Setting], prefix: str = "") -> Iterator[str]:
    for setting in settings:
        if PERMANENT in setting.notes:
            yield prefix + setting.key
        yield from _permanent_paths(setting.members, f"{prefix}{setting.key}.")


PERMANENT_PATHS: Final = frozenset(_permanent_paths(settings_of(Settings)))


def for_running_cluster(problem: Problem) -> Problem:
    """Return a problem with a fix that a running cluster can follow."""
    if problem.running_fix:
        if problem.correction and problem.correction[0] in PERMANENT_PATHS:
            problem = replace(problem, correction=None)
        return replace(problem, fix=problem.running_fix)
    if problem.setting not in PERMANENT_PATHS:
        return problem
    if problem.namespace or problem.is_erasable:
        # Pulumi does not pass the value as it is written in the stack file.
        return replace(problem, fix=if_created_with(problem.fix))
    fix = "only a new cluster can change it"
    if problem.level == "refused":
        fix += ", so restore the value of the last update"
    return replace(problem, fix=fix, correction=None, replacement="")


def if_created_with(fix: str) -> str:
    """Qualify the fix for a misplaced or misspelled key of a permanent setting."""
    return f"remove it, unless the cluster was created with this value. If it was: {fix}"
