"""Lets a cluster's last steps wait for the pools that join it in the same program."""

from collections.abc import Sequence

import pulumi

from oxide_components.engine.program_data import program_data
from oxide_components.engine.program_end import at_program_end


def record_ends(cluster_name: pulumi.Input[str], ends: Sequence[pulumi.Resource]) -> None:
    """Record the final resources of a pool's rolling update."""
    # The name is an Output if the cluster is in another program.
    if isinstance(cluster_name, str):
        _ends(cluster_name).extend(ends)


def ends_of_pools(cluster_name: str) -> pulumi.Output[Sequence[pulumi.Resource]]:
    """
    Return the final resource of the rolling update of each `WorkerPool` that joins a cluster.

    The output resolves when the program has ended, so it includes pools that are declared after
    this call.
    """
    ends = _ends(cluster_name)
    return at_program_end(lambda: ends)


def _ends(cluster_name: str) -> list[pulumi.Resource]:
    ends: list[pulumi.Resource] = program_data("updates").setdefault(cluster_name, [])
    return ends
