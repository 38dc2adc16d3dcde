"""Remove replaced workers from the cluster once their replacements are Ready."""

from collections.abc import Sequence
from contextlib import suppress

from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.progress import log_warning
from oxide_components.engine.properties import is_known, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError, UntouchedError
from oxide_components.facts.naming import NODE_GROUP_LABEL, POOL_NODE_LABEL, ROLE_WORKER
from oxide_components.facts.nodes import PlannedNode
from oxide_components.hetzner.project import Project
from oxide_components.kubernetes.api import LOOK_UP_TIMEOUT, KubernetesApi
from oxide_components.kubernetes.places import LeftBehindError

from . import departures
from .cluster_node import DrainInputs
from .conditions import OF_REMOVED_POOL, UnmetConditionError
from .foresight import foresee
from .removal import ProtectedError, remove_nodes


@record
class ReplacedWorkersProps(DrainInputs):
    """
    The workers to remove after their replacements are Ready.

    During a refresh, the `Node` resources also take the cluster's credentials from these
    properties.
    """

    nodes: Sequence[PlannedNode] = ()
    """The replaced workers, from `Roster.superseded`."""
    pool: Sequence[PlannedNode] = ()
    """
    All workers of a pool that is declared separately from its cluster. Deleting this resource
    removes them from the cluster.
    """


class ReplacedWorkersLifeCycle(LifeCycle[ReplacedWorkersProps]):
    """Removes replaced workers. Pulumi deletes their servers at the end of a successful run."""

    tells_changes = True

    def diff(self, olds: ReplacedWorkersProps, news: ReplacedWorkersProps) -> bool:
        """Return whether workers have to be removed, and preview the effect on their pods."""
        names = {node.name for node in news.nodes} if is_known(news.nodes) else set()
        # Workers with the same names can be replaced a second time, which leaves the list
        # unchanged. So also update if `Roster` has blocked their deletion in this run.
        if news.nodes == olds.nodes and not departures.is_blocked(news.run, names):
            departures.allow_deletion(news.run, names)
            return olds.pool != news.pool
        if names:
            foresee(olds, names, news, after_repairs=True)
        return True

    def create(self, props: ReplacedWorkersProps) -> ReplacedWorkersProps:
        """
        Remove the replaced workers. On creation there are usually none, unless the stack's first
        run was interrupted.
        """
        remove_nodes(props.nodes, props, recorded=props.control_planes)
        return props

    def delete(self, props: ReplacedWorkersProps) -> None:
        """
        Remove all workers of a separately declared pool from the cluster, before Pulumi deletes
        their servers.

        In `pulumi destroy`, an unreachable cluster only causes a warning.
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
    """Return all workers of the pool, including any that a failed run created but did not
    record.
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
    """Completes once the replaced workers have been removed from the cluster."""
