"""`oxide diagnose`: list a cluster's problems, each with the next step to fix it."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import asdict
from typing import Final

from oxide_components.cluster.storage.bindings import PAGE as VOLUMES_PAGE
from oxide_components.errors import listed

from .findings.blocked_addresses import with_blocked_addresses
from .findings.cluster import findings, verdict
from .findings.finding import Finding, Severity
from .findings.mismatches.check import Mismatches, check_mismatches
from .findings.production import PAGE, Gap, production_gaps, state_backend
from .findings.room import room_findings
from .output.streams import print_json
from .report_blocks import Line, Styled, Tone
from .state.recorded_cluster import recorded_cluster
from .state.stack import PulumiCli, warn_of_unfinished_clusters
from .survey.cluster import THOROUGH_TIMEOUT, Survey, Topic
from .terminal import print_report, spans

_TONES: Final = {
    Severity.PROBLEM: Tone.HARM,
    Severity.UNKNOWN: Tone.WARNING,
    Severity.WARNING: Tone.WARNING,
}


def diagnose(pulumi: PulumiCli, *, as_json: bool) -> int:
    """
    Print the cluster's problems and warnings, each with its fix. Return the exit code: 0 if the
    cluster is known to be healthy, otherwise 1.
    """
    backend = state_backend(pulumi)
    cluster = recorded_cluster(pulumi, partial=True)
    warn_of_unfinished_clusters(pulumi, cluster.state)
    survey = Survey(cluster, THOROUGH_TIMEOUT)
    survey.await_starting_pods()
    mismatches = check_mismatches(survey)
    further_findings = [*mismatches.findings, *room_findings(survey)]
    all_findings = findings(survey, pulumi.cluster, further_findings, mismatches.before_refresh)
    all_findings = with_blocked_addresses(survey, all_findings)
    all_findings = [finding.masked() for finding in all_findings]
    if as_json:
        print_json([asdict(finding) for finding in all_findings])
    else:
        gaps = production_gaps(survey.cluster, backend.result(), pulumi.cluster)
        print_report(
            [*_lines(survey, all_findings), *unattributed_lines(mismatches), *_gap_lines(gaps)]
        )
    return int(verdict(all_findings) != "healthy")


def _lines(survey: Survey, all_findings: Sequence[Finding]) -> Iterator[Line]:
    yield from findings_with_fixes(all_findings)
    if verdict(list(all_findings)) == "healthy":
        yield Line(Styled("No problems found.", Tone.HEALTHY, bold=True))
    checked = [
        "stack state",
        "credentials",
        *(topic for topic in survey.topics if topic not in survey.unknown),
    ]
    yield Line()
    yield Line(Styled("Checked:", bold=True), f" {', '.join(checked)}.", always_wrap=True)
    if unknown := [topic for topic in Topic if topic in survey.unknown]:
        title = Styled("Not checked:", Tone.WARNING, bold=True)
        yield Line(title, f" {', '.join(unknown)}.", always_wrap=True)


def unattributed_lines(mismatches: Mismatches) -> Iterator[Line]:
    if mismatches.unattributed:
        yield Line(
            Styled("Not checked:", Tone.WARNING, bold=True),
            f" the detached volumes {listed(mismatches.unattributed)}, whose labels identify no cluster "
            f"({VOLUMES_PAGE}).",
            always_wrap=True,
        )


def _gap_lines(gaps: Sequence[Gap]) -> Iterator[Line]:
    if gaps:
        yield Line()
        yield Line(Styled(f"Before you use this cluster in production ({PAGE}):", bold=True))
    for gap in gaps:
        yield Line(Styled(f"{gap.name}:", Tone.WARNING), f" {gap.risk}")
        yield _fix(gap.next_step)


def findings_with_fixes(all_findings: Sequence[Finding]) -> Iterator[Line]:
    for subject, problem, step in grouped(all_findings):
        yield Line(subject, f" {problem}")
        yield _fix(step)


def _fix(step: str) -> Line:
    return Line(f"  -> {step}", indent=5)


def grouped(all_findings: Sequence[Finding]) -> Iterator[tuple[Styled, str, str]]:
    """
    Yield (subject, problem, suggested next step) for each problem or warning. Findings that differ
    only in the affected node or object are merged into one.
    """
    subjects = defaultdict[tuple[str, str, Severity], list[str]](list)
    for finding in all_findings:
        subjects[finding.problem, finding.next_step, finding.severity].append(finding.subject)
    for (problem, step, severity), names in subjects.items():
        prefix = "" if severity == Severity.PROBLEM else f"{severity}: "
        subject = Styled(f"{prefix}{listed(spans(names), 8)}:", _TONES[severity], bold=True)
        yield subject, problem, step
