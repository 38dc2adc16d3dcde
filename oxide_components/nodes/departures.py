"""
Prevent the deletion of a server until its node has been removed from the cluster.

The `Roster` resource drains and removes nodes, and normally Pulumi deletes nothing if that fails.
But with `--continue-on-error` Pulumi would delete the servers of undrained nodes, and with
`--target` it may skip `Roster` altogether. In these cases the deletion of the `Node` resource
fails, so Pulumi keeps the server that the `Node` depends on.
"""

from collections.abc import Iterable

from oxide_components.engine.run import Run
from oxide_components.errors import OxideError


def block_deletion(run: Run, names: Iterable[str] = ()) -> None:
    """
    Block the deletion of the named nodes' servers until `allow_deletion` is called for them.

    The call also records that this run includes `Roster`, the resource that removes nodes. It does
    nothing in `pulumi destroy`, which deletes all servers without draining them.
    """
    if run.has_program:
        run.has_roster = True
        run.departing.update(names)


def allow_deletion(run: Run, names: Iterable[str]) -> None:
    """Allow the deletion of the named nodes, once they have been removed from the cluster."""
    run.departing.difference_update(names)


def is_blocked(run: Run, names: Iterable[str]) -> bool:
    """Return whether any of the named nodes still has to be removed from the cluster."""
    return not run.departing.isdisjoint(names)


def refuse_deletion(run: Run, name: str) -> None:
    """Raise OxideError if the node may still be part of the cluster."""
    if name in run.departing or (run.has_program and not run.has_roster):
        raise OxideError(
            f"{name} has not been removed from the cluster, so its server was not deleted; run "
            "`pulumi up` again, for the whole stack"
        )
