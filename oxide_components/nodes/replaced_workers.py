"""Workers that others have replaced leave, once those others are Ready."""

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
from .removal import ProtectedError, let_leave


@record
class ReplacedWorkersProps(DrainInputs):
    """Workers that have to leave after the others are there. A refresh of the nodes finds its credentials here."""

    nodes: Sequence[PlannedNode] = ()
    """What the roster calls superseded."""
    pool: Sequence[PlannedNode] = ()
    """Workers that leave with this resource, because their cluster lives on without them."""


class ReplacedWorkersLifeCycle(LifeCycle[ReplacedWorkersProps]):
    """Lets these nodes leave. Servers are deleted after every update has succeeded."""

    tells_changes = True

    def diff(self, olds: ReplacedWorkersProps, news: ReplacedWorkersProps) -> bool:
        """Other nodes are to leave. Where the roster has changed in an earlier run, this preview is the one that tells of their pods."""
        names = {node.name for node in news.nodes} if is_known(news.nodes) else set()
        # Since these have left, there may have been others of their names.
        if news.nodes == olds.nodes and not departures.is_blocked(news.run, names):
            departures.allow_deletion(news.run, names)
            return olds.pool != news.pool
        if names:
            foresee(olds, names, news, after_repairs=True)
        return True

    def create(self, props: ReplacedWorkersProps) -> ReplacedWorkersProps:
        """Let the nodes leave; a first run has none, unless it was cut off and gone on with."""
        let_leave(props.nodes, props, recorded=props.control_planes)
        return props

    def delete(self, props: ReplacedWorkersProps) -> None:
        """Let the whole pool leave, before its servers go. A destroy does not wait for a silent cluster."""
        if not props.pool:
            return
        pool = _whole_pool(props)
        try:
            let_leave(pool, props, recorded=props.control_planes)
        except (ProtectedError, LeftBehindError):
            raise
        except UnmetConditionError as error:
            raise OxideError(f"{error}. {OF_REMOVED_POOL}") from None
        except UntouchedError as error:
            if props.run.has_program and _has_running_control_plane(props):
                # The cluster may be healthy, and only unreachable from here.
                raise
            departures.allow_deletion(props.run, (node.name for node in pool))
            log_warning(props.urn, f"the pool's servers go without a farewell: {error}")


def _has_running_control_plane(props: ReplacedWorkersProps) -> bool:
    names = {node.name for node in props.control_planes}
    servers = Project.of(props.run, props.cluster_name).by_node()
    return any(servers[name].status != "off" for name in names & servers.keys())


def _whole_pool(props: ReplacedWorkersProps) -> list[PlannedNode]:
    """All workers of a pool that goes, also those of a run that has failed after it had made them."""
    found, pools = {node.name: node for node in props.pool}, {node.pool for node in props.pool}
    # Without its answer, the others are those that are known.
    with suppress(OxideError):
        for node in KubernetesApi(props.kubeconfig, LOOK_UP_TIMEOUT).list_nodes():
            pool = node.labels.get(POOL_NODE_LABEL, "")
            if pool in pools and NODE_GROUP_LABEL not in node.labels:
                worker = PlannedNode(name=node.name, role=ROLE_WORKER, pool=pool, index=0)
                found.setdefault(node.name, worker)
    return list(found.values())


class ReplacedWorkers(Resource[ReplacedWorkersProps], life_cycle=ReplacedWorkersLifeCycle):
    """Exists once they have left."""
