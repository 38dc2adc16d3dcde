"""
Replace the outdated nodes of an autoscaled pool, and delete its nodes when the pool is removed.

The cluster autoscaler creates and deletes these nodes, and Oxide never updates them in place. Once
the autoscaler uses the current machine config, Oxide drains the old nodes one at a time. The
autoscaler creates new nodes for the pending pods, and Oxide deletes the drained ones.
"""

import threading
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import LOOKUP_TIMEOUT, explained, unless_gone
from oxide_components.clients.kubernetes.api import (
    QUICK_API_TIMEOUT,
    ApiUnavailableError,
    KubernetesApi,
)
from oxide_components.clients.kubernetes.drain import DrainTimeoutError, pods_to_move
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.autoscaling import autoscaler_groups
from oxide_components.cluster.autoscaling.pending_pods import (
    PendingPodsError,
    owners_of,
    unschedulable_reason,
    wait_for_boot,
    wait_for_places,
    waiting_pods,
)
from oxide_components.cluster.autoscaling.pool_props import INTERRUPTED_CONFIG, AutoscaledPoolProps
from oxide_components.cluster.hetzner.custom_labels import Labels, needs_relabelling, relabel
from oxide_components.cluster.hetzner.deletion_refusals import protection_refusal
from oxide_components.cluster.hetzner.project import (
    remove_server,
)
from oxide_components.cluster.hetzner.server_losses import warn_of_losses
from oxide_components.cluster.nodes import journal
from oxide_components.cluster.nodes.actions.cluster_node import ClusterNode, undo_on_failure
from oxide_components.cluster.nodes.actions.readiness import DOWN_AFTER
from oxide_components.cluster.nodes.loop import await_others
from oxide_components.cluster.nodes.omitted_pools import is_composed, omission_error
from oxide_components.cluster.nodes.user_conditions import (
    OF_REMOVED_POOL,
    UnmetConditionError,
    wait_for_conditions,
    warn_of_conditions,
)
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.cluster.scheduling import advice
from oxide_components.cluster.scheduling.forecast import Change, Forecast
from oxide_components.cluster.scheduling.refusals import (
    LeftBehindError,
    refuse_left_behind,
    wait_for_removal,
)
from oxide_components.cluster.scheduling.room_watch import warn_of_stranded_replicas
from oxide_components.cluster.state.stack_objects import destroys_cluster
from oxide_components.common.facts.naming import NODE_GROUP_LABEL, ROLE_WORKER
from oxide_components.common.process.progress import (
    comes_true,
    log_facts,
    log_info,
    log_progress,
    log_warning,
    stop_if_interrupted,
)
from oxide_components.engine.life_cycle import LifeCycle, UnfinishedError
from oxide_components.engine.properties import is_known
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError, listed

_SCALE_DOWN_DISABLED = "cluster-autoscaler.kubernetes.io/scale-down-disabled"

_one_removal = threading.Lock()
"""Serializes the removal of pools, because each removal edits the autoscaler's Deployment."""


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
                _wait_for_replacement(api, pool, owners, waited)
                # Drain again: the scheduler may have placed a pod here before it saw the cordon.
                self.empty()
            self._refuse_erasure()
        self.remove()
        if pool.fallback_options:
            # The autoscaler counts a deleted server for another minute, and orders a fallback type
            # while the pool looks full.
            autoscaler_groups.restart(api)
        if not has_room:
            _wait_for_replacement(api, pool, owners, waited)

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


class AutoscaledPoolLifeCycle(LifeCycle[AutoscaledPoolProps]):
    """Replaces a pool's outdated nodes, with the same safety checks as any rolling update."""

    logs_own_diff = True

    def diff(self, olds: AutoscaledPoolProps, news: AutoscaledPoolProps) -> bool:
        """Report each outdated node in the preview, and return whether an update is needed."""
        if destroys_cluster(olds.urn, olds.cluster_name):
            # Pulumi also calls `diff` for a targeted destroy, with unknown inputs.
            return False
        try:
            # Look up the servers with the control planes from the state: a preview may not know the
            # IP addresses of new control planes yet.
            known = replace(news, control_planes=olds.control_planes)
            servers = known.servers(LOOKUP_TIMEOUT)
        except OxideError as error:
            fate = "The update tries again, and any that it finds are drained and deleted"
            log_warning(news.urn, f"cannot list the pool's outdated nodes: {error}. {fate}")
            log_facts(news.urn, outdated=[])
            return True
        outdated = list(filter(news.is_outdated, servers))
        if not news.held:
            _refuse_protected(outdated)
            if is_known(news.config):
                _refuse_shrinking(news, servers, outdated)
        waits = f"waits ({news.held}): " if news.held else ""
        for server in outdated:
            log_info(news.urn, f"{waits}{server.name} is drained and deleted")
        if outdated and not news.held:
            warn_of_losses(news, outdated, news.urn)
            _preview_effects(olds.kubeconfig, outdated, news)
        if relabels := _changes_labels(servers, olds.hetzner_labels, news.hetzner_labels):
            log_info(news.urn, "changes the Hetzner labels of the pool's servers")
        log_facts(news.urn, outdated=[server.name for server in outdated])
        return (
            (bool(outdated) and not news.held)
            or any(journal.entry_of(server) for server in servers)
            or bool(olds.homeless)
            or relabels
            or _recorded(olds) != _recorded(news)
        )

    def create(self, props: AutoscaledPoolProps) -> AutoscaledPoolProps:
        """Replace outdated nodes one at a time, until one fails or its pods stay pending."""
        api = KubernetesApi(props.kubeconfig)
        # Sort outdated servers last, so that up-to-date nodes are uncordoned before any drain.
        servers = sorted(props.servers(), key=props.is_outdated)
        outdated = [server for server in servers if props.is_outdated(server) and not props.held]
        _refuse_protected(outdated)
        _refuse_shrinking(props, servers, outdated)
        try:
            # Re-enable the pool's node groups in the autoscaler. Deleting a pool disables them
            # first, so they stay disabled if that deletion was interrupted or was limited by
            # `--target` to the pool's nodes.
            autoscaler_groups.serve(api, props.groups, props.urn)
            _wait_for_replacement(api, props, props.homeless)
            for server in servers:
                if server not in outdated:
                    # Uncordon the node: an interrupted run may have cordoned it for a change that
                    # has since been reverted.
                    AutoscaledNode(api, props, server).put_back()
            if outdated:
                _replace_all(api, outdated, props)
        except OxideError as error:
            reason = (
                f"{error}. The remaining nodes were not changed. Run `pulumi up` again to resume"
            )
            # It is safe to record the new config: the next run still finds the outdated servers by
            # their labels at Hetzner.
            homeless = error.owners if isinstance(error, PendingPodsError) else ()
            raise UnfinishedError(reason, replace(props, homeless=homeless)) from None
        return replace(props, homeless=())

    def update(self, olds: AutoscaledPoolProps, news: AutoscaledPoolProps) -> AutoscaledPoolProps:
        _relabel(news, olds.hetzner_labels)
        return self.create(replace(news, homeless=olds.homeless))

    def read(self, props: AutoscaledPoolProps) -> AutoscaledPoolProps:
        """Force an update in the next run if an interrupted run has left nodes cordoned."""
        try:
            nodes = KubernetesApi(props.kubeconfig, timeout=5).list_nodes(
                f"{NODE_GROUP_LABEL}={props.id}"
            )
        except OxideError:
            # A refresh must succeed even if the cluster is down.
            return props
        if any(node.has_cordon_annotation for node in nodes):
            return replace(props, config=INTERRUPTED_CONFIG)
        return props

    def delete(self, props: AutoscaledPoolProps) -> None:
        """Drain and delete all nodes. On failure, resume the pool: the user may want to keep it."""
        api = KubernetesApi(props.kubeconfig)

        def nodes() -> list[AutoscaledNode]:
            return [AutoscaledNode(api, props, server) for server in props.servers()]

        servers = props.servers()
        _refuse_omitted(props, servers)
        _refuse_protected(servers)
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


def _refuse_omitted(props: AutoscaledPoolProps, servers: Sequence[BoundServer]) -> None:
    """Keep a composed cluster's servers, unless this run has seen the pool's count of 0."""
    is_emptied = props.pool in (Handovers.of(props).empty_pools() or ())
    if is_emptied or not (servers and is_composed(props.urn)):
        return
    if not destroys_cluster(props.urn, props.cluster_name):
        raise OxideError(omission_error(props.pool))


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


class AutoscaledPool(Resource[AutoscaledPoolProps], life_cycle=AutoscaledPoolLifeCycle):
    """Replaces a pool's outdated nodes. Deleting the resource drains and deletes all nodes."""


def _recorded(props: AutoscaledPoolProps) -> tuple[object, ...]:
    """Return the properties that must stay current in the state, even if no node is outdated."""
    return (
        props.config,
        props.fallback_options,
        props.control_planes,
        props.kubeconfig,
        props.talosconfig,
        props.drain_timeout,
    )


def _changes_labels(
    servers: Iterable[BoundServer], recorded: Labels | None, desired: Labels | None
) -> bool:
    if not is_known(desired) or (recorded or {}) != (desired or {}):
        return True
    return any(needs_relabelling(server, recorded, desired) for server in servers)


def _relabel(props: AutoscaledPoolProps, recorded: Labels | None) -> None:
    """Apply the custom labels to existing servers. The autoscaler sets them on new ones."""
    if not (recorded or props.hetzner_labels):
        return
    for server in props.servers():
        if needs_relabelling(server, recorded, props.hetzner_labels):
            # The autoscaler can delete a server at any time.
            with explained(f"labels of {server.name}"), unless_gone():
                server.reload()
                relabel(server, recorded, props.hetzner_labels)


def _preview_effects(
    kubeconfig: str, outdated: Sequence[BoundServer], props: AutoscaledPoolProps
) -> None:
    """In a preview, raise if local volumes would be lost, and warn of unschedulable pods."""
    try:
        api = KubernetesApi(kubeconfig, QUICK_API_TIMEOUT)
        names = [AutoscaledNode(api, props, server).name for server in outdated]
        removal = Forecast(api).removal(names)
        unschedulable = unschedulable_reason(api, names, props.pool, props.expected)
        warn_of_conditions(api, props)
    except OxideError:
        # An unreachable cluster must not fail the preview. The update checks again.
        return
    if erased := advice.erasure_reason(removal):
        raise LeftBehindError(erased)
    if claims := removal.local_data.doubtful_claims:
        log_warning(props.urn, advice.doubtful_claims_warning(claims))
    if unschedulable:
        log_warning(props.urn, unschedulable)


def _wait_for_replacement(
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


def _refuse_protected(servers: Iterable[BoundServer]) -> None:
    if reason := protection_refusal(servers):
        raise OxideError(reason)


def _refuse_shrinking(
    pool: AutoscaledPoolProps, servers: Sequence[BoundServer], outdated: Iterable[BoundServer]
) -> None:
    """A full pool deletes a node first, and a group that cannot grow orders no successor."""
    closed = {group for group, option in pool.groups.items() if option.startswith("0:0:")}
    names = [server.name for server in outdated if server.labels[NODE_GROUP_LABEL] in closed]
    if names and len(servers) >= pool.most:
        raise OxideError(
            f"Replacing {listed(names)} could shrink pool {pool.pool}: it has {len(servers)} "
            f"nodes, autoscale.max is {pool.most}, and it orders no more nodes of the cluster's "
            f"fallback types. Increase autoscale.max to {len(servers) + 1}, or give the pool "
            "fallback types of its own"
        )


def _replace_all(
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
