"""The `ReplacedWorkers` resource, which removes old workers once the new workers are Ready."""

from collections.abc import Iterable, Sequence
from contextlib import suppress

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.cluster.nodes.connection import with_current_access
from oxide_components.cluster.nodes.inputs import DrainInputs
from oxide_components.common.facts.naming import NODE_GROUP_LABEL, POOL_NODE_LABEL, ROLE_WORKER
from oxide_components.common.facts.nodes import PlannedNode, access_condition
from oxide_components.common.process.progress import log_info, log_warning
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import is_known, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError, UntouchedError, listed
lazy from oxide_components.cluster.hetzner.project import Project
lazy from oxide_components.cluster.nodes.preview.announcement import tell_plan
lazy from oxide_components.cluster.nodes.preview.removals import (
    preview_removals,
    warn_of_server_losses,
)
lazy from oxide_components.cluster.nodes.removal import ProtectedError, remove_nodes
lazy from oxide_components.cluster.nodes.user_conditions import OF_REMOVED_POOL, UnmetConditionError
lazy from oxide_components.cluster.run_data import deletion_blocks
lazy from oxide_components.cluster.scheduling.forecast import NO_CHANGE
lazy from oxide_components.cluster.scheduling.refusals import LeftBehindError


@record
class ReplacedWorkersProps(DrainInputs):
    """A refresh of the `Node` resources, which store no credentials, uses the ones stored here."""

    nodes: Sequence[PlannedNode] = ()
    """The old workers to remove: the `superseded` output of `Roster`."""
    pool: Sequence[PlannedNode] = ()
    """All workers of a joining `WorkerPool`. Deleting this resource removes them."""


class ReplacedWorkersLifeCycle(LifeCycle[ReplacedWorkersProps]):
    logs_own_diff = True

    def check(
        self, _olds: ReplacedWorkersProps | None, news: ReplacedWorkersProps
    ) -> Iterable[str]:
        """Announce the removals, which `Roster` does only if the desired nodes change."""
        if news.nodes and is_known(news.nodes):
            for node in news.nodes:
                if deletion_blocks.is_blocked(news.run, [node.name]):
                    log_info(news.urn, f"{node.name} will be removed: drained, reset and deleted")
        return ()

    def diff(self, olds: ReplacedWorkersProps, news: ReplacedWorkersProps) -> bool:
        names = {node.name for node in news.nodes} if is_known(news.nodes) else set()
        # An unchanged list does not prove that there is nothing to do: workers with the same names
        # can be added back and replaced again. In that case, `Roster` has blocked the deletion of
        # their servers in this run.
        if news.nodes == olds.nodes and not deletion_blocks.is_blocked(news.run, names):
            deletion_blocks.allow_deletion(news.run, names)
            return olds.pool != news.pool
        if names:
            warn_of_server_losses(olds, names)
            tell_plan(news.urn, preview_removals(olds, names, news, NO_CHANGE, after_repairs=True))
        return True

    def create(self, props: ReplacedWorkersProps) -> ReplacedWorkersProps:
        remove_nodes(props.nodes, props, recorded=props.control_planes)
        return props

    def delete(self, props: ReplacedWorkersProps) -> None:
        """
        Remove the workers of a `WorkerPool` that is deleted without its cluster.

        An unreachable cluster is an error, unless no control plane is running.
        """
        if not props.pool:
            return
        props = with_current_access(props)
        pool = _whole_pool(props)
        try:
            remove_nodes(pool, props, recorded=props.control_planes)
        except ProtectedError, LeftBehindError:
            raise
        except UnmetConditionError as error:
            raise OxideError(f"{error}. {OF_REMOVED_POOL}") from None
        except UntouchedError as error:
            # The cluster may be healthy, and only unreachable from this machine.
            if running := _running_control_planes(props):
                if props.run.is_update:
                    raise
                raise OxideError(_locked_out_reason(props, running)) from None
            deletion_blocks.allow_deletion(props.run, (node.name for node in pool))
            log_warning(props.urn, f"deleting the pool's servers without a drain: {error}")


def _running_control_planes(props: ReplacedWorkersProps) -> list[str]:
    """Return the names of their servers."""
    names = {node.name for node in props.control_planes}
    servers = Project.of(props.run, props.cluster_name).by_node()
    existing = [servers[name] for name in sorted(names & servers.keys())]
    return [server.name for server in existing if server.status != "off"]


def _locked_out_reason(props: ReplacedWorkersProps, control_planes: Sequence[str]) -> str:
    commands = [f"`hcloud server poweroff {name}`" for name in control_planes]
    return (
        "The pool's servers were not deleted: the cluster does not answer, so Oxide cannot check "
        f"them for local volumes. Check that {access_condition(props.control_planes)}, or run "
        "`oxide firewall open` in the cluster's stack. Then run the same command again. "
        "If the cluster is broken and you want "
        f"to destroy it too, first run {listed(commands)}"
    )


def _whole_pool(props: ReplacedWorkersProps) -> list[PlannedNode]:
    """
    Return the recorded workers of a pool.

    Also return the nodes that only have the pool's label: a failed run records none.
    """
    workers = {node.name: node for node in props.pool}
    pools = {node.pool for node in props.pool}
    # If the API is unreachable, use only the workers in the state.
    with suppress(OxideError):
        for node in KubernetesApi(props.kubeconfig, QUICK_API_TIMEOUT).list_nodes():
            pool = node.labels.get(POOL_NODE_LABEL, "")
            if pool in pools and NODE_GROUP_LABEL not in node.labels:
                worker = PlannedNode(name=node.name, role=ROLE_WORKER, pool=pool, index=0)
                workers.setdefault(node.name, worker)
    return list(workers.values())


class ReplacedWorkers(Resource[ReplacedWorkersProps], life_cycle=ReplacedWorkersLifeCycle):
    """A resource that removes old workers from the cluster once their replacements are Ready."""
