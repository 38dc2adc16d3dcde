"""
Stores a cluster's history (`settings.policy`) in a resource, and returns the previous one.

Pulumi saves inputs even without an update, so a new history is no change in the preview.
"""

from dataclasses import field
from typing import Any, Final

import pulumi

from oxide_components.settings.policy import never_failing

from .life_cycle import LifeCycle
from .properties import Properties, Secret, record

PREVIOUS_HISTORY: Final = "oxide:index:previousHistory"


@record
class HistoryProps(Properties):
    history: Secret = field(default="", compare=False)
    """The entries, separated by spaces."""


class _Histories(dict[str | None, str]):
    """The old input `history` of each checked resource, by URN."""


def record_history(olds: HistoryProps) -> None:
    olds.run.shared(_Histories)[olds.urn] = olds.history


class PreviousHistory(LifeCycle[HistoryProps]):
    """A provider function, because only the provider gets a resource's old inputs."""

    def call(self, props: HistoryProps) -> dict[str, Any]:
        return {"history": props.run.shared(_Histories).get(props.urn, "")}


async def previous_history(resource: pulumi.Resource) -> list[str]:
    """Wait for a resource, and return its history. Empty if it is new, or `--target` skips it."""
    arguments = {"urn": await resource.urn.future()}
    options = pulumi.InvokeOptions(parent=resource)
    answer = None
    with never_failing():
        answer = await pulumi.runtime.invoke_async(PREVIOUS_HISTORY, arguments, options)
    return str((answer or {}).get("history", "")).split()
