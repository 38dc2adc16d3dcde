"""
Prevent the deletion of a server until its node has been removed from the cluster.

The `Roster` resource drains and removes nodes, and normally Pulumi deletes nothing if that fails.
But with `--continue-on-error` Pulumi would go on to delete the servers of undrained nodes, and with
`--target` it may skip `Roster` altogether.

This module therefore tracks which nodes still have to be removed. Each node has an Oxide resource
of type `Node`, which depends on the server and so is deleted first. Its deletion calls
`refuse_deletion` and fails for such a node, which makes Pulumi keep the server.
"""

from collections.abc import Iterable

from oxide_components.engine.run import Run
from oxide_components.errors import OxideError


def block_deletion(run: Run, names: Iterable[str] = ()) -> None:
    """
    Block the deletion of the named nodes' servers until `allow_deletion` is called for them.

    Any call, even without names, also records that this run includes `Roster`, the resource that
    removes nodes. In a run without `Roster`, `refuse_deletion` rejects every deletion.

    In `pulumi destroy` this function does nothing, because a destroy deletes all servers without
    draining them.
    """
    if run.has_program:
        run.has_roster = True
        run.departing.update(names)


def allow_deletion(run: Run, names: Iterable[str]) -> None:
    """
    Allow Pulumi to delete the servers of the named nodes. Call this after the nodes have been
    removed from the cluster.
    """
    run.departing.difference_update(names)


def is_blocked(run: Run, names: Iterable[str]) -> bool:
    """Return whether any of the named nodes still has to be removed from the cluster."""
    return not run.departing.isdisjoint(names)


def refuse_deletion(run: Run, name: str) -> None:
    """
    Raise OxideError to stop the deletion of a server whose node may still be part of the cluster.
    """
    if name in run.departing or (run.has_program and not run.has_roster):
        raise OxideError(
            f"{name} has not been removed from the cluster, so its server was not deleted; run "
            "`pulumi up` again, for the whole stack"
        )
