"""What a preview tells of a node: people read a sentence, and `oxide plan` the same as data."""

from enum import StrEnum

from oxide_components.engine.progress import log_facts, log_info


class Effect(StrEnum):
    """What a change costs the node, the dearest first."""

    CREATED = "created"
    DELETED = "drained and deleted"
    REBOOTED = "drained and rebooted"
    DRAINED = "drained"
    SERVING = "changed in service"
    WAITING = "waiting"

    @property
    def takes_out(self) -> bool:
        """Whether the node is out of service meanwhile."""
        return self in (Effect.DELETED, Effect.REBOOTED, Effect.DRAINED)


def announce(urn: str | None, change: str, effect: Effect) -> None:
    """Say what will change, and what that costs the node. What waits has to say for what."""
    log_info(urn, change if effect == Effect.WAITING else f"{change} ({effect})")
    log_facts(urn, change=change, effect=effect)
