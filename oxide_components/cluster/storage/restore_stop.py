"""Decides whether a refresh has to wait for `oxide reconnect`, and ends that wait."""

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.cluster.hetzner.project import Project
from oxide_components.commands.survey.outdated_workers import last_restore_number

from .bindings import binding_obstacle
from .comparison import Comparison
from .lost_objects import lost_objects, record_settlement
from .volumes import UnboundVolume, unbound_volumes


def lost_volumes(comparison: Comparison) -> list[UnboundVolume]:
    """Return those whose PVC would be created with an empty volume, even without a restore."""
    lost = (entry for entry in unbound_volumes(comparison) if not entry.other_pv)
    return [entry for entry in lost if entry.is_needed and not entry.is_reserved]


def unsettled_restore(comparison: Comparison, api: KubernetesApi) -> int | None:
    """Return the number of the restore because of which an update would stop after a refresh."""
    cluster = comparison.cluster
    servers = comparison.hetzner.nodes
    restore = last_restore_number(cluster, servers)
    if restore is None or not comparison.is_after_restore:
        return None
    project = Project(cluster.name, hetzner_api.lookup_client(cluster.account, 30))
    return restore if lost_objects(project, api, servers.values(), restore) else None


def settle_restore(comparison: Comparison, api: KubernetesApi) -> None:
    """
    Let updates continue, unless a volume can still be reserved.

    The rest needs an update, which creates a StorageClass or gives a Service its annotation.
    `unless_unsettled` still stops that update before it creates the PVC.
    """
    can_reserve = any(not binding_obstacle(entry) for entry in lost_volumes(comparison))
    if not can_reserve and (restore := unsettled_restore(comparison, api)):
        record_settlement(comparison.with_current_hetzner().control_planes, restore)
