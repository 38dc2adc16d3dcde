"""
Decides whether a problem rejects a run, is shown as a warning, or is left out.

A check only says what it knows, with the `Level` of its `Problem`. It never asks whether the value
is new.
"""

import hashlib
import logging
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import NamedTuple

from oxide_components.errors import ATTENTION, ONLY_NEW, WARNING, Problem

History = Sequence[str] | None
"""The `fingerprints` of the problems that a cluster already has. None if it may have any."""

SERVER_NEED = "server"
VALUE_NEED = "value"
"""Begins the entries of `unless_recorded`. By itself, it marks a history that has these entries."""
VALUE_NEED_2 = "value2"
"""
The same for the checks that 0.16.0 has added. An older history has `VALUE_NEED` but none of their
entries, so its recorded values would look new. Each release with such checks needs its own marker.
"""
_VALUE_NEEDS = (VALUE_NEED, VALUE_NEED_2)


class Verdict(NamedTuple):
    errors: list[Problem]
    warnings: list[Problem]


def judge(problems: Iterable[Problem], history: History) -> Verdict:
    distinct = list(dict.fromkeys(problems))
    before = Counter(history or ())
    added = Counter(fingerprints(distinct)) - before
    verdict = Verdict([], [])
    for problem in distinct:
        key = fingerprint(problem)
        is_certainly_new = history is not None and key not in before
        if problem.level == "refused" or (problem.level == ONLY_NEW and is_certainly_new):
            verdict.errors.append(problem)
        elif problem.level == ATTENTION:
            verdict.warnings.append(problem)
        elif key in added:
            verdict.warnings.append(replace(problem, level=WARNING))
        if history is not None and not before.keys() >= set(problem.blocks):
            verdict.errors.append(problem)
    return verdict


def need(*parts: object) -> str:
    """Return the history's entry for one of `settings.needs`."""
    return ":".join(map(str, parts))


def is_new_need(entry: str, recorded: Sequence[str]) -> bool:
    """
    Return whether this update adds a need.

    Without a record, as in a restore into a new stack, only a missing server is surely new.
    """
    marker, _, digest = entry.partition(":")
    if marker in _VALUE_NEEDS and marker not in recorded:
        return False
    # The same value was only a warning, for example under an older Kubernetes.
    if marker == VALUE_NEED_2 and digest in recorded:
        return False
    return entry not in recorded if recorded else entry.startswith(need(SERVER_NEED, ""))


def unless_recorded(problem: Problem, marker: str = VALUE_NEED) -> Problem:
    """Reject a value that no resource checks, unless the cluster's history already has it."""
    return replace(problem, level=ONLY_NEW, blocks=(need(marker, fingerprint(problem)),))


def value_needs(problems: Iterable[Problem]) -> list[str]:
    """Return the history's entries for the problems that `unless_recorded` has made."""
    entries = (*problem.blocks for problem in problems)
    return [*_VALUE_NEEDS, *(entry for entry in entries if entry.partition(":")[0] in _VALUE_NEEDS)]


def assumed_history(*, may_exist: bool, is_restore: bool = False) -> History:
    """Stand in for a missing record. A restore continues a cluster that ran with unknown values."""
    return None if may_exist or is_restore else ()


def fingerprints(problems: Iterable[Problem]) -> list[str]:
    """Store the result as a secret: a short secret value could be guessed from its fingerprint."""
    return sorted(
        fingerprint(problem) for problem in set(problems) if problem.level in (ONLY_NEW, WARNING)
    )


def fingerprint(problem: Problem) -> str:
    # Ignore list indexes: an entry moves when another one is inserted before it.
    setting = re.sub(r"\[\d+\]", "", problem.setting)
    parts = problem.namespace, setting, problem.evidence or problem.value, problem.reason
    return hashlib.sha256(ascii(parts).encode()).hexdigest()[:16]


@contextmanager
def never_failing() -> Iterator[None]:
    """Wrap or decorate code that only warns, so that unusual input cannot fail the run."""
    try:
        yield
    except Exception as error:
        # The error's text may quote a secret.
        logging.getLogger(__name__).debug("a warning was skipped: %s", type(error).__name__)
