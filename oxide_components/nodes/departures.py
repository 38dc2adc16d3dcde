"""
Nodes that have yet to leave. Until then nothing of theirs may be deleted.

After a failure the engine deletes nothing, but for `pulumi up --continue-on-error`: there it would delete servers whose nodes nobody
has drained. With `--target` it does not even ask the roster. It spares what a resource depends on whose own deletion fails.
"""

from collections.abc import Iterable

from oxide_components.engine.run import Run
from oxide_components.errors import OxideError


def block_deletion(run: Run, names: Iterable[str] = ()) -> None:
    """A roster takes part in this run, and these nodes are to leave, too. A destroy lets no node leave, and deletes them all."""
    if run.has_program:
        run.has_roster = True
        run.departing.update(names)


def allow_deletion(run: Run, names: Iterable[str]) -> None:
    """They have left."""
    run.departing.difference_update(names)


def is_blocked(run: Run, names: Iterable[str]) -> bool:
    """Whether one of them has yet to leave."""
    return not run.departing.isdisjoint(names)


def refuse_deletion(run: Run, name: str) -> None:
    """
    Make sure that nothing of a node is deleted before it has left.

    Raises:
        OxideError: It has not left, as far as is known.
    """
    if name in run.departing or (run.has_program and not run.has_roster):
        raise OxideError(
            f"{name} has not left the cluster, so that its server stays; run `pulumi up` again, for the whole stack"
        )
