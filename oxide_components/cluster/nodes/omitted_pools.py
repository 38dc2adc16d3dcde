"""
Keeps the nodes of a pool that a composed cluster's program omits.

Such a program may have failed early, or may declare the pool too late, so an omission asks for
nothing. A pool loses its last node only while it is declared with a count of 0.
"""

from collections.abc import Collection, Sequence
from contextlib import suppress

from oxide_components.cluster.hetzner.project import Project
from oxide_components.common.facts import naming
from oxide_components.common.facts.nodes import PlannedNode
from oxide_components.engine.run import Run
from oxide_components.errors import OxideError


def is_composed(urn: str | None) -> bool:
    """Return whether a cluster-wide resource belongs to a composed cluster."""
    parents = urn.split("::")[2].split("$")[:-1] if urn else []
    if parents[-1:] == [naming.TYPE_CONTROL_PLANE]:
        return parents[-2:-1] != [naming.TYPE_CLUSTER]
    return parents[-1:] == [naming.TYPE_OPERATIONS]


def omission_refusal(
    run: Run, cluster: str, omitted: Collection[str], nodes: Sequence[PlannedNode] = ()
) -> str | None:
    """
    Return an error unless Hetzner confirms that the `omitted` pools have no servers.

    The recorded `nodes` identify servers that have lost their labels.
    """
    if not omitted:
        return None
    pool_of = {node.name: node.pool for node in nodes}
    with suppress(OxideError):
        project = Project.for_preview(run, cluster)
        servers = project.servers(pool_of)
        # The token of another project lists no servers either.
        if servers or project.own("network"):
            occupied = {
                server.labels.get(naming.LABEL_POOL) or pool_of.get(str(server.name))
                for server in servers
            }
            omitted = [pool for pool in omitted if pool in occupied]
    return "\n".join(map(omission_error, sorted(omitted))) or None


def omission_error(pool: str) -> str:
    return (
        f"The pool {pool} has nodes, but the program declares no such WorkerPool before the "
        "CiliumRelease. The nodes were not changed.\n"
        "  To keep the pool, declare it there, and not in an `apply`, a task or a thread. If you "
        f'renamed it, set its argument "name": "{pool}", and add the alias that '
        "`pulumi preview` then prints.\n"
        "  To remove the pool, which drains and erases its nodes:\n"
        "    1. Declare it there with only these arguments, where `plane` is your ControlPlane: "
        f'`oxide.WorkerPool("{pool}", control_plane=plane, count=0)`\n'
        "    2. Run `pulumi up`, without --target or --exclude.\n"
        "    3. Delete that line, and run `pulumi up` again."
    )
