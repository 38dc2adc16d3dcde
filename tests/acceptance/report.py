"""The report of `make acceptance`, as Markdown. It has no secrets and no output of Pulumi."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from oxide_components.plugin import VERSION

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

    def hardware(self, node: str) -> Mapping[str, Any]:
        return next((one for one in self.verified["nodes"] if one["name"] == node), {})


@dataclass
class Report:
    endpoint: str
    location: str
    steps: list[tuple[str, str, str]] = field(default_factory=list)
    """The title, duration and result of each step."""
    stages: list[Stage] = field(default_factory=list)

    @property
    def has_passed(self) -> bool:
        """Whether all checks have passed or were skipped, and all API targets were healthy."""
        return all(
            one.verified["result"] == "passed" and set(one.api_targets.values()) == {"healthy"}
            for one in self.stages
        )

    def text(self, verdict: str) -> str:
        where = f"{self.endpoint} ({self.location})"
        sections = {
            "Steps": _table(("Step", "Time", "Result"), self.steps),
            "`oxide verify --billed`": self._checks(),
            "UUID and firmware around a type change": self._type_changes(),
            "Targets of the API load balancer": self._targets(),
            "Open questions": (f"- {one}" for one in OPEN_QUESTIONS),
        }
        return "\n\n".join(
            [
                "# Acceptance run",
                f"Oxide {VERSION} at {where}, {datetime.now(UTC):%Y-%m-%d}: {verdict}.",
                *(
                    f"## {title}\n\n" + ("\n".join(lines) or "Open: the run ended before this.")
                    for title, lines in sections.items()
                ),
            ]
        )

    def _checks(self) -> Iterator[str]:
        columns = [stage.verified["checks"] for stage in self.stages]
        rows = [
            [row[0]["check"], *(one["status"] for one in row)] for row in zip(*columns, strict=True)
        ]
        yield from _table(("Check", *(f"After {stage.name}" for stage in self.stages)), rows)
        for stage, checks in zip(self.stages, columns, strict=True):
            for one in (finding for check in checks for finding in check["findings"]):
                yield f"\n    After {stage.name}: {one['subject']}: {' '.join(one['problem'].split())}"

    def _type_changes(self) -> Iterator[str]:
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
        ]
        return _table(("Node", "Type", "UUID hash", "Firmware"), rows)

    def _targets(self) -> Iterator[str]:
        rows = [
            (one.name, ", ".join(map(" ".join, sorted(one.api_targets.items()))) or "none")
            for one in self.stages
        ]
        return _table(("After", "Health"), rows)


def _change(before: str | None, after: str | None) -> str:
    if not (before and after):
        return f"unknown: {before or '?'} -> {after or '?'}"
    return f"kept: {before}" if before == after else f"changed: {before} -> {after}"


def _table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> Iterator[str]:
    if body := list(rows):
        yield from (f"| {' | '.join(row)} |" for row in (head, ["---"] * len(head), *body))
