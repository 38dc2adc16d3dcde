"""
The ordered event log of a lab's nodes.

`lab-node` also keeps the events of deleted servers. The kinds are:

- apply: a machine config was submitted. The detail has the mode and the result.
- reboot-begin, shutdown-begin, reset-begin, upgrade-begin: the operation was requested. The
  matching -end event follows when the node is up or off, and says which system an upgrade booted.
- power-on, power-off: the power state changed.
- boot-end: the API, kubelet and etcd are up. Talos 1.15 does not wait for an etcd without data.
- cordon, uncordon, pod, node: the Node became unschedulable or schedulable; a pod was evicted or
  deleted; the Ready condition changed or the Node was deleted. The node's kubelet records these
  events, so they are missing while it is down.
- kubelet, static-pod: a config change restarted the kubelet or a control plane component.
- etcd-restart: a config change restarted etcd, as on Talos 1.15.
- bootstrap, etcd-join, etcd-leave, etcd-remove: etcd membership changed.
- waits: a service of the node is stuck. The server's message shows the same reason.
- fault: an injected fault was triggered.
"""

import json
import urllib.request
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from lab.instance import Lab

_opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


@dataclass(frozen=True)
class Event:
    """One event of a node."""

    order: int
    """A sequence number across all nodes of a lab."""
    time: datetime
    """The time in UTC."""
    node: str
    """Name of the server."""
    kind: str
    """One of the kinds listed above, such as `apply` or `reboot-begin`."""
    detail: str
    """A human-readable description, which tests search with `in`."""

    def __str__(self) -> str:
        return f"{self.order} {self.time:%H:%M:%S.%f} {self.node} {self.kind}: {self.detail}"


def parse(entries: Iterable[dict[str, Any]]) -> list[Event]:
    """Events from the daemon's JSON, oldest first."""
    events = [
        Event(e["order"], datetime.fromisoformat(e["time"]), e["server"], e["event"], e["detail"])
        for e in entries
    ]
    return sorted(events, key=lambda event: event.order)


def of_lab(lab: Lab, after: int = 0) -> list[Event]:
    """All events of a lab whose order is higher than `after`."""
    url = f"http://127.0.0.1:{lab.settings.node_port}/events?after={after}"
    with _opener.open(url, timeout=30) as response:
        return parse(json.load(response))


def last_order(lab: Lab) -> int:
    """The sequence number of the newest event. Pass it as `after` to get only later events."""
    return max((event.order for event in of_lab(lab)), default=0)


def spans(events: Iterable[Event], operation: str) -> list[tuple[str, datetime, datetime | None]]:
    """
    The node, start and end of each operation of one kind, such as "reboot", ordered by start.

    The end is None for an unfinished operation.
    """
    open_spans: dict[str, int] = {}
    all_spans: list[tuple[str, datetime, datetime | None]] = []
    for event in events:
        if event.kind == f"{operation}-begin":
            open_spans[event.node] = len(all_spans)
            all_spans.append((event.node, event.time, None))
        elif event.kind == f"{operation}-end" and event.node in open_spans:
            index = open_spans.pop(event.node)
            all_spans[index] = (event.node, all_spans[index][1], event.time)
    return all_spans
