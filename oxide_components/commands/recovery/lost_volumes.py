"""Finds the clusters in which a refresh would replace a lost volume or load balancer."""

from contextlib import suppress

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.cluster.state.records import CleanupRecord
from oxide_components.cluster.state.state import State
from oxide_components.cluster.storage.bindings import reservable_losses
from oxide_components.cluster.storage.restore_stop import lost_objects
from oxide_components.commands.state.recorded_cluster import recorded_clusters
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.commands.survey.comparison import StackComparison, can_compare
from oxide_components.errors import OxideError


def reconnect_commands(pulumi: PulumiCli, state: State) -> list[str]:
    """Return one command for each such cluster. One that cannot be checked blocks no repair."""
    if not state.of(CleanupRecord):
        return []
    commands = []
    clusters = recorded_clusters(pulumi)
    for cluster in filter(can_compare, clusters):
        with suppress(OxideError):
            api = KubernetesApi(cluster.outputs["kubeconfig"])
            comparison = StackComparison.of(cluster, api)
            if reservable_losses(comparison) or any(lost_objects(comparison)):
                selected = cluster.name if len(clusters) > 1 else None
                commands.append(cluster.advice(f"`{comparison.command}`", selected))
    return commands
