"""Report a node's planned change in a preview: as a log line, and as data for `oxide plan`."""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, Self

from oxide_components.cluster.scheduling import advice
from oxide_components.cluster.scheduling.forecast import Drain, Restart
from oxide_components.common.process.progress import log_facts, log_info

MAY_RESTART: Final = "it may be drained and rebooted"


class Effect(StrEnum):
    """The impact of a change on a node, ordered from most to least disruptive."""

    CREATED = "created"
    DELETED = "drained and deleted"
    REBOOTED = "drained and rebooted"
    DRAINED = "drained"
    UNCERTAIN = "possibly rebooted"
    ETCD_RESTARTED = "etcd restart"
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


@dataclass(frozen=True, kw_only=True)
class DrainFacts:
    """The preview's forecast of a drain, as `oxide plan` gets it."""

    staying: Sequence[str] = ()
    """The names of the pods that the drain skips."""
    interrupted: Sequence[str] = ()
    """A description of each pod that is down while its node restarts."""
    lost: Sequence[str] = ()
    """The same for each pod that a restart ends for good."""

    @classmethod
    def of(cls, drain: Drain) -> Self:
        if not isinstance(drain, Restart):
            return cls(staying=drain.staying)
        interrupted = [advice.described(drain, move) for move in drain.interrupted]
        return cls(staying=drain.staying, interrupted=interrupted, lost=advice.lone_pods(drain))


def tell_plan(urn: str | None, drain: Drain | None) -> None:
    """Send the forecast to `oxide plan`."""
    if drain:
        log_facts(urn, drain=vars(DrainFacts.of(drain)))


def announce(urn: str | None, change: str, effect: Effect) -> None:
    """Log a node's planned change. For `Effect.WAITING`, `change` must include the reason."""
    log_info(urn, change if effect == Effect.WAITING else f"{change} ({effect})")
    log_facts(urn, change=change, effect=effect)
