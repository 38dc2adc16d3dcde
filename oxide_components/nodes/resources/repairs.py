"""
The `Repairs` resource, which applies the desired settings to nodes that are down before any healthy
node is changed.

This order lets a user revert a setting that broke a node. In the normal order, the update of the
healthy nodes would wait for the broken node to recover. Node removals and Cilium's Helm release may
also need the broken node's API server.

Repairs run before any other change to the cluster, and again whenever a node's update has to wait
for other nodes.
"""

import hashlib
import threading
import uuid
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace

from hcloud.servers import BoundServer

from oxide_components.engine.life_cycle import LifeCycle, UnfinishedError
from oxide_components.engine.progress import comes_true, is_interrupted, log_info, log_warning
from oxide_components.engine.properties import is_known, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
from oxide_components.facts.naming import ROLE_CONTROL_PLANE
from oxide_components.facts.nodes import Endpoint, WantedNode
from oxide_components.hetzner.api import LOOKUP_TIMEOUT
from oxide_components.hetzner.project import Project
from oxide_components.kubernetes.api import LOOK_UP_TIMEOUT, ApiUnavailableError, KubernetesApi
from oxide_components.kubernetes.objects import KubeNode
from oxide_components.nodes import journal, unreachable
from oxide_components.nodes.changing_node import ChangingNode
from oxide_components.nodes.health import Health
from oxide_components.nodes.inputs import ChangeInputs, NodeInputs, inputs_of_server
from oxide_components.nodes.mark import digest, mark_of
from oxide_components.nodes.observation import Observed, Power
from oxide_components.nodes.preview.restarts import foresee_repairs
from oxide_components.nodes.reaching import fresh_kubeconfig, issued_kubeconfig
from oxide_components.nodes.steps import Step, config_changes
from oxide_components.nodes.turn import Turn
from oxide_components.talos import etcd
from oxide_components.talos.talosctl import Talosctl, TalosError

from .node_config import is_whole


@record
class RepairsProps(ChangeInputs):
    """
    Properties of the `Repairs` resource, which updates each node in `nodes` that is down.

    The `kubeconfig` input is empty, because the resource runs before the Kubernetes API is known to
    be ready. The resource gets its own kubeconfig instead.
    """

    nodes: Sequence[str] = ()
    wanted: str = ""
    """
    A hash of the desired state of all `nodes`, so that a change to any node updates this resource.
    Empty if the desired state is unknown in a preview.
    """
    removed: Sequence[Endpoint] | None = None
    """Control planes that have been removed from the settings, but whose servers still run."""
    pending: bool | None = None
    """
    Output: whether a control plane may still be down, for example because its repair failed or it
    was unreachable. Later runs then check the control planes, and try again if one is down.
    """
    handled: Mapping[str, str] | None = None
    """
    Output: for each node, a hash of the last desired state for which it needed no further repair.

    If a repair fails or is interrupted, the next run learns from this hash that the node's settings
    have changed, although it no longer sees the previous settings.
    """
    repair_ids: Mapping[str, str] | None = None
    """
    Output: a random ID for the latest repair of each node, by node name.

    Each `Node` resource records the last ID that it has seen, and is updated if the ID here
    differs. This matters if a run fails after a repair but before the `Node` resource is updated.
    That resource's outputs are then outdated, and without the ID the next run might not update it.
    """


class RepairsLifeCycle(LifeCycle[RepairsProps]):
    """
    Implements the `Repairs` resource. Whenever the desired state of any node changes, it updates
    the nodes that are down.
    """

    tells_changes = True

    def filled(self, olds: RepairsProps | None, news: RepairsProps) -> RepairsProps:
        news = replace(news, removed=(olds and _removed(olds, news)) or None)
        if not all(map(is_known, (news.cluster_name, *news.nodes))):
            return news
        declared = news.run.cluster(news.cluster_name).wanted
        wanted = [declared[name] for name in news.nodes if name in declared]
        if not all(map(is_whole, wanted)):
            return news
        text = " ".join(f"{one.name} {one.server_type} {digest(one)}" for one in wanted)
        return replace(news, wanted=hashlib.sha256(text.encode()).hexdigest()[:16])

    def diff(self, olds: RepairsProps, news: RepairsProps) -> bool:
        news.run.cluster(olds.cluster_name).repair_ids.update(olds.repair_ids or {})
        # Also run repairs if control planes are about to be removed. A control plane that has gone
        # down since the last run would otherwise block the removal forever.
        has_changes = bool(news.removed) or olds.wanted != news.wanted
        runs = has_changes or (bool(olds.pending) and news.run.has_program and _may_be_down(olds))
        if runs and news.run.has_program:
            _foresee(olds, news)
        return runs

    def create(self, props: RepairsProps) -> RepairsProps:
        return self.update(props, props)

    def update(self, olds: RepairsProps, news: RepairsProps) -> RepairsProps:
        """
        Repair the nodes that are down.

        If a repair fails, this update still succeeds. The error is reported later in the run, by
        the `Node` resource of the affected node.
        """
        left: Collection[str] = news.nodes
        wanted = news.run.cluster(news.cluster_name).wanted
        for name, handled in (olds.handled or {}).items():
            if name in wanted and digest(wanted[name]) != handled:
                wanted[name] = replace(wanted[name], has_changed=True)
        # Changing the number of control planes changes every node's machine config. If etcd has not
        # been bootstrapped yet, the nodes appear to be down, but must not be restarted because of
        # that change.
        is_resized = len(olds.control_planes) != len(news.control_planes)
        news = replace(news, control_planes=[*news.control_planes, *(news.removed or ())])
        try:
            servers = Project.of(news.run, news.cluster_name, LOOKUP_TIMEOUT).by_node()
            news.run.cluster(news.cluster_name).new_servers.update(news.nodes - servers.keys())
            if servers.keys().isdisjoint(news.nodes):
                return _recorded(news, ())
            with news.locked() as talosctl:
                kubeconfig = _kubeconfig(talosctl, news, servers)
                if kubeconfig and is_resized and _awaits_bootstrap(talosctl, olds, servers):
                    return _recorded(news, ())
                if kubeconfig:
                    cluster = replace(news, kubeconfig=kubeconfig)
                    left = _repair_first(talosctl, cluster, servers)
        except OxideError as error:
            if is_interrupted():
                raise UnfinishedError(str(error), _recorded(news, left)) from None
        return _recorded(news, left)


def _repair_first(
    talosctl: Talosctl, cluster: RepairsProps, servers: dict[str, BoundServer]
) -> set[str]:
    left = _Repair(talosctl, cluster, servers, is_first=True).run(cluster.nodes)
    # Give the advice now: the run may fail because of these nodes before it reaches them.
    api = KubernetesApi(cluster.kubeconfig, LOOK_UP_TIMEOUT)
    if left and (fix := unreachable.advice(talosctl, api, cluster)):
        log_warning(cluster.urn, fix)
    return left


def _foresee(olds: RepairsProps, news: RepairsProps) -> None:
    with suppress(OxideError):
        servers = Project.of(news.run, olds.cluster_name, LOOKUP_TIMEOUT).by_node()
        if names := [name for name in news.nodes if is_known(name) and name in servers]:
            skipped = news.skip_nodes if is_known(news.skip_nodes) else ()
            with Talosctl(olds.talosconfig) as talosctl:
                kubeconfig = fetched_kubeconfig(talosctl, olds, servers)
            cluster = replace(olds, kubeconfig=kubeconfig, skip_nodes=skipped, urn=news.urn)
            foresee_repairs(cluster, names)


def _may_be_down(props: RepairsProps) -> bool:
    """Return whether any control plane that is not skipped is down or unreachable."""
    names = set(props.nodes) - set(props.skip_nodes)
    if not (ways := [one for one in props.control_planes if one.name in names]):
        return False
    with suppress(OxideError), Talosctl(props.talosconfig) as talosctl:
        kubeconfig = fresh_kubeconfig(talosctl, ways, props.cluster_name, LOOK_UP_TIMEOUT)
        api = KubernetesApi(kubeconfig, LOOK_UP_TIMEOUT)
        health, listed = Health(talosctl, api, ways), {one.name: one for one in api.list_nodes()}
        found = (Observed(name=one.name, is_control_plane=True) for one in ways)
        return any(
            one.with_node(listed.get(one.name)).with_control_plane(health).is_down for one in found
        )
    return True


def _removed(olds: RepairsProps, news: RepairsProps) -> list[Endpoint]:
    """
    Return the control planes that are no longer in the settings but whose servers still run.

    They remain voting etcd members until the `Roster` resource, which removes nodes that are no
    longer desired, runs after the repairs.
    """
    if not (is_known(news.control_planes) and all(is_known(x.name) for x in news.control_planes)):
        return []
    wanted = {one.name for one in news.control_planes}
    found = [one for one in (*olds.control_planes, *(olds.removed or ())) if one.name not in wanted]
    with suppress(OxideError):
        servers = Project.of(news.run, olds.cluster_name, LOOKUP_TIMEOUT).by_node() if found else {}
        running = {name for name, one in servers.items() if one.status not in ("off", "deleting")}
        return [one for one in found if one.name in running]
    return found


def _recorded(props: RepairsProps, left: Collection[str]) -> RepairsProps:
    """Return the properties to save. `left` names the nodes that may still need a repair."""
    run = props.run.cluster(props.cluster_name)
    wanted = [run.wanted[name] for name in props.nodes if name in run.wanted]
    for one in wanted:
        if one.is_unfinished:
            run.repair_ids[one.name] = uuid.uuid4().hex[:8]
    ids = {name: run.repair_ids[name] for name in props.nodes if name in run.repair_ids}
    handled = {
        one.name: "" if one.has_changed and one.name in left else digest(one) for one in wanted
    }
    return replace(
        props,
        pending=any(one.name in left for one in props.control_planes),
        handled=handled or None,
        repair_ids=ids or None,
    )


class Repairs(Resource[RepairsProps], life_cycle=RepairsLifeCycle):
    """Applies new settings to nodes that are down, before the rest of the rolling update."""


def _kubeconfig(talosctl: Talosctl, cluster: ChangeInputs, servers: dict[str, BoundServer]) -> str:
    """
    Fetch a kubeconfig from a running control plane.

    If none responds, for example after a change to a server type that does not boot, issue one
    from the desired machine config. Return an empty string if this run declares no control plane
    that has a server.
    """
    if fetched := fetched_kubeconfig(talosctl, cluster, servers):
        return fetched
    ways = [one for one in cluster.control_planes if one.name in servers]
    wanted = cluster.run.cluster(cluster.cluster_name).wanted
    config = next((wanted[one.name].config for one in ways if one.name in wanted), "")
    return config and issued_kubeconfig(config, ways, cluster.cluster_name)


def fetched_kubeconfig(
    talosctl: Talosctl, cluster: ChangeInputs, servers: dict[str, BoundServer]
) -> str:
    ways = [one for one in cluster.control_planes if one.name in servers]
    for index, way in enumerate(ways):
        with suppress(TalosError):
            if servers[way.name].status != "off":
                ordered = [*ways[index:], *ways[:index]]
                return fresh_kubeconfig(talosctl, ordered, cluster.cluster_name, LOOK_UP_TIMEOUT)
    return ""


def _awaits_bootstrap(
    talosctl: Talosctl, last: RepairsProps, servers: dict[str, BoundServer]
) -> bool:
    """
    Return whether the cluster's creation stopped early: some servers were never created, and etcd
    was never bootstrapped.

    In that case the nodes need no repair. They are not healthy only because the cluster has never
    been up.
    """
    there = [one for one in last.control_planes if one.name in servers]
    is_incomplete = any(name not in servers for name in last.nodes)
    return is_incomplete and bool(there) and not etcd.may_have_data(talosctl, there)


def repair_others(talosctl: Talosctl, waiting: NodeInputs) -> None:
    """
    Repair the nodes that are down and may therefore block the update of the node `waiting`.

    Only nodes with the same role as `waiting` (control plane or worker) are repaired. `waiting`
    itself is left out.
    """
    declared = waiting.run.cluster(waiting.cluster_name).wanted.copy()
    names = [name for name, one in declared.items() if one.role == waiting.role]
    with suppress(ApiUnavailableError, TalosError):
        if others := [name for name in names if name != waiting.node_name]:
            servers = Project.of(waiting.run, waiting.cluster_name).by_node()
            _Repair(talosctl, waiting, servers, is_first=False).run(others)


@contextmanager
def in_turn(node: NodeInputs) -> Iterator[None]:
    """
    Hold a node's lock during its update, so that no repair changes the node at the same time.

    If a repair of the node is running, wait for it to finish first.
    """
    lock = _lock(node, node.node_name)
    comes_true(lambda: lock.acquire(blocking=False), float("inf"))
    try:
        yield
    finally:
        lock.release()


def _lock(cluster: ChangeInputs, name: str) -> threading.Lock:
    return cluster.run.cluster(cluster.cluster_name).turns.setdefault(name, threading.Lock())


def _has_restarted(node: ChangingNode, component: str) -> bool:
    """Readiness would not do: a component can be Ready for many seconds before each crash."""
    with suppress(ApiUnavailableError):
        pod = node.api.pod("kube-system", f"{component}-{node.name}") or {}
        containers = pod.get("status", {}).get("containerStatuses") or ()
        return any(one.get("restartCount") for one in containers)
    return False


def _repair_steps(turn: Turn) -> list[Step]:
    """Observe a node that is down, and return the steps of its repair."""
    observed = turn.observe()
    if turn.planned.has_changed and not (observed.is_registered or turn.steps()):
        # An earlier run has applied the change. Without a Node object, nothing shows whether that
        # run has also restarted the node. Rule out a brief outage of the API before assuming not.
        if turn.recovers():
            return []
        turn.planned = replace(turn.planned, is_unfinished=True)
    return turn.steps()


class _Repair:
    """
    One round of repairs, which finds the nodes that are down and updates them to their desired
    state.

    `is_first` is set for the round at the start of a run, before nodes are removed and new servers
    are created. Further rounds run while a node's update waits for other nodes to become healthy.
    """

    def __init__(
        self,
        talosctl: Talosctl,
        cluster: ChangeInputs,
        servers: dict[str, BoundServer],
        *,
        is_first: bool,
    ) -> None:
        self._talosctl, self._servers, self._is_first = talosctl, servers, is_first
        self._run = cluster.run.cluster(cluster.cluster_name)
        self._cluster = cluster
        self._failed: set[str] = set()
        self._not_repaired: set[str] = set()
        """The nodes that were not known to be healthy, and that no step was taken for."""

    def run(self, names: Sequence[str]) -> set[str]:
        """Repair each of the named nodes that is down. Return those that may still be down."""
        left_out = {*self._cluster.skip_nodes}
        wanted = [
            self._run.wanted[name]
            for name in names
            if name in self._run.wanted and name in self._servers and name not in left_out
        ]
        # Control planes first: the state of workers is unknown until the Kubernetes API is back.
        control_planes = [one for one in wanted if one.role == ROLE_CONTROL_PLANE]
        if self._repair(control_planes):
            self._repair([one for one in control_planes if one.name not in self._run.repaired])
        self._repair([one for one in wanted if one not in control_planes])
        return self._failed | self._not_repaired

    def _repair(self, group: Sequence[WantedNode]) -> bool:
        """
        Repair the nodes in `group` that are down.

        Return True if the Kubernetes API was unreachable before, and nodes were repaired without an
        error, so that the API should be back.
        """
        if not group:
            return False
        listed: dict[str, KubeNode] | None = None
        with suppress(ApiUnavailableError):
            api = KubernetesApi(self._cluster.kubeconfig, LOOK_UP_TIMEOUT)
            listed = {node.name: node for node in api.list_nodes()}
        found = [self._observe(one, listed) for one in group]
        repaired = []
        is_cut_off = listed is None and not any(one.observed.is_voting for one in found)
        needs_members = any(one.observed.is_voting and one.observed.is_down for one in found)
        # Start with the nodes whose etcd member is unhealthy. A node with a healthy member can be
        # restarted without losing quorum only once the other members have recovered.
        for turn in sorted(found, key=lambda one: bool(one.observed.is_voting)):
            with self._attempt(turn.node) as is_free:
                if is_free and self._change(turn, revives=needs_members or not self._is_first):
                    repaired.append(turn.node)
            if turn.node.was_awaited and is_cut_off and not repaired:
                # No node responds, even after a restart, so the firewall may be the cause.
                break
            if turn.node.was_awaited and turn.node.next_mark:
                # Stop: the change left this node unable to boot, and could do the same to others.
                break
        self._not_repaired -= {one.name for one in group}
        self._not_repaired |= {
            one.node.name
            for one in found
            if one.node.name not in self._run.repaired and (listed is None or one.observed.is_down)
        }
        # Wait for the nodes only after all are repaired: a control plane may not recover until a
        # second one is back and etcd has quorum.
        for node in repaired:
            with self._attempt(node) as is_free:
                if is_free:
                    node.wait_until_back()
        return listed is None and bool(repaired) and not self._failed

    def _observe(self, wanted: WantedNode, listed: dict[str, KubeNode] | None) -> Turn:
        """
        Observe whether a node is down, and return a `Turn` (the object that updates one node) whose
        `observed` attribute holds the result.

        `listed` holds the cluster's Node objects by name, or is None if the Kubernetes API is
        unreachable. For a worker, its Node object is enough, so no request is sent.
        """
        server = self._servers[wanted.name]
        node = ChangingNode(self._talosctl, inputs_of_server(self._cluster, wanted, server))
        # At the start of the run, a node that has not joined may have been broken by its previous
        # config. Do not assume this later in the run, when its server may simply be new.
        turn = Turn(node, replace(wanted, has_changed=wanted.has_changed and self._is_first))
        found = Observed(name=wanted.name, is_control_plane=node.is_control_plane)
        found = found.with_server(server)
        if listed is not None:
            found = found.with_node(listed.get(wanted.name))
            node.mark = mark_of(found.node, node.props.server_id)
        if node.mark and self._is_first:
            # Force an update of the node: a killed run may not have recorded it as unfinished.
            self._run.wanted[wanted.name] = replace(wanted, is_unfinished=True)
        turn.observed = found.with_control_plane(node.health) if found.power == Power.ON else found
        return turn

    def _change(self, turn: Turn, *, revives: bool) -> bool:
        """
        Update the node if it is down, and return whether any step ran.

        Set `revives` if another node depends on this one. A node that is down with the desired
        settings is then helped to rejoin now, and not by its own `Node` resource.
        """
        node, observed = turn.node, turn.observed
        if not observed.is_down:
            if self._is_first and node.is_control_plane:
                self._repair_controller_manager(turn)
            if observed.node and observed.node.is_cordoned_by_oxide:
                # A failed run left the node cordoned, which would block the other nodes' updates.
                node.put_back()
            return False
        if self._is_first and not self._is_urgent(node, observed):
            return False
        todo = [] if node.name in self._run.repaired else _repair_steps(turn)
        if todo in ([], [Step.WAIT]) or not node.stays_down(turn.observed):
            if revives and (node.is_control_plane or turn.observed.config):
                node.revive(turn.observed)
            return False
        self._run.repaired.add(node.name)
        log_info(node.urn, f"{node.name} is down and is updated first: {observed.down_reason}")
        # The `Node` resource later waits until the node is healthy, and records the result.
        self._run.wanted[node.name] = replace(turn.planned, is_unfinished=True)
        turn.take()
        return True

    def _repair_controller_manager(self, turn: Turn) -> None:
        """Apply a crashing controller manager's new config now, because Helm releases need it."""
        node = turn.node
        if not _has_restarted(node, "kube-controller-manager"):
            return
        keys = config_changes(turn.observe(), turn.wanted)
        has_fix = any(key.startswith("cluster.controllerManager") for key in keys)
        if has_fix and turn.steps() == [Step.APPLY]:
            self._run.wanted[node.name] = replace(turn.planned, is_unfinished=True)
            turn.history = replace(turn.history, expects_restart=False)
            turn.take()
            node.wait_until_back()

    def _is_urgent(self, node: ChangingNode, observed: Observed) -> bool:
        """Return whether to repair a node that is down at the start of the run."""
        if journal.unfinished(self._servers[node.name]) == journal.Action.REMOVAL:
            # The `Roster` resource adds it back later in the run.
            return False
        if observed.power != Power.OFF or node.mark:
            return True
        is_first = node.name == self._cluster.control_planes[0].name
        return is_first or (node.is_control_plane and observed.is_registered is None)

    @contextmanager
    def _attempt(self, node: ChangingNode) -> Iterator[bool]:
        """
        Try to lock the node for a repair, and yield whether that succeeded.

        An OxideError in the `with` block marks the repair as failed, and is only logged as a
        warning.
        """
        lock = _lock(self._cluster, node.name)
        is_free = lock.acquire(blocking=False)
        try:
            yield is_free
        except OxideError as error:
            if is_interrupted():
                raise
            self._failed.add(node.name)
            if self._is_first and not node.went_down:
                # Allow a second attempt: the node may need a control plane that this run creates.
                self._run.repaired.discard(node.name)
            log_warning(node.urn, f"{node.name} was not repaired: {error}")
        finally:
            if is_free:
                lock.release()
