"""
Replaces the outdated nodes of an autoscaled pool, and deletes its nodes when the pool is removed.

The cluster autoscaler creates and deletes these nodes, and Oxide never updates them in place. Once
the autoscaler uses the current machine config, Oxide drains the old nodes one at a time. The
autoscaler creates new nodes for the pending pods, and Oxide deletes the drained ones.
"""

import threading
from collections.abc import Collection, Sequence
from dataclasses import replace

from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import explained, unless_gone
from oxide_components.clients.kubernetes.api import (
    ApiUnavailableError,
    KubernetesApi,
)
from oxide_components.clients.kubernetes.drain import DrainTimeoutError, pods_to_move
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.hetzner.project import (
    remove_server,
)
from oxide_components.cluster.nodes import journal
from oxide_components.cluster.nodes.actions.cluster_node import ClusterNode, undo_on_failure
from oxide_components.cluster.nodes.actions.readiness import DOWN_AFTER
from oxide_components.cluster.nodes.loop import await_others
from oxide_components.cluster.nodes.user_conditions import (
    OF_REMOVED_POOL,
    UnmetConditionError,
    wait_for_conditions,
)
from oxide_components.cluster.scheduling import advice
from oxide_components.cluster.scheduling.forecast import Change, Forecast
from oxide_components.cluster.scheduling.refusals import (
    LeftBehindError,
    refuse_left_behind,
    wait_for_removal,
)
from oxide_components.cluster.scheduling.room_watch import warn_of_stranded_replicas
from oxide_components.common.facts.naming import NODE_GROUP_LABEL, ROLE_WORKER
from oxide_components.common.process.progress import (
    comes_true,
    log_progress,
    stop_if_interrupted,
)
from oxide_components.errors import OxideError

from . import autoscaler_groups
from .pending_pods import (
    PendingPodsError,
    owners_of,
    unschedulable_reason,
    wait_for_boot,
    wait_for_places,
    waiting_pods,
)
from .pool_props import AutoscaledPoolProps

_SCALE_DOWN_DISABLED = "cluster-autoscaler.kubernetes.io/scale-down-disabled"

_one_removal = threading.Lock()
"""Serializes the removal of pools, because each removal edits the autoscaler's Deployment."""


def replace_all(
    api: KubernetesApi, outdated: Sequence[BoundServer], props: AutoscaledPoolProps
) -> None:
    current = [server for server in props.servers() if not props.is_outdated(server)]
    staying = {AutoscaledNode(api, props, server).name for server in current}
    # Also count Node objects whose server is gone as leaving. They remain for about a minute after
    # a scale-down, but cannot run pods.
    old = {node.name for node in api.list_nodes(f"{NODE_GROUP_LABEL}={props.id}")} - staying
    names = sorted(old | {AutoscaledNode(api, props, server).name for server in outdated})
    if reason := unschedulable_reason(api, names, props.pool, props.expected):
        raise OxideError(reason)
    with props.locked() as talosctl:
        remaining = [AutoscaledNode(api, props, server) for server in outdated]
        while remaining:
            # The nodes in service would wait for the others, so those are replaced first.
            node = min(remaining, key=AutoscaledNode.is_in_service)
            node.replace(talosctl)
            remaining.remove(node)
    if not props.servers():
        autoscaler_groups.restart(api)


def remove_all(api: KubernetesApi, props: AutoscaledPoolProps) -> None:
    """Drain and delete all nodes. On failure, resume the pool: the user may want to keep it."""

    def nodes() -> list[AutoscaledNode]:
        return [AutoscaledNode(api, props, server) for server in props.servers()]

    with _one_removal:
        change = Change(ended_groups=[props.id])
        removal = refuse_left_behind(
            Forecast(api, change), [node.name for node in nodes()], props.urn
        )
        if props.wait_for:
            for node in nodes()[:1]:
                node.wait_before_removal()
        stop_if_interrupted(f"removing pool {props.pool}")
        before = autoscaler_groups.command(api)

        def undo() -> None:
            autoscaler_groups.start(api, before)
            for node in nodes():
                # Call the base class, which keeps the `scale-down-disabled` annotation.
                # Deleting a pool never sets that annotation, so if it is present, a user has
                # set it.
                ClusterNode.put_back(node)
                node.record(None)

        with undo_on_failure(props.urn, f"pool {props.pool}", undo):
            autoscaler_groups.dismiss(api, before, list(props.groups), props.urn)
            last = nodes()
            for node in last:
                node.cordon()
            forecast = Forecast(api, replace(change, leaving=[node.name for node in last]))
            for node in last:
                node.wait_before_removal()
                _drain_for_removal(node, forecast)
                node.remove()
    warn_of_stranded_replicas(api, removal, props.urn)


class AutoscaledNode(ClusterNode):
    """A node that the cluster autoscaler has created, together with its server."""

    def __init__(self, api: KubernetesApi, pool: AutoscaledPoolProps, server: BoundServer) -> None:
        # Find the Node object by the server's name, or else by its provider ID. A user may have
        # renamed the server, and an autoscaled server has no label that holds the node's name.
        id_ = f"hcloud://{server.id}"
        name = str(server.name)
        if not ((node := api.node(name)) and node.provider_id in ("", id_)):
            name = next(
                (other.name for other in api.list_nodes() if other.provider_id == id_), name
            )
        super().__init__(api, pool, name)
        self._pool = pool
        self._server = server

    def replace(self, talosctl: Talosctl) -> None:
        """Drain the node, wait until its pods run elsewhere, and delete it."""
        api = self.api
        pool = self._pool
        # A node that stays out of service waits for nothing: the others may be waiting for it.
        if self.is_in_service() or self._recovers():
            wait_for_conditions(api, pool, self.name)
            await_others(talosctl, api, pool, ROLE_WORKER, self.name, pool.pool)
        # In a full pool, the autoscaler can create a replacement only after the deletion.
        has_room = len(pool.servers()) < pool.most
        owners = owners_of(pods_to_move(api, self.name))
        waited = len(waiting_pods(api, owners))
        is_full = (
            f". Pool {pool.pool} is at autoscale.max, so no replacement node can be created "
            "first. Increase autoscale.max"
        )
        if autoscaler_groups.is_cluster_full(api):
            has_room = False
            is_full = (
                ". The cluster has as many nodes as its network allows, so no replacement node "
                "can be created first. Remove another node"
            )
        with undo_on_failure(self.urn, self.name, self.put_back):
            self.cordon()
            self._keep("true")
            # A pod may have put data on this node since the replacement of the pool's nodes began.
            # Check on both sides of the drain: a `hostPath` shows only while its pod is here.
            self._refuse_erasure()
            self.empty(hint="" if has_room else is_full)
            if has_room:
                wait_for_replacement(api, pool, owners, waited)
                # Drain again: the scheduler may have placed a pod here before it saw the cordon.
                self.empty()
            self._refuse_erasure()
        self.remove()
        if pool.fallback_options:
            # The autoscaler counts a deleted server for another minute, and orders a fallback type
            # while the pool looks full.
            autoscaler_groups.restart(api)
        if not has_room:
            wait_for_replacement(api, pool, owners, waited)

    def _refuse_erasure(self) -> None:
        if reason := advice.erasure_reason(Forecast(self.api).removal([self.name])):
            raise LeftBehindError(reason)

    def is_in_service(self) -> bool:
        node = self.api.node(self.name)
        return node is not None and node.is_ready and not node.is_cordoned_by_oxide

    def _recovers(self) -> bool:
        if (node := self.api.node(self.name)) and node.is_cordoned_by_oxide:
            return False
        return comes_true(self.is_in_service, DOWN_AFTER, silence=(ApiUnavailableError,))

    def cordon(self) -> None:
        self.record(journal.Entry(action=journal.Do.CORDON))
        super().cordon()

    def record(self, entry: journal.Entry | None) -> None:
        """Write the journal, which makes the next run update the pool if this one is killed."""
        if journal.entry_of(self._server) != entry:
            # The autoscaler can delete a server at any time.
            with explained(self.name), unless_gone():
                self._server.reload()
                self._server = journal.write(self._server, entry)

    def wait_before_removal(self) -> None:
        """Wait for the `rollout.waitFor` conditions of a pool that is being removed."""
        try:
            wait_for_conditions(self.api, self._pool, self.name)
        except UnmetConditionError as error:
            raise OxideError(f"{error}. {OF_REMOVED_POOL}") from None

    def empty(self, *, hint: str = "") -> None:
        """Drain the node, and name it in errors: Pulumi shows only the pool's resource name."""
        try:
            self.drain()
        except OxideError as error:
            raise OxideError(f"{self.name}: {error}{hint}") from None

    def remove(self) -> None:
        """Delete the server first, so that the Node object stays if Hetzner rejects that."""
        stop_if_interrupted(f"deleting {self.name}")
        remove_server(self._server)
        self.api.delete_node(self.name)
        log_progress(self.urn, f"removed {self.name}")

    def put_back(self) -> None:
        """Uncordon the node, and allow the autoscaler to scale it down again."""
        self._keep(None)
        super().put_back()
        self.record(None)

    def _keep(self, value: str | None) -> None:
        """Set or remove `scale-down-disabled`, which keeps a drained node until its pods run."""
        if (node := self.api.node(self.name)) and node.has_cordon_annotation:
            annotations = {_SCALE_DOWN_DISABLED: value}
            self.api.patch_node(self.name, {"metadata": {"annotations": annotations}})


def _drain_for_removal(node: AutoscaledNode, forecast: Forecast) -> None:
    # Pulumi deletes a resource with the properties in the state.
    hint = (
        ". A removed pool keeps its old timeout, so for slow pods, run `kubectl drain "
        f"{node.name} --ignore-daemonsets --delete-emptydir-data`, then `pulumi up`"
    )
    removal = wait_for_removal(forecast, [node.name], node.urn)
    try:
        node.drain_for_good(forecast, removal)
    except OxideError as error:
        is_timeout = isinstance(error, DrainTimeoutError)
        raise OxideError(f"{node.name}: {error}{hint if is_timeout else ''}") from None


def wait_for_replacement(
    api: KubernetesApi, pool: AutoscaledPoolProps, owners: Collection[str], waited: int = 0
) -> None:
    """Wait until the evicted pods of `owners` run, and the pool's new nodes are seen to boot."""
    if not owners:
        return
    wait_for_places(api, owners, pool.urn, pool.node_timeout, waited)
    try:
        wait_for_boot(
            api, pool, [server for server in pool.servers() if not pool.is_outdated(server)]
        )
    except OxideError as error:
        raise PendingPodsError(str(error), owners) from None
