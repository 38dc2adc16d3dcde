"""The ordered events of a stack's nodes. `lab.node_events` lists the kinds."""

from typing import TYPE_CHECKING

from lab.node_events import Event as Event
from lab.node_events import last_order as last_order
from lab.node_events import of_lab as of_lab
from lab.node_events import parse as parse
from lab.node_events import spans as spans

if TYPE_CHECKING:
    from .stacks import Stack


def of_stack(stack: Stack, *kinds: str, after: int = 0) -> list[Event]:
    """
    Events of the nodes of a stack, oldest first.

    Args:
        stack: The stack. Its name is the prefix of its servers' names.
        kinds: The kinds to return. Default: all.
        after: Skip events up to this sequence number, for example those of the creation.
    """
    return [
        event
        for event in of_lab(stack.lab, after)
        if event.node.startswith(f"{stack.name}-") and (not kinds or event.kind in kinds)
    ]
