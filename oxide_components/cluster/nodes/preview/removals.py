"""Report in a preview how removals affect pods and servers. The update checks each node again."""

import time
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from oxide_components.clients.hetzner.api import LOOKUP_TIMEOUT
from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.clients.kubernetes.scheduling import Place
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.access import ClusterAccess
from oxide_components.cluster.hetzner.server_losses import warn_of_losses
from oxide_components.cluster.nodes.connection import fresh_kubeconfig
from oxide_components.cluster.nodes.inputs import DrainInputs
from oxide_components.cluster.nodes.servers import Servers
from oxide_components.cluster.nodes.user_conditions import warn_of_conditions
from oxide_components.cluster.scheduling.forecast import (
    Change,
    LeftBehindError,
    Placement,
    maybe_local_warning,
    placement,
)
from oxide_components.cluster.storage.local_data import config_reader
from oxide_components.common.facts import naming
from oxide_components.common.facts.nodes import PlannedNode
from oxide_components.common.process.progress import log_info, log_warning
from oxide_components.errors import OxideError, listed


def preview_removals(
    recorded: ClusterAccess,
    leaving: Collection[str],
    wanted: DrainInputs,
    *,
    coming: Sequence[Place] = (),
    staying: Iterable[PlannedNode] = (),
    ended_pools: Collection[str] = (),
    autoscaled: Collection[str] = (),
    later: Sequence[Place] = (),
    after_repairs: bool = False,
) -> None:
    """
    Warn about the pods of the `leaving` nodes. Raise if they cannot move or would lose data.

    Args:
        coming: Workers that are created or restarted before the removal.
        ended_pools: The autoscaled pools that this run removes.
        autoscaled: The nodes of these pools.
        after_repairs: Whether the other nodes are repaired first, so that a lack of room is only a
            warning.
    """
    urn = recorded.urn
    cluster = recorded.cluster_name
    _report_servers(recorded, {*leaving, *autoscaled})
    change = Change(
        coming=coming,
        staying=[*staying],
        ended_groups=[naming.node_group(cluster, pool) for pool in ended_pools],
        later=later,
    )
    try:
        api, pod_placement = quick_placement(recorded, leaving, change)
        no_room = pod_placement.no_room_reason(api)
        delay = pod_placement.delay_reason(api)
    except OxideError as error:
        log_info(
            urn,
            f"could not check whether the pods can be rescheduled ({error}). The update repeats "
            "this check before it removes a node",
        )
    else:
        _report(urn, pod_placement, no_room, delay, after_repairs=after_repairs)
        warn_of_conditions(api, wanted)


def quick_placement(
    cluster: ClusterAccess, leaving: Collection[str], change: Change, config: str | None = None
) -> tuple[KubernetesApi, Placement]:
    """
    Predict a removal through the first control plane that answers. Raise if none does so in time.

    `config` is the recorded machine config, if only one node leaves.
    """
    end = time.monotonic() + LOOKUP_TIMEOUT
    failure = OxideError("the state has no control planes")
    for node in cluster.control_planes:
        if time.monotonic() >= end:
            break
        try:
            with Talosctl(cluster.talosconfig) as talosctl:
                name = cluster.cluster_name
                kubeconfig = fresh_kubeconfig(talosctl, [node], name, QUICK_API_TIMEOUT)
                api = KubernetesApi(kubeconfig, QUICK_API_TIMEOUT)
                change = replace(change, config_of=config_reader(talosctl, [node], config))
                return api, placement(api, leaving, change, is_forecast=True)
        except OxideError as error:
            failure = error
    raise failure


def _report_servers(cluster: ClusterAccess, nodes: Collection[str]) -> None:
    servers = Servers(cluster)
    if not (cluster.run.is_update and servers.are_known()):
        return
    for name, server in servers.by_node().items():
        if name in nodes:
            warn_of_losses(cluster, [server], cluster.urn)


def _report(
    urn: str | None,
    pod_placement: Placement,
    no_room: str | None,
    delay: str | None,
    *,
    after_repairs: bool,
) -> None:
    if reason := pod_placement.never_reason() or pod_placement.not_now_reason() or no_room:
        # Only warn if the replacement workers may not exist yet. Data loss is always an error.
        if pod_placement.local_data or not after_repairs:
            raise LeftBehindError(reason)
        log_warning(urn, reason)
    elif pod_placement.staying:
        log_warning(
            urn,
            f"No other node accepts {listed(pod_placement.staying)} yet. These pods will stop when their "
            "nodes are removed, without a drain and regardless of PDBs",
        )
    elif delay:
        log_warning(urn, f"Some pods stay Pending until the update has added room: {delay}")
    if pod_placement.maybe_local:
        log_warning(urn, maybe_local_warning(pod_placement.maybe_local))
    if pod_placement.claims:
        log_warning(
            urn, f"No remaining node can attach the volumes of PVCs {listed(pod_placement.claims)}"
        )
    if pod_placement.lone_pods:
        log_warning(
            urn,
            f"{listed(pod_placement.lone_pods)} will be deleted: no controller recreates these pods",
        )
