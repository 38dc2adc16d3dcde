"""
Block the deletion of a server until its node has been removed from the cluster.

With `--continue-on-error`, Pulumi deletes servers even after `Roster` has failed, and `--target`
can skip `Roster`. So the deletion of each `Node` calls `require_removed` first. The server's
`Deletion` repeats the check, because a failed scale-up leaves servers without a `Node`.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

from oxide_components.engine.run import Run
from oxide_components.errors import OxideError


@dataclass
class _Blocks:
    are_known: bool = False
    """Whether the run includes a `Roster`."""
    nodes: set[str] = field(default_factory=set)
    """Removed nodes that are still cluster members."""


def block_deletion(run: Run, names: Iterable[str] = ()) -> None:
    """Keep these nodes' servers, except in a destroy, and record that the run includes `Roster`."""
    if run.is_update:
        blocks = run.shared(_Blocks)
        blocks.nodes.update(names)
        blocks.are_known = True


def allow_deletion(run: Run, names: Iterable[str]) -> None:
    run.shared(_Blocks).nodes.difference_update(names)


def is_blocked(run: Run, names: Iterable[str]) -> bool:
    """Return whether a removal is due. False allows no deletion: call `require_removed`."""
    return not run.shared(_Blocks).nodes.isdisjoint(names)


def require_removed(run: Run, node: str, *, needs_roster: bool) -> None:
    """
    Raise OxideError if a node may still be part of its cluster, so that its server is kept.

    `needs_roster` says that a `Roster` lists the node, so a run without one has skipped it.
    """
    is_roster_skipped = needs_roster and run.is_update and not run.shared(_Blocks).are_known
    if is_roster_skipped or is_blocked(run, [node]):
        raise OxideError(
            f"{node} has not been removed from the cluster, so its server was not deleted. Run "
            "`pulumi up` again, without --target or --exclude"
        )
