"""Report a node's planned change in a preview: as a log line, and as data for `oxide plan`."""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from oxide_components.common.process.progress import log_facts, log_info

MAY_RESTART: Final = "it may be drained and rebooted"


class Effect(StrEnum):
    """The impact of a change on a node, ordered from most to least disruptive."""

    CREATED = "created"
    DELETED = "drained and deleted"
    REBOOTED = "drained and rebooted"
    DRAINED = "drained"
    UNCERTAIN = "possibly rebooted"
    SERVING = "no reboot"
    WAITING = "waiting"

    @property
    def takes_out(self) -> bool:
        """Whether the change takes the node out of service."""
        return self in (Effect.DELETED, Effect.REBOOTED, Effect.DRAINED)


@dataclass(frozen=True)
class PlannedChange:
    effect: Effect
    description: str | None = None
    """None if the change is applied, but not shown."""


def announce(urn: str | None, change: str, effect: Effect) -> None:
    """Log a node's planned change. For `Effect.WAITING`, `change` must include the reason."""
    log_info(urn, change if effect == Effect.WAITING else f"{change} ({effect})")
    log_facts(urn, change=change, effect=effect)
