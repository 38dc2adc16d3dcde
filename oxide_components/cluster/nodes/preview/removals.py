"""Report in a preview how removals affect pods and servers. The update checks each node again."""

import time
from collections.abc import Collection

from oxide_components.clients.hetzner.api import LOOKUP_TIMEOUT
from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.access import ClusterAccess
from oxide_components.cluster.hetzner.server_losses import warn_of_losses
from oxide_components.cluster.nodes.connection import fresh_kubeconfig
from oxide_components.cluster.nodes.inputs import DrainInputs
from oxide_components.cluster.nodes.servers import Servers
from oxide_components.cluster.nodes.user_conditions import warn_of_conditions
from oxide_components.cluster.scheduling import advice
from oxide_components.cluster.scheduling.forecast import Change, Forecast, Removal
from oxide_components.cluster.scheduling.refusals import LeftBehindError, removal_refusal
from oxide_components.cluster.scheduling.room import passing_shortage
from oxide_components.cluster.storage.local_data import config_reader
from oxide_components.common.process.progress import log_info, log_warning
from oxide_components.errors import OxideError


def preview_removals(
    recorded: ClusterAccess,
    leaving: Collection[str],
    wanted: DrainInputs,
    change: Change,
    *,
    after_repairs: bool,
) -> Removal | None:
    """
    Warn about the pods of the `leaving` nodes. Raise if they cannot move or would lose data.

    With `after_repairs`, the other nodes are repaired first, so that a lack of room is only a
    warning. Return None if the cluster does not answer.
    """
    urn = recorded.urn
    try:
        api, removal = quick_forecast(recorded, leaving, change)
        refusal = removal_refusal(api, removal)
        warning = refusal or advice.outage_warning(removal, passing_shortage(api, removal))
    except OxideError as error:
        log_info(
            urn,
            f"could not check whether the pods can be rescheduled ({error}). The update repeats "
            "this check before it removes a node",
        )
        return None
    # Only warn if the replacement workers may not exist yet. Data loss is always an error.
    if refusal and (removal.local_data.volumes or not after_repairs):
        raise LeftBehindError(refusal)
    for text in filter(None, [warning, *advice.loss_warnings(removal)]):
        log_warning(urn, text)
    warn_of_conditions(api, wanted)
    return removal


def quick_forecast(
    cluster: ClusterAccess, leaving: Collection[str], change: Change, config: str | None = None
) -> tuple[KubernetesApi, Removal]:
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
                config_of = config_reader(talosctl, [node], config)
                return api, Forecast(api, change, config_of, looks_once=True).removal(leaving)
        except OxideError as error:
            failure = error
    raise failure


def warn_of_server_losses(cluster: ClusterAccess, nodes: Collection[str]) -> None:
    servers = Servers(cluster)
    if not (cluster.run.is_update and servers.are_known()):
        return
    for name, server in servers.by_node().items():
        if name in nodes:
            warn_of_losses(cluster, [server], cluster.urn)
