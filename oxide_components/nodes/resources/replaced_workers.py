"""
The `ReplacedWorkers` resource, which removes old workers once the new workers are Ready.

If one run both adds and removes workers, the removal of the old ones is deferred to this resource,
so that their pods can move to the new ones.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress

from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.progress import log_info, log_warning
from oxide_components.engine.properties import is_known, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError, UntouchedError
from oxide_components.facts.naming import NODE_GROUP_LABEL, POOL_NODE_LABEL, ROLE_WORKER
from oxide_components.facts.nodes import PlannedNode
from oxide_components.hetzner.project import Project
from oxide_components.kubernetes.api import LOOK_UP_TIMEOUT, KubernetesApi
from oxide_components.kubernetes.places import LeftBehindError
from oxide_components.nodes import departures
from oxide_components.nodes.actions.cluster_node import DrainInputs
from oxide_components.nodes.conditions import OF_REMOVED_POOL, UnmetConditionError
from oxide_components.nodes.leaving import ProtectedError, remove_nodes
from oxide_components.nodes.preview.removals import foresee


@record
class ReplacedWorkersProps(DrainInputs):
    """
    The old workers to remove once the new workers are Ready, and the credentials to do so.

    The credentials have a second use. Oxide's per-node `Node` resources do not store credentials in
    their own state, so during a refresh they use the ones that are stored here.
    """

    nodes: Sequence[PlannedNode] = ()
    """
    The old workers to remove. The list comes from the `superseded` output of the `Roster` resource.
    """
    pool: Sequence[PlannedNode] = ()
    """
    All workers of the pool. Deleting this resource removes them from the cluster. Empty unless this
    resource belongs to a `WorkerPool` that a user can delete while its cluster keeps running.
    """


class ReplacedWorkersLifeCycle(LifeCycle[ReplacedWorkersProps]):
    """
    Drains and removes old workers after new ones have replaced them. Pulumi deletes the old
    workers' servers at the end of a successful run.
    """

    tells_changes = True

    def check(
        self, _olds: ReplacedWorkersProps | None, news: ReplacedWorkersProps
    ) -> Iterable[str]:
        """Announce the removals, which `Roster` does only if the desired nodes change."""
        for node in news.nodes if news.nodes and is_known(news.nodes) else ():
            if departures.is_blocked(news.run, [node.name]):
                log_info(news.urn, f"{node.name} will be removed: drained, reset and deleted")
        return ()

    def diff(self, olds: ReplacedWorkersProps, news: ReplacedWorkersProps) -> bool:
        """
        Return True if there are old workers to remove, or if the list of the pool's workers
        changed.

        If workers will be removed, also report how that affects their pods.
        """
        names = {node.name for node in news.nodes} if is_known(news.nodes) else set()
        # An unchanged list does not prove that there is nothing to do: workers with the same names
        # can be added back and replaced again. In that case, `Roster` has blocked the deletion of
        # their servers in this run.
        if news.nodes == olds.nodes and not departures.is_blocked(news.run, names):
            departures.allow_deletion(news.run, names)
            return olds.pool != news.pool
        if names:
            foresee(olds, names, news, after_repairs=True)
        return True

    def create(self, props: ReplacedWorkersProps) -> ReplacedWorkersProps:
        """
        Remove the old workers in `props.nodes` from the cluster.

        When the resource is first created, the list is usually empty. It can have entries if the
        stack's first run was interrupted.
        """
        remove_nodes(props.nodes, props, recorded=props.control_planes)
        return props

    def delete(self, props: ReplacedWorkersProps) -> None:
        """
        When a `WorkerPool` is deleted without its cluster, remove all its workers from the cluster
        before Pulumi deletes their servers.

        If the cluster is unreachable, the deletion fails. In `pulumi destroy`, or if no control
        plane's server is running, it only logs a warning, and the servers are deleted without a
        drain.
        """
        if not props.pool:
            return
        pool = _whole_pool(props)
        try:
            remove_nodes(pool, props, recorded=props.control_planes)
        except (ProtectedError, LeftBehindError):
            raise
        except UnmetConditionError as error:
            raise OxideError(f"{error}. {OF_REMOVED_POOL}") from None
        except UntouchedError as error:
            if props.run.has_program and _has_running_control_plane(props):
                # Fail: the cluster may be healthy, and only unreachable from this machine.
                raise
            departures.allow_deletion(props.run, (node.name for node in pool))
            log_warning(props.urn, f"deleting the pool's servers without a drain: {error}")


def _has_running_control_plane(props: ReplacedWorkersProps) -> bool:
    names = {node.name for node in props.control_planes}
    servers = Project.of(props.run, props.cluster_name).by_node()
    return any(servers[name].status != "off" for name in names & servers.keys())


def _whole_pool(props: ReplacedWorkersProps) -> list[PlannedNode]:
    """
    Return the pool's workers in the state, plus any other Kubernetes nodes with the pool's label.

    A failed run can have created workers without recording them in this resource.
    """
    found, pools = {node.name: node for node in props.pool}, {node.pool for node in props.pool}
    # If the API is unreachable, use only the workers in the state.
    with suppress(OxideError):
        for node in KubernetesApi(props.kubeconfig, LOOK_UP_TIMEOUT).list_nodes():
            pool = node.labels.get(POOL_NODE_LABEL, "")
            if pool in pools and NODE_GROUP_LABEL not in node.labels:
                worker = PlannedNode(name=node.name, role=ROLE_WORKER, pool=pool, index=0)
                found.setdefault(node.name, worker)
    return list(found.values())


class ReplacedWorkers(Resource[ReplacedWorkersProps], life_cycle=ReplacedWorkersLifeCycle):
    """A resource that removes old workers from the cluster once their replacements are Ready."""
