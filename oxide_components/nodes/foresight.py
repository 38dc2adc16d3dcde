"""What a preview tells of the pods on nodes that are to leave. The run looks again, with the new nodes, before it touches one."""

import time
from collections.abc import Collection, Iterable

from oxide_components.engine.progress import log_info, log_warning
from oxide_components.engine.properties import is_known
from oxide_components.errors import OxideError, listed
from oxide_components.facts import naming
from oxide_components.facts.nodes import PlannedNode
from oxide_components.hetzner.api import LOOK
from oxide_components.kubernetes.api import LOOK_UP_TIMEOUT, KubernetesApi
from oxide_components.kubernetes.places import LeftBehind, LeftBehindError, Place, left_behind
from oxide_components.talos.cluster_access import ClusterAccess
from oxide_components.talos.talosctl import Talosctl

from .reaching import fresh_kubeconfig


def foresee(
    recorded: ClusterAccess,
    leaving: Collection[str],
    coming: Iterable[PlannedNode] = (),
    ended_pools: Iterable[str] = (),
) -> None:
    """Tell what some nodes and autoscaled pools would leave behind once others have come; refuse if pods would certainly find no node."""
    urn, cluster = recorded.urn, recorded.cluster_name
    places = [
        Place.planned(one.location if is_known(one.location) else "", one.pool) for one in coming
    ]
    groups = [naming.node_group(cluster, pool) for pool in ended_pools]
    end = time.monotonic() + LOOK
    reason = "no control plane is recorded"
    for node in recorded.control_planes:
        if time.monotonic() >= end:
            break
        try:
            with Talosctl(recorded.talosconfig) as talosctl:
                kubeconfig = fresh_kubeconfig(talosctl, [node], cluster, LOOK_UP_TIMEOUT)
            found = left_behind(KubernetesApi(kubeconfig, LOOK_UP_TIMEOUT), leaving, places, groups)
        except OxideError as error:
            reason = str(error)
        else:
            _tell(urn, found)
            return
    log_info(urn, f"the run finds out whether their pods find a place: {reason}")


def _tell(urn: str | None, found: LeftBehind) -> None:
    if found.pods and found.is_certain:
        raise LeftBehindError(found.refusal())
    if found.pods:
        log_warning(urn, found.refusal())
    if found.claims:
        log_warning(urn, f"No node will reach the volumes of claims {listed(found.claims)}")
    if found.lone_pods:
        log_warning(
            urn,
            f"{listed(found.lone_pods)} will be deleted: they have no controller to make them anew",
        )
