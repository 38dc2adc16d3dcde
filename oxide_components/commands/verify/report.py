"""The report of `oxide verify`, as text or JSON. It has no secrets."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace

from oxide_components.commands.diagnose import findings_with_fixes
from oxide_components.commands.findings.finding import Finding
from oxide_components.commands.output.streams import publishable
from oxide_components.commands.report_blocks import Block, Line, Styled, Table, Tone
from oxide_components.commands.terminal import spans
from oxide_components.errors import listed
from oxide_components.messages.redaction import without_credentials

from .checks import Check, Result, Status


@dataclass
class Report:
    cluster: str
    spell: Callable[[str], str]
    """Completes the commands in a fix."""
    results: dict[Check, Result] = field(default_factory=dict)
    nodes: Sequence[Mapping[str, str | None]] = ()

    def add(self, *results: Result) -> None:
        """Add results. The first result of a check counts, so a skipped check stays skipped."""
        for result in results:
            findings = [self._shown(finding) for finding in result.findings]
            subjects = listed(spans(dict.fromkeys(finding.subject for finding in findings)))
            reason = publishable(self.spell(result.summary))
            summary = without_credentials(": ".join(filter(None, (reason, subjects))))
            shown = replace(result, summary=summary, findings=findings)
            self.results.setdefault(result.check, shown)

    @property
    def verdict(self) -> str:
        """One of "passed", "failed" and "incomplete": a requested check could not be completed."""
        if any(result.status == Status.FAILED for result in self.results.values()):
            return "failed"
        has_findings = any(result.findings for result in self.results.values())
        return "incomplete" if has_findings else "passed"

    def as_data(self) -> dict[str, object]:
        checks = [asdict(self.results[check]) for check in Check]
        data = {"cluster": self.cluster, "result": self.verdict, "checks": checks}
        return {**data, "nodes": self.nodes}

    def blocks(self) -> Iterator[Block]:
        results = [self.results[check] for check in Check]
        rows = (
            (result.check, Styled(result.status, _tone(result)), result.summary)
            for result in results
        )
        yield Table([("CHECK", "RESULT", "DETAILS"), *rows])
        yield Line()
        cells = ([value or "?" for value in node.values()] for node in self.nodes)
        yield Table([("NODE", "TALOS", "KUBERNETES", "FIRMWARE", "UUID HASH"), *cells])
        yield Line()
        findings = dict.fromkeys([*result.findings for result in results])
        yield from findings_with_fixes(list(findings))
        counts = Counter(result.status for result in results)
        summary = ", ".join(f"{counts[status]} {status}" for status in Status)
        tone = {"passed": Tone.HEALTHY, "incomplete": Tone.WARNING, "failed": Tone.HARM}
        yield Line(Styled(f"Cluster {self.cluster}: {summary}.", tone[self.verdict], bold=True))

    def _shown(self, finding: Finding) -> Finding:
        problem = without_credentials(finding.masked().problem)
        return replace(finding, problem=problem, next_step=self.spell(finding.next_step))


def _tone(result: Result) -> Tone:
    if result.status == Status.SKIPPED:
        # With findings, the check was requested and could not be completed.
        return Tone.WARNING if result.findings else Tone.PLAIN
    return Tone.HEALTHY if result.status == Status.PASSED else Tone.HARM
