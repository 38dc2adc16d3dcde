"""`oxide diagnose`: list a cluster's problems, each with the next step to fix it."""

import json
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import asdict

from oxide_components.errors import listed

from .findings.blocked_addresses import with_blocked_addresses
from .findings.cluster import findings, verdict
from .findings.finding import Finding, Severity
from .findings.production import PAGE, Gap, production_gaps, state_backend
from .state.recorded_cluster import recorded_cluster
from .state.stack import PulumiCli
from .survey.cluster import THOROUGH_TIMEOUT, Survey, Topic
from .terminal import spans, wrapped


def diagnose(pulumi: PulumiCli, *, as_json: bool) -> int:
    """
    Print the cluster's problems and warnings, each with its fix. Return the exit code: 0 if the
    cluster is known to be healthy, otherwise 1.
    """
    backend = state_backend(pulumi)
    survey = Survey(recorded_cluster(pulumi, partial=True), THOROUGH_TIMEOUT)
    survey.await_starting_pods()
    found = with_blocked_addresses(survey, findings(survey, pulumi.cluster))
    if as_json:
        print(json.dumps([asdict(one) for one in found], indent=2))
    else:
        gaps = production_gaps(survey.cluster, backend.result(), pulumi.cluster)
        print("\n".join([*_lines(survey, found), *_gap_lines(gaps)]))
    return int(verdict(found) != "healthy")


def _lines(survey: Survey, found: Sequence[Finding]) -> Iterator[str]:
    # Do not wrap these lines, so that commands and errors can be copied and searched for.
    for text, step in grouped(found):
        yield f"{text}\n  -> {step}"
    if verdict(list(found)) == "healthy":
        yield "No problems found."
    checked = [
        "stack state",
        "credentials",
        *(one for one in survey.topics if one not in survey.unknown),
    ]
    yield ""
    yield wrapped(f"Checked: {', '.join(checked)}.")
    if unknown := [one for one in Topic if one in survey.unknown]:
        yield wrapped(f"Not checked: {', '.join(unknown)}.")


def _gap_lines(gaps: Sequence[Gap]) -> Iterator[str]:
    if gaps:
        yield f"\nBefore you use this cluster in production ({PAGE}):"
    yield from (f"{one.name}: {one.risk}\n  -> {one.next_step}" for one in gaps)


def grouped(found: Sequence[Finding]) -> Iterator[tuple[str, str]]:
    """
    Yield (description, suggested next step) for each problem or warning. Findings that differ only
    in the affected node or object are merged into one.
    """
    subjects = defaultdict[tuple[str, str, Severity], list[str]](list)
    for one in found:
        subjects[one.problem, one.next_step, one.severity].append(one.subject)
    for (problem, step, severity), names in subjects.items():
        prefix = "" if severity == Severity.PROBLEM else f"{severity}: "
        yield f"{prefix}{listed(spans(names), 8)}: {problem}", step
