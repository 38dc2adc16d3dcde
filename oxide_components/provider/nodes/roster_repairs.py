"""
The first part of the `Roster` resource's update, which gives a turn to the nodes that are down.

This lets a user revert a setting that broke a node. Removals, the Helm releases and the updates of
the healthy nodes would all wait for that node.
"""

import hashlib
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace

from oxide_components.clients.hetzner.api import LOOKUP_TIMEOUT
from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.clients.talos import etcd
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.nodes.connection import fetched_kubeconfig, issued_kubeconfig
from oxide_components.cluster.nodes.inputs import ChangeInputs
from oxide_components.cluster.nodes.servers import Servers
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.common.process.progress import is_interrupted, log_warning
from oxide_components.engine.command_line import engine_command
from oxide_components.engine.properties import is_known
from oxide_components.errors import OxideError
lazy from oxide_components.cluster.nodes import journal, older_releases, unreachable
lazy from oxide_components.cluster.nodes.loop import repair
lazy from oxide_components.cluster.nodes.preview.restarts import announce_repairs

from .node_config import is_resolved


def wanted_digest(cluster: ChangeInputs, names: Collection[str]) -> str:
    """Hash the desired state of the named nodes. Empty if it is unknown in a preview."""
    if not all(map(is_known, (cluster.cluster_name, *names))):
        return ""
    declared = Handovers.of(cluster).known_wanted()
    wanted = [declared[name] for name in sorted(names) if name in declared]
    if not all(map(is_resolved, wanted)):
        return ""
    text = " ".join(f"{node.name} {node.server_type} {journal.digest(node)}" for node in wanted)
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def unfinished(cluster: ChangeInputs, names: Collection[str]) -> dict[str, journal.Do]:
    """Return the last action on each named node that has not been healthy since."""
    skipped = cluster.skip_nodes if is_known(cluster.skip_nodes) else ()
    entries = {
        name: journal.entry_of(server) for name, server in Servers(cluster).by_node().items()
    }
    return {
        name: entry.action
        for name, entry in sorted(entries.items())
        if entry and entry.action != journal.Do.FINISH and name in names and name not in skipped
    }


def preview(recorded: ChangeInputs, news: ChangeInputs, names: Collection[str]) -> None:
    if not Servers(recorded).are_known():
        return
    servers = Servers(recorded).by_node()
    with suppress(OxideError):
        if names := [name for name in names if name in servers]:
            with Talosctl(recorded.talosconfig) as talosctl:
                kubeconfig = fetched_kubeconfig(talosctl, recorded, servers)
            skipped = news.skip_nodes if is_known(news.skip_nodes) else ()
            cluster = replace(recorded, kubeconfig=kubeconfig, skip_nodes=skipped, urn=news.urn)
            announce_repairs(cluster, names)


def keep(cluster: ChangeInputs, names: Collection[str]) -> None:
    """Make the `Node` resources check these nodes, whose removal was planned or begun."""
    servers = Servers(cluster)
    if not names:
        return
    for name, server in servers.listed().items():
        if name in names and journal.entry_of(server) is None:
            servers.keep(str(server.id), journal.write(server, older_releases.UNKNOWN_REMOVAL))


def repair_first(
    cluster: ChangeInputs, names: Collection[str], recorded: Sequence[Endpoint]
) -> bool:
    """Repair the named nodes that are down. Return False if the next run has to try again."""
    try:
        servers = Servers(cluster).listed(LOOKUP_TIMEOUT)
        Handovers.of(cluster).record_without_server({*names} - servers.keys())
        # A control plane that is about to be removed still votes.
        leaving = [
            endpoint
            for endpoint in recorded
            if endpoint.name not in names and endpoint.name in servers
        ]
        leaving = [
            endpoint
            for endpoint in leaving
            if servers[endpoint.name].status not in ("off", "deleting")
        ]
        endpoints = {
            endpoint.name: endpoint
            for endpoint in (*leaving, *cluster.control_planes)
            if endpoint.name in servers
        }
        if not endpoints or servers.keys().isdisjoint(names):
            return True
        is_resized = len(recorded) != len(cluster.control_planes)
        cluster = replace(cluster, control_planes=[endpoints[name] for name in sorted(endpoints)])
        with cluster.locked() as talosctl:
            # Another number of control planes changes every config. The nodes of a cluster that
            # has never started look down, but need no restart for that.
            if is_resized and not etcd.may_have_data(talosctl, cluster.control_planes):
                return True
            return _repair(talosctl, cluster, names)
    except OxideError:
        # The `Node` resources report what is wrong.
        if is_interrupted():
            raise
        return False


def _repair(talosctl: Talosctl, cluster: ChangeInputs, names: Collection[str]) -> bool:
    kubeconfig = fetched_kubeconfig(talosctl, cluster, Servers(cluster).by_node())
    wanted = Handovers.of(cluster).known_wanted()
    endpoints = cluster.control_planes
    if not kubeconfig:
        # For example, after a change to a server type that does not boot.
        if not (
            config := next(
                (wanted[endpoint.name].config for endpoint in endpoints if endpoint.name in wanted),
                "",
            )
        ):
            return True
        kubeconfig = issued_kubeconfig(config, endpoints, cluster.cluster_name)
    cluster = replace(cluster, kubeconfig=kubeconfig)
    view = repair(talosctl, cluster, sorted(names))
    left = [
        node for node in view.nodes if node.goal and (node.looks_down or node.is_registered is None)
    ]
    # Give the advice now: the run may fail because of these nodes before it reaches them. With
    # `--replace`, it could name a server that this run deletes.
    api = KubernetesApi(kubeconfig, QUICK_API_TIMEOUT)
    if (
        left
        and not engine_command().replacements
        and (fix := unreachable.advice(talosctl, api, cluster))
    ):
        log_warning(cluster.urn, fix)
    # A journal entry already causes another try, and may be closed later in this run.
    missed = (node for node in left if node.error or node.is_talos_silent)
    return not any(node.is_control_plane and not node.journal for node in missed)
