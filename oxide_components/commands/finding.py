"""One result of `oxide status` and `oxide diagnose`."""

from dataclasses import dataclass
from enum import StrEnum


class Severity(StrEnum):
    PROBLEM = "problem"
    UNKNOWN = "unknown"
    """Something could not be checked. The cluster does not count as healthy."""
    WARNING = "warning"
    """Worth knowing. The cluster is healthy nevertheless."""


@dataclass(frozen=True)
class Finding:
    """What is wrong, and what to do about it."""

    subject: str
    """The node, object or part of the cluster."""
    problem: str
    next_step: str
    severity: Severity = Severity.PROBLEM
