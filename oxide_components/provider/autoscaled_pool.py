"""The `AutoscaledPool` resource. `cluster/autoscaling/pool_nodes` changes its nodes."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import LOOKUP_TIMEOUT, explained, unless_gone
from oxide_components.clients.kubernetes.api import (
    QUICK_API_TIMEOUT,
    KubernetesApi,
)
from oxide_components.cluster.autoscaling.pool_props import INTERRUPTED_CONFIG, AutoscaledPoolProps
from oxide_components.cluster.hetzner.custom_labels import Labels, needs_relabelling, relabel
from oxide_components.cluster.nodes import journal
from oxide_components.cluster.nodes.connection import with_current_access
from oxide_components.cluster.nodes.omitted_pools import is_composed, omission_error
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.cluster.scheduling.forecast import Forecast
from oxide_components.cluster.state.stack_objects import destroys_cluster
from oxide_components.common.facts.naming import NODE_GROUP_LABEL
from oxide_components.common.process.progress import (
    log_facts,
    log_info,
    log_warning,
)
from oxide_components.engine.life_cycle import LifeCycle, UnfinishedError
from oxide_components.engine.properties import is_known
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError, listed
lazy from oxide_components.cluster.autoscaling import autoscaler_groups
lazy from oxide_components.cluster.autoscaling.pending_pods import (
    PendingPodsError,
    unschedulable_reason,
)
lazy from oxide_components.cluster.autoscaling.pool_nodes import (
    AutoscaledNode,
    remove_all,
    replace_all,
    wait_for_replacement,
)
lazy from oxide_components.cluster.hetzner.deletion_refusals import protection_refusal
lazy from oxide_components.cluster.hetzner.server_losses import warn_of_losses
lazy from oxide_components.cluster.nodes.user_conditions import (
    warn_of_conditions,
)
lazy from oxide_components.cluster.scheduling import advice
lazy from oxide_components.cluster.scheduling.refusals import (
    LeftBehindError,
)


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
            wait_for_replacement(api, props, props.homeless)
            for server in servers:
                if server not in outdated:
                    # Uncordon the node: an interrupted run may have cordoned it for a change that
                    # has since been reverted.
                    AutoscaledNode(api, props, server).put_back()
            if outdated:
                replace_all(api, outdated, props)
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
        servers = props.servers()
        _refuse_omitted(props, servers)
        _refuse_protected(servers)
        props = with_current_access(props)
        remove_all(KubernetesApi(props.kubeconfig), props)


def _refuse_omitted(props: AutoscaledPoolProps, servers: Sequence[BoundServer]) -> None:
    """Keep a composed cluster's servers, unless this run has seen the pool's count of 0."""
    is_emptied = props.pool in (Handovers.of(props).empty_pools() or ())
    if is_emptied or not (servers and is_composed(props.urn)):
        return
    if not destroys_cluster(props.urn, props.cluster_name):
        raise OxideError(omission_error(props.pool))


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
