"""Prevent the deletion of a server until its node has been removed from the cluster.

Normally Pulumi deletes nothing after a failure. But with `--continue-on-error` it would delete the
servers of undrained nodes, and with `--target` it may skip `Roster` altogether. So `Node.delete`
raises, and Pulumi then keeps the server that the `Node` depends on.
"""

from collections.abc import Iterable

from oxide_components.engine.run import Run
from oxide_components.errors import OxideError


def block_deletion(run: Run, names: Iterable[str] = ()) -> None:
    """Record that `Roster` is part of this run, and block the deletion of the named nodes.

    This does nothing in `pulumi destroy`, which deletes all servers without draining them.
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
