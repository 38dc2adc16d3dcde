"""Summarizes a rehearsal in a table of each node's events and Pulumi errors."""

import json
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path

from lab.node_events import Event
from oxide_components.cluster.nodes.preview.announcement import Effect

_EFFECTS = {
    "reset-begin": Effect.DELETED,
    "reboot-begin": Effect.REBOOTED,
    "boot-end": Effect.CREATED,
    "apply": Effect.SERVING,
    "cordon": "not drained",
}
"""The wording of `oxide plan` for each event kind. The first kind that a node has is shown."""

_ERROR_BOILERPLATE = re.compile(
    r"<\{%.*?%\}>|(error: )?\d+ errors? occurred:\s*\* |\. The remaining nodes .*", re.S
)
"""The text that Pulumi and Oxide add around an error's reason."""


def refusals(log: Path, cluster: str, nodes: Collection[str]) -> list[tuple[str, str]]:
    """Returns the node (or "") and the reason for each error in a `pulumi --event-log` file."""
    errors = []
    for event in map(json.loads, log.read_text().splitlines()):
        diagnostic = event.get("diagnosticEvent") or {}
        reason = " ".join(_ERROR_BOILERPLATE.sub("", diagnostic.get("message", "")).split())
        if diagnostic.get("severity") == "error":
            # The resources of prod-cp-1 are called cluster-cp-1.
            resource = diagnostic.get("urn", "").rpartition("::")[2].replace("cluster", cluster, 1)
            words = re.findall(r"[\w.-]*\w", f"{resource} {reason}")
            errors.append((next((word for word in words if word in nodes), ""), reason))
    return [error for error in errors if error[1] != "update failed"] or errors


def applied(log: Path, cluster: str, nodes: Collection[str]) -> list[Event]:
    """Returns an `apply` event for each node config that a Pulumi event log shows as updated."""
    events = []
    for number, event in enumerate(map(json.loads, log.read_text().splitlines())):
        metadata = (event.get("resOutputsEvent") or {}).get("metadata") or {}
        kind, _, resource = metadata.get("urn", "").rpartition("::")
        node = resource.replace("cluster", cluster, 1)
        if metadata.get("op") == "update" and kind.endswith("NodeConfig") and node in nodes:
            time = datetime.fromtimestamp(event["timestamp"], UTC)
            events.append(Event(number, time, node, "apply", ""))
    return events


def table(nodes: Iterable[str], events: Iterable[Event], refused: Mapping[str, str]) -> str:
    """
    Returns a table of the nodes in update order, followed by those that the run did not reach.
    """
    events_by_node: dict[str, list[Event]] = {}
    for event in sorted(events, key=lambda event: event.time):
        if event.kind in _EFFECTS or event.kind == "uncordon":
            events_by_node.setdefault(event.node, []).append(event)
    events_by_node |= {node: [] for node in nodes if node not in events_by_node}
    rows = [("", "node", "what happened", "out of service", "error")]
    for number, (node, node_events) in enumerate(events_by_node.items(), 1):
        kinds = {event.kind for event in node_events}
        effect = next(
            (wording for kind, wording in _EFFECTS.items() if kind in kinds), "not reached"
        )
        rows.append((str(number), node, effect, _downtime(node_events), refused.get(node, "")))
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join("  ".join(map(str.ljust, row, widths, strict=True)).rstrip() for row in rows)


def _downtime(events: Sequence[Event]) -> str:
    """Formats how long a node was cordoned or down."""
    end_kind = "uncordon" if any(event.kind == "cordon" for event in events) else "boot-end"
    seconds = 0.0
    since = None
    for event in events:
        if event.kind in ("cordon", "reboot-begin"):
            since = since or event.time
        elif since and event.kind in (end_kind, "reset-begin"):
            seconds = seconds + (event.time - since).total_seconds()
            since = None
    return "still" if since else f"{seconds:.0f} s" if seconds else ""
