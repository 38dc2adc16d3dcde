"""
Orders the rolling updates of standalone components.

Each component updates its own nodes. Those in one program find each other by the cluster's name, so
the control planes are still updated first, then the workers, and then Kubernetes.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

import pulumi

from oxide_components.components.machine_config.cluster_args import ClusterArgs
from oxide_components.engine.program_data import program_data
from oxide_components.engine.program_end import at_program_end
from oxide_components.engine.properties import cast_input
from oxide_components.provider.nodes.inputs import WantedSystem


@dataclass
class Updates:
    """
    The final resources of the rolling updates of one cluster's standalone components. Later updates
    wait for them.
    """

    control_planes: list[pulumi.Resource] = field(default_factory=list)
    pools: list[pulumi.Resource] = field(default_factory=list)


def updates_of(cluster_name: pulumi.Input[str]) -> Updates:
    if not isinstance(cluster_name, str):
        return Updates()
    updates: Updates = program_data("updates").setdefault(cluster_name, Updates())
    return updates


def ends_of_pools(cluster_name: str) -> pulumi.Output[Sequence[pulumi.Resource]]:
    """
    Return the final resource of the rolling update of each standalone `WorkerPool` of a cluster.

    The output resolves when the program has ended, so it includes pools that are declared after
    this call.
    """
    updates = updates_of(cluster_name)
    return at_program_end(lambda: updates.pools)


def wanted_system(cluster: ClusterArgs, paused_by: pulumi.Input[str] = "") -> WantedSystem:
    """
    Return the desired Talos version and Image Factory schematic from `cluster`. `paused_by` is the
    name of the setting that pauses the upgrade, or "" if it is not paused.
    """
    return WantedSystem(
        talos_version=cast_input(cluster["talos_version"]),
        schematic_id=cluster["schematic_id"],
        talos_is_chosen=True,
        held=lambda _: cast_input(paused_by),
    )
