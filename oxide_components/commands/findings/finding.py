"""The `Finding` type: one problem or warning that `oxide status` and `oxide diagnose` report."""

from dataclasses import dataclass, replace
from enum import StrEnum

from oxide_components.commands.output.streams import publishable


class Severity(StrEnum):
    PROBLEM = "problem"
    UNKNOWN = "unknown"
    """Something could not be checked. The cluster does not count as healthy."""
    WARNING = "warning"
    """The finding deserves attention, but the cluster still counts as healthy."""


@dataclass(frozen=True)
class Finding:
    """A problem in the cluster, and the next step to fix it."""

    subject: str
    """The affected node, object or part of the cluster."""
    problem: str
    """The only field that may quote an error, because only this one is masked."""
    next_step: str
    severity: Severity = Severity.PROBLEM

    def masked(self) -> Finding:
        return replace(self, problem=publishable(self.problem))

    def after(self, command: str | None) -> Finding:
        """Return the finding with a command that has to precede its next step, if there is one."""
        if not command:
            return self
        return replace(self, next_step=f"first run `{command}`, then {self.next_step}")

    def as_consequence(self, *, when: bool) -> Finding:
        return Consequence(**vars(self)) if when else self


class Consequence(Finding):
    """A finding that needs no fix of its own if the last update did not finish."""
