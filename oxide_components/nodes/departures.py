"""
Prevent the deletion of a server until its node has been removed from the cluster.

The `Roster` resource drains and removes nodes. If that fails, Pulumi normally deletes nothing. But
with `--continue-on-error`, Pulumi would still delete the servers of undrained nodes. With
`--target`, it may skip `Roster` altogether.

This module therefore tracks which nodes still have to be removed. Each node has a `Node` resource,
which Pulumi deletes before the server. That deletion calls `refuse_deletion`, which raises if the
node has not been removed yet. Pulumi then keeps the server. The server's `Deletion` resource
repeats the check, because a failed scale-up leaves servers that have no `Node` resource.
"""

from collections.abc import Iterable

from oxide_components.engine.run import Run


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
    Raise OxideError if the node `name` may still be part of the cluster, so that Pulumi keeps its
    server.
    """
    run.refuse_deletion(name, needs_roster=True)
