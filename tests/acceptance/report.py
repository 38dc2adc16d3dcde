"""The report of `make acceptance`, as Markdown."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from textwrap import indent
from typing import Any, NamedTuple

from oxide_components.cluster.hetzner.firmware import firmware_warning
from oxide_components.plugin import VERSION
from tests.support.site_requests import Requests

OPEN_QUESTIONS = (
    "Does a rebuild need its server type to be in stock?",
    "Does a trial order predict whether the real order succeeds?",
    "How long is the API unavailable during a CA rotation with three control planes?",
    "With WireGuard, is a packet capture on the private link free of plain VXLAN?",
)


@dataclass(frozen=True, kw_only=True)
class Stage:
    """The cluster after a step."""

    name: str
    verified: Mapping[str, Any]
    """The output of `oxide verify --json`."""
    server_types: Mapping[str, str]
    api_targets: Mapping[str, str]
    """The health of each target of the API load balancer, by node."""

    @property
    def has_passed(self) -> bool:
        """Whether all checks have passed or were skipped, and all API targets were healthy."""
        return self.verified["result"] == "passed" and set(self.api_targets.values()) == {"healthy"}

    def hardware(self, name: str) -> Mapping[str, Any]:
        return next((node for node in self.verified["nodes"] if node["name"] == name), {})


class Failure(NamedTuple):
    step: str
    error: str
    diagnosis: str
    nodes: str = ""
    """Each node's services and last log lines."""


@dataclass
class TypeChange:
    old_type: str
    new_type: str
    answer: str = "open: the step failed"
    has_booted: bool | None = None
    is_encrypted: bool = False
    rollback_commands: list[str] = field(default_factory=list)
    """The advised commands that the run has used after a failed change."""
    is_rolled_back: bool = False

    @property
    def unlock_answer(self) -> str:
        """Talos needs its encrypted partitions to boot, and a locked node has no API to ask."""
        if self.has_booted is None:
            return "open"
        if not self.is_encrypted:
            return "open: the disk is not encrypted"
        if self.has_booted:
            return "yes"
        if firmware_warning(self.old_type, self.new_type, None):
            return "open: the firmware may have kept it from booting"
        return "NO"


@dataclass
class Report:
    endpoint: str
    location: str = "no location"
    steps: list[tuple[str, str, str]] = field(default_factory=list)
    """The title, duration and result of each step."""
    stages: list[Stage] = field(default_factory=list)
    failures: list[Failure] = field(default_factory=list)
    type_changes: list[TypeChange] = field(default_factory=list)
    requests: dict[str, Requests] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    update_warnings: list[str] = field(default_factory=list)
    versions: dict[str, str] = field(default_factory=dict)

    @property
    def has_passed(self) -> bool:
        are_steps_done = all(result == "done" for _, _, result in self.steps)
        return are_steps_done and all(stage.has_passed for stage in self.stages)

    def warnings(self) -> Iterator[str]:
        for change in self.type_changes:
            if change.has_booted is False:
                commands = ", ".join(f"`{command}`" for command in change.rollback_commands)
                yield (
                    f"THE WORKER DID NOT BOOT after the change {change.old_type} -> "
                    f"{change.new_type}. The way back that Oxide prints "
                    f"{'worked' if change.is_rolled_back else 'DID NOT FINISH'}: {commands}."
                )

    def text(self, verdict: str) -> str:
        where = f"{self.endpoint} ({self.location})"
        sections = {
            "Steps": _table(("Step", "Time", "Result"), self.steps),
            "`oxide verify --billed`": self._checks(),
            "Requests through a load balancer": self._requests(),
            "Does a node boot and unlock its disk after a type change?": self._answers(),
            "Targets of the API load balancer": self._targets(),
            "Versions": _table(("Tool", "Version"), self.versions.items()),
            "Open questions": (f"- {question}" for question in OPEN_QUESTIONS),
        }
        paragraphs = [
            "# Acceptance run",
            f"Oxide {VERSION} at {where}, {datetime.now(UTC):%Y-%m-%d}: {verdict}.",
            *(f"> [!WARNING]\n> {warning}" for warning in self.warnings()),
            *self.notes,
            *self._failures(),
        ]
        if self.update_warnings:
            warnings = indent("\n".join(self.update_warnings), "    ")
            paragraphs += ["## Warnings of successful updates", warnings]
        for title, lines in sections.items():
            paragraphs += [f"## {title}", "\n".join(lines) or "Open: the run ended before this."]
        return "\n\n".join(paragraphs)

    def _failures(self) -> Iterator[str]:
        for failure in self.failures:
            yield f"## Error: {failure.step}"
            yield indent(failure.error, "    ")
            if failure.diagnosis:
                yield "`oxide diagnose` after this error:"
                yield indent(failure.diagnosis, "    ")
            if failure.nodes:
                yield "The nodes after this error:"
                yield indent(failure.nodes, "    ")

    def _requests(self) -> Iterator[str]:
        rows = [
            (step, f"{requests.failed} of {requests.sent}", f"{requests.longest_gap:.1f} s")
            for step, requests in self.requests.items()
        ]
        yield from _table(("During", "Failed requests", "Longest gap"), rows)
        if rows:
            yield (
                "\nThe site has two replicas, a PDB and `externalTrafficPolicy: Local`. Each request "
                "opens a connection from the computer of the run, whose own outages also count."
            )

    def _answers(self) -> Iterator[str]:
        rows = [
            (change.old_type, change.new_type, change.answer, change.unlock_answer)
            for change in self.type_changes
        ]
        yield from _table(("From", "To", "Boots", "Unlocks its disk"), rows)
        yield ""
        yield from self._hardware_changes()

    def _checks(self) -> Iterator[str]:
        columns = [stage.verified["checks"] for stage in self.stages]
        rows = [
            [row[0]["check"], *(check["status"] for check in row)]
            for row in zip(*columns, strict=True)
        ]
        yield from _table(("Check", *(f"After {stage.name}" for stage in self.stages)), rows)
        for stage, checks in zip(self.stages, columns, strict=True):
            for check in checks:
                for finding in check["findings"]:
                    problem = " ".join(finding["problem"].split())
                    yield f"\n    After {stage.name}: {finding['subject']}: {problem}"

    def _hardware_changes(self) -> Iterator[str]:
        rows = [
            (
                node,
                f"{before.server_types[node]} -> {server_type}",
                *(
                    _change(before.hardware(node).get(key), after.hardware(node).get(key))
                    for key in ("uuid_hash", "firmware")
                ),
            )
            for before, after in zip(self.stages, self.stages[1:], strict=False)
            for node, server_type in after.server_types.items()
            if before.server_types.get(node, server_type) != server_type
            # A new server may have a fallback type.
            and after.name != "replacement"
        ]
        return _table(("Node", "Type", "UUID hash", "Firmware"), rows)

    def _targets(self) -> Iterator[str]:
        rows = [
            (stage.name, ", ".join(map(" ".join, sorted(stage.api_targets.items()))) or "none")
            for stage in self.stages
        ]
        return _table(("After", "Health"), rows)


def _change(before: str | None, after: str | None) -> str:
    if not (before and after):
        return f"unknown: {before or '?'} -> {after or '?'}"
    return f"kept: {before}" if before == after else f"changed: {before} -> {after}"


def _table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> Iterator[str]:
    if body := list(rows):
        yield from (f"| {' | '.join(row)} |" for row in (head, ["---"] * len(head), *body))
