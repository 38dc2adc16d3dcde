"""
Block the deletion of a server until its node has been removed from the cluster.

With `--continue-on-error`, Pulumi deletes servers even after `Roster` has failed, and `--target`
can skip `Roster`. So the deletion of each `Node` calls `Run.refuse_deletion` first. The server's
`Deletion` repeats the check, because a failed scale-up leaves servers without a `Node`.
"""

from collections.abc import Iterable

from oxide_components.engine.run import Run


def block_deletion(run: Run, names: Iterable[str] = ()) -> None:
    """Even without names, this records that the run includes `Roster`. A destroy blocks none."""
    if run.has_program:
        run.has_roster = True
        run.departing.update(names)


def allow_deletion(run: Run, names: Iterable[str]) -> None:
    run.departing.difference_update(names)


def is_blocked(run: Run, names: Iterable[str]) -> bool:
    return not run.departing.isdisjoint(names)
