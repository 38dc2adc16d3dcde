"""Reports an update that did not finish as one finding, which includes its consequences."""

from collections import defaultdict
from collections.abc import Sequence
from typing import Final

from oxide_components.cluster.nodes.view import Power
from oxide_components.cluster.state.last_update import LastUpdate
from oxide_components.commands.survey.cluster import Survey
from oxide_components.commands.survey.nodes import NodeReport
from oxide_components.commands.terminal import spans
from oxide_components.errors import listed

from .finding import Consequence, Finding
from .hetzner import is_unrecorded

_MOST_DETAILS: Final = 3

_REFUSED_ORDER: Final = (
    "After Hetzner's error resource_unavailable, first add a server type with the same "
    "architecture and at least as much memory to fallbackServerTypes, or to a pool's own list if "
    "it has one. After resource_limit_exceeded, request a higher quota in the Hetzner Console, or "
    "use fewer nodes. For its other errors, see docs/troubleshooting.md#pulumi-up-fails"
)
"""Pulumi records no error for an order that Hetzner refuses, and calls no error hook."""


def with_last_update(
    survey: Survey, findings: Sequence[Finding], before_refresh: str | None = None
) -> list[Finding]:
    """If the last update did not finish, put that first, in place of its consequences."""
    consequences = [finding for finding in findings if isinstance(finding, Consequence)]
    update = survey.cluster.last_update
    is_created = bool(survey.cluster.outputs["kubeconfig"])
    if is_created and not (update.is_unfinished or (update.lacks_versions and consequences)):
        return list(findings)
    if is_created or update.pending or update.errors:
        subject = "last update"
        cause = _cause(update)
    else:
        subject = "cluster"
        cause = "its creation has not finished"
    problem = ". ".join(filter(None, [cause, _progress(survey), _details(consequences)]))
    others = [finding for finding in findings if not isinstance(finding, Consequence)]
    return [Finding(subject, problem, _next_step(survey)).after(before_refresh), *others]


def _cause(update: LastUpdate) -> str:
    causes = [f"failed at {name}: {error}" for name, error in update.errors.items()]
    if update.pending:
        causes.insert(0, f"is changing {listed(update.pending)}, or was killed")
    elif update.interrupted:
        causes.insert(0, f"was interrupted at {listed(spans(update.interrupted))}")
    return "; ".join(causes) or "did not finish"


def _progress(survey: Survey) -> str:
    nodes = [report for report in survey.nodes if report.recorded]
    up_to_date = sum(map(_is_up_to_date, nodes))
    return f"Nodes up to date: {up_to_date} of {len(nodes)}" if nodes else ""


def _is_up_to_date(report: NodeReport) -> bool:
    if not report.recorded or report.recorded.is_new or report.recorded.is_pending:
        return False
    if report.observed.config is None:
        return not report.recorded.outstanding
    return not report.drift


def _details(consequences: Sequence[Finding]) -> str:
    subjects = defaultdict[str, list[str]](list)
    for finding in consequences:
        subjects[finding.problem].append(finding.subject)
    details = [f"{listed(spans(names))}: {problem}" for problem, names in subjects.items()]
    if len(details) > _MOST_DETAILS + 1:
        details[_MOST_DETAILS:] = [f"{len(details) - _MOST_DETAILS} more"]
    return "; ".join(details)


def _next_step(survey: Survey) -> str:
    update = survey.cluster.last_update
    if update.pending:
        return "if it is still running, wait for it; otherwise run `oxide recover`"
    command = "`pulumi up`"
    if _has_unrecorded_objects(survey):
        command = "`oxide recover`"
    elif survey.cluster.installed_releases & set(survey.incomplete_releases or ()):
        command = "`pulumi up --refresh`"
    if update.errors:
        step = f"fix the cause, or revert your change to the settings. Then run {command}"
    elif update.interrupted:
        return f"run {command}, which resumes it"
    else:
        step = f"run {command}, which resumes it or reports the cause"
    return f"{step}. {_REFUSED_ORDER}" if _lacks_servers(survey) else step


def _has_unrecorded_objects(survey: Survey) -> bool:
    if survey.servers and survey.servers.unrecorded:
        return True
    return any(is_unrecorded(survey, report) for report in survey.nodes)


def _lacks_servers(survey: Survey) -> bool:
    """The state lists the nodes only once the control planes have their primary IPs."""
    return not survey.nodes or any(report.observed.power == Power.GONE for report in survey.nodes)
