"""Detects a composed program on a state that standalone components have written."""

from oxide_components.cluster.state.stack_objects import read_stack_state
from oxide_components.common.facts.naming import TYPE_CONTROL_PLANE


def standalone_refusal(urn: str | None) -> str | None:
    """
    Return an error if the `ControlPlane` of the new identity `urn` already has a `Roster`.

    A composed cluster creates its identity first. The update of a standalone cluster would rename
    its objects, uninstall Cilium and wipe its workers.
    """
    path, is_composed, name = (urn or "").partition("oxide:index:Operations$")
    plane = name.partition("::")[2].removesuffix("-identity")
    roster = f"{path}{TYPE_CONTROL_PLANE}$oxide:index:Roster::{plane}-roster"
    if not (is_composed and read_stack_state(roster).resources):
        return None
    return (
        f"ControlPlane {plane} is composed in the program, but standalone in the state. The cluster "
        "was not changed. First migrate the state with the steps for standalone components in "
        "CHANGELOG.md"
    )
