"""Runs the comparison for `oxide diagnose`, `status` and `reconnect`. It changes nothing."""

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, replace

from oxide_components.clients.hetzner.billing import Billing
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.cluster.storage.bindings import reservable_losses
from oxide_components.cluster.storage.restore_stop import lost_objects
from oxide_components.cluster.storage.volumes import unattributed_volumes
from oxide_components.commands.findings.finding import Finding, Severity
from oxide_components.commands.survey.cluster import THOROUGH_TIMEOUT, Survey, Topic
from oxide_components.commands.survey.comparison import StackComparison, can_compare
from oxide_components.commands.survey.deadlines import TimedApi
from oxide_components.commands.survey.outdated_workers import (
    last_restore,
    outdated_workers,
    running_nodes,
)
from oxide_components.errors import OxideError

from .attachments import attachment_findings
from .balancers import balancer_findings
from .claims import claim_findings
from .inheritance import inheritance_findings
from .pending import pending_findings
from .released import may_have_unused, unused_findings
from .services import service_findings
from .workers import worker_findings


@dataclass(frozen=True, kw_only=True)
class Mismatches:
    findings: Sequence[Finding] = ()
    before_refresh: str | None = None
    """The command without which a refresh could give a PVC an empty volume, or stall."""
    unattributed: Sequence[str] = ()
    """The IDs of the volumes that could not be checked, because they may be another cluster's."""


def check_mismatches(survey: Survey) -> Mismatches:
    """Also record in the survey whether the mismatches could be checked."""
    if not can_compare(survey.cluster):
        return Mismatches(findings=_worker_findings(survey))
    survey.topics.append(Topic.MISMATCHES)
    try:
        comparison = StackComparison.of(survey.cluster, _ready_api(survey))
        mismatches = lasting_mismatches(comparison, _all_findings)
        reported = {finding.subject for finding in mismatches.findings}
        unused = unused_findings(comparison, _billing(survey), reported)
        return replace(mismatches, findings=[*mismatches.findings, *unused])
    except OxideError as error:
        survey.unknown[Topic.MISMATCHES] = str(error)
        return Mismatches()


def brief_findings(survey: Survey) -> list[Finding]:
    """Return the part that `oxide status` reports. It compares no cluster that has none of it."""
    findings = _worker_findings(survey)
    billing = _billing(survey)
    if not (can_compare(survey.cluster) and billing and survey.ready_api_servers):
        return findings
    try:
        api = _ready_api(survey)
        if may_have_unused(api, billing):
            findings += unused_findings(StackComparison.of(survey.cluster, api), billing)
    except OxideError as error:
        survey.unknown[Topic.PRICES] = f"unused volumes: {error}"
    return findings


def _findings(comparison: StackComparison) -> list[Finding]:
    workers = comparison.outdated_workers.values()
    return [
        *worker_findings(workers, comparison.restore, can_reconnect=True),
        *inheritance_findings(comparison),
        *attachment_findings(comparison),
        *claim_findings(comparison),
        *balancer_findings(comparison),
    ]


def _all_findings(comparison: StackComparison) -> list[Finding]:
    """Add what `oxide reconnect` does not wait for."""
    findings = [
        *_findings(comparison),
        *service_findings(comparison),
        *pending_findings(comparison),
    ]
    return [*findings, *_stop_findings(comparison, {finding.subject for finding in findings})]


def _stop_findings(comparison: StackComparison, reported: Collection[str]) -> Iterator[Finding]:
    """Name the rest of what stops the updates, such as a volume that a bastion host has."""
    for lost in lost_objects(comparison):
        if lost.subject not in reported:
            problem = "may have lost its PVC or Service in the restore, so updates stop"
            step = f"run `{comparison.command}` (docs/restore.md#after-a-restore)"
            yield Finding(lost.subject, problem, step, Severity.WARNING)


def lasting_mismatches(
    comparison: StackComparison, find: Callable[[StackComparison], list[Finding]] = _findings
) -> Mismatches:
    """Ask Hetzner before and after Kubernetes, so that a concurrent change is no mismatch."""
    suspects = {(finding.subject, finding.problem) for finding in find(comparison)}
    if suspects:
        comparison = comparison.with_current_hetzner()
    current = find(comparison)
    is_outdated = any(not worker.error for worker in comparison.outdated_workers.values())
    is_due = is_outdated or (suspects and reservable_losses(comparison))
    return Mismatches(
        findings=[finding for finding in current if (finding.subject, finding.problem) in suspects],
        before_refresh=comparison.command if is_due else None,
        unattributed=unattributed_volumes(comparison),
    )


def _worker_findings(survey: Survey) -> list[Finding]:
    """Do not wait for the nodes that other findings already report as down or silent."""
    if not (survey.servers and survey.ready_api_servers):
        return []
    restore = last_restore(survey.cluster, survey.servers.by_node)
    if restore is None:
        return []
    registered = {node.name for node in survey.nodes if node.observed.node}
    nodes = running_nodes(survey.cluster, survey.servers.by_node, registered)
    up = {node.name for node in survey.nodes if node.is_ready and not node.observed.talos_error}
    workers = outdated_workers(survey.cluster, (node for node in nodes if node.name in up), restore)
    can_reconnect = can_compare(survey.cluster)
    return list(worker_findings(workers.values(), restore, can_reconnect=can_reconnect))


def _billing(survey: Survey) -> Billing | None:
    return survey.catalogue.billing if survey.catalogue else None


def _ready_api(survey: Survey) -> KubernetesApi:
    if not (survey.servers and survey.servers.by_node):
        raise OxideError("the servers are unknown")
    if not survey.ready_api_servers:
        raise OxideError("the Kubernetes API does not answer")
    kubeconfig = survey.cluster.outputs["kubeconfig"]
    return TimedApi(kubeconfig, 6 * THOROUGH_TIMEOUT, survey.ready_api_servers)
