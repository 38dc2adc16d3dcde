"""Build the view of a cluster from Hetzner, Talos, etcd and Kubernetes, with few requests."""

import time
from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.talos import etcd
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl, TalosError
from oxide_components.cluster.run_data.activity import Activity
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.cluster.scheduling import advice
from oxide_components.cluster.scheduling.forecast import Forecast
from oxide_components.cluster.storage.local_data import config_reader
from oxide_components.common.facts.naming import POOL_NODE_LABEL, ROLE_WORKER
from oxide_components.common.facts.nodes import PlannedNode, WantedNode

from . import gate, older_releases
from .decision import announced_state, needed_actions
from .extensions import with_extensions
from .health import Health
from .inputs import ChangeInputs, NodeInputs
from .journal import Do
from .servers import Servers
from .staying import restart_forecast
from .steps import is_spared, needs_system
from .view import REPAIRS, RESTARTS, ClusterView, Goal, NodeView, Power

_CACHED_FOR = 60.0
"""Seconds for which the answers of a node's Talos API are reused if no action changes the node."""


@dataclass(frozen=True, kw_only=True)
class Turn:
    """A caller's request to bring one node to a goal. `NodeView` describes the fields."""

    props: NodeInputs
    goal: Goal | None
    wanted: WantedNode | None = None
    recorded: NodeView | None = None
    is_new: bool = False
    reads_schematic: bool = False
    agreed_volumes: Set[str] | None = frozenset()
    removal_actions: Mapping[Do, Callable[[], None]] = frozendict()
    """For `Goal.REMOVE`: what the executor calls for each action."""

    @property
    def name(self) -> str:
        return self.props.node_name


class Observer:
    def __init__(self, talosctl: Talosctl, api: KubernetesApi, cluster: ChangeInputs) -> None:
        self._talosctl = talosctl
        self._api = api
        self._cluster = cluster
        self._handovers = Handovers.of(cluster)
        self._servers = Servers(cluster)
        self._health = Health(talosctl, api, cluster.control_planes)
        self._talos: dict[str, tuple[float, NodeView]] = {}

    def look(self, turns: Sequence[Turn], gated: Iterable[tuple[str, Do]] = ()) -> ClusterView:
        """Return the view, with what the gate needs for the next actions and for `gated`."""
        view = self._nodes(turns)
        for turn in turns:
            view = _with(view, self._examined(view, turn))
        if any(node.is_control_plane and node.goal in REPAIRS for node in view.nodes):
            view = replace(view, is_bootstrapped=self._may_be_bootstrapped(view))
        if any(
            node.journal and node.journal.action == Do.REMOVE and node.wanted for node in view.nodes
        ):
            view = self._with_etcd(view)
        asked = [*gated, *((action.node, action.do) for action in needed_actions(view))]
        for name, do in asked:
            if gate.is_gated(view.node(name), do):
                view = self._for_gate(view, view.node(name), do)
        return view

    def forget(self, name: str) -> None:
        self._talos.pop(name, None)

    def _nodes(self, turns: Sequence[Turn]) -> ClusterView:
        """Return all nodes as the settings, the cached servers and the Kubernetes API show them."""
        cluster = self._cluster
        wanted = self._handovers.known_wanted()
        objects: dict[str, KubeNode] = {}
        kubernetes_error = None
        try:
            objects = {kube_node.name: kube_node for kube_node in self._api.list_nodes()}
        except ApiUnavailableError as error:
            kubernetes_error = str(error)
        control_planes = [endpoint.name for endpoint in cluster.control_planes]
        pools = {
            name: kube_node.labels.get(POOL_NODE_LABEL, "") for name, kube_node in objects.items()
        }
        pools |= {name: desired.pool for name, desired in wanted.items()}
        # The servers of removed workers are deleted after the update, in service or not.
        removed = self._handovers.removed()
        workers = sorted(pools if removed is None else pools.keys() - removed)
        own = {entry.name: entry for entry in turns}
        servers = self._servers.by_node() if cluster.skip_nodes else {}
        views = []
        for name in dict.fromkeys([*own, *control_planes, *workers]):
            turn = own.get(name)
            node = NodeView(
                name=name,
                is_control_plane=turn.props.is_control_plane if turn else name in control_planes,
                pool=turn.props.pool if turn else pools.get(name, ""),
                wanted=turn.wanted if turn else wanted.get(name),
                is_skipped=name in cluster.skip_nodes,
                kubernetes_error=kubernetes_error,
            )
            if node.is_skipped and name in servers:
                node = node.with_server(servers[name])
            views.append(node.with_node(objects.get(name)) if kubernetes_error is None else node)
        return ClusterView(nodes=views, max_unavailable=cluster.max_unavailable)

    def _examined(self, view: ClusterView, turn: Turn) -> NodeView:
        """Add the turn, this run's attempts, and as much detail as the node's goal needs."""
        attempts = Activity.of(self._cluster).attempts(turn.name)
        node = replace(
            view.node(turn.name),
            goal=turn.goal,
            recorded=turn.recorded,
            previewed=self._handovers.previewed_health(turn.name),
            is_new=turn.is_new,
            agreed_volumes=turn.agreed_volumes,
            server_id=turn.props.server_id,
            tried=tuple(attempts.tried),
            error=attempts.error,
            asks_for_reboot=attempts.asks_for_reboot,
        )
        if turn.goal in (None, Goal.REMOVE):
            return node
        node = self._with_server(node)
        if node.power != Power.ON:
            return node
        is_repair = turn.goal in REPAIRS
        # A control plane that is starting answers slowly, so ask only where the answer matters.
        is_in_doubt = not node.tried or (Do.AWAIT in node.tried and Do.FINISH not in node.tried)
        if is_repair or (is_in_doubt and not node.is_new):
            node = self._health.added_to(node)
        if (
            is_repair
            and node.is_control_plane
            and self._has_crashed(node, "kube-controller-manager")
        ):
            node = replace(node, has_crashing_controller_manager=True)
        is_suspect = node.looks_down or node.journal or node.has_crashing_controller_manager
        if turn.goal in (Goal.UPDATE, Goal.NEW_ADDRESS) or (is_repair and is_suspect):
            node = self._with_talos(node, turn)
        if not node.is_talos_silent and (node.is_new or not node.looks_down):
            attempts.tried[:] = _after_recovery(node)
        return replace(node, tried=tuple(attempts.tried))

    def _with_server(self, node: NodeView) -> NodeView:
        server = self._servers.by_id().get(node.server_id)
        node = node.with_server(server or self._servers.fetched(node.name, node.server_id))
        older = older_releases.annotated_entry(node.node, node.server_id)
        recorded = node.recorded.journal if node.recorded else None
        return replace(node, journal=node.journal or older or recorded)

    def _with_talos(self, node: NodeView, turn: Turn) -> NodeView:
        at, seen = self._talos.get(node.name, (float("-inf"), node))
        if time.monotonic() - at > _CACHED_FOR:
            seen = self._asked(node, turn)
            self._talos[node.name] = time.monotonic(), seen
        return replace(
            node,
            boot_id=seen.boot_id,
            config=seen.config,
            talos_version=seen.talos_version,
            schematic=seen.schematic,
            own_schematic=seen.own_schematic,
            talos_error=seen.talos_error,
        )

    def _asked(self, node: NodeView, turn: Turn) -> NodeView:
        address = turn.props.private_address
        endpoints = self._cluster.control_planes
        machine = TalosNode(self._talosctl, node.name, address, endpoints)
        reads_schematic = turn.reads_schematic or (node.journal and node.journal.replaces_talos)
        try:
            boot_id = machine.boot_id()
            reported = node.node.talos_version if node.node and node.node.boot_id == boot_id else ""
            seen = replace(node, boot_id=boot_id, config=machine.config())
            seen = replace(seen, talos_version=reported or machine.version())
            if reads_schematic or (turn.wanted and needs_system(seen, turn.wanted)):
                seen = with_extensions(seen, machine.extensions())
        except TalosError as error:
            return replace(node, talos_error=str(error))
        return seen

    def _has_crashed(self, node: NodeView, component: str) -> bool:
        """
        Return whether a control plane's static pod has restarted.

        Readiness would not do: a component can be Ready for many seconds before each crash.
        """
        if not node.is_ready:
            return False
        with suppress(ApiUnavailableError):
            if pod := self._api.pod("kube-system", f"{component}-{node.name}"):
                return any(container.restart_count for container in pod.container_statuses)
        return False

    def _may_be_bootstrapped(self, view: ClusterView) -> bool:
        if any(node.is_registered is not None or node.is_voting for node in view.control_planes):
            return True
        if any(node.goal and node.config is None for node in view.control_planes):
            return True
        return etcd.may_have_data(self._talosctl, self._cluster.control_planes)

    def _with_etcd(self, view: ClusterView) -> ClusterView:
        if view.members is not None:
            return view
        for node in view.control_planes:
            view = _with(view, self._health.added_to(node))
        endpoints = self._cluster.control_planes
        with suppress(TalosError):
            voting = [endpoint for endpoint in endpoints if view.node(endpoint.name).is_voting]
            members = etcd.members_of_any(self._talosctl, voting)
            names = {etcd.member_of(members, endpoint): endpoint.name for endpoint in endpoints}
            named = [
                replace(member, name=names.get(member) or member.name or member.id)
                for member in members
            ]
            return replace(view, members=named)
        return view

    def _for_gate(self, view: ClusterView, node: NodeView, do: Do) -> ClusterView:
        if do in gate.ERASES:
            # Never erase on a cached power state or protection.
            server = self._servers.listed().get(node.name)
            node = node.with_server(server) if server else node
        try:
            if gate.erases(node, do) and node.agreed_volumes is not None:
                config = node.wanted.config if node.wanted else None
                config_of = config_reader(self._talosctl, self._cluster.control_planes, config)
                removal = Forecast(self._api, config_of=config_of).removal([node.name])
                node = replace(node, local_volumes=set(removal.local_data.volumes))
            if do == Do.CORDON and not node.is_down:
                config_of = config_reader(self._talosctl, self._cluster.control_planes, node.config)
                forecast = restart_forecast(self._api, self._cluster, config_of)
                view = self._with_unlisted_workers(view, forecast.change.staying)
                restart = forecast.restart(node.name)
                node = replace(node, no_room_reason=advice.unavailable_reason(restart))
                # A new node has no data yet, and an erasure has its own check.
                if node.wanted and not (node.is_new or gate.erases(node, do)):
                    stays = partial(is_spared, node, announced_state(node))
                    node = replace(node, separation_reason=advice.separation_reason(restart, stays))
        except ApiUnavailableError as error:
            node = replace(node, no_room_reason=str(error))
        view = _with(view, node)
        needs_quorum = gate.erases(node, do) and node.goal != Goal.REMOVE
        return self._with_etcd(view) if node.is_control_plane or needs_quorum else view

    def _with_unlisted_workers(
        self, view: ClusterView, staying: Sequence[PlannedNode]
    ) -> ClusterView:
        """Add the workers without a Node object whose `NodeConfig` the run has skipped."""
        names = {node.name for node in view.nodes}
        workers = [
            NodeView(
                name=node.name,
                is_control_plane=False,
                pool=node.pool,
                stays=True,
                is_skipped=node.name in self._cluster.skip_nodes,
            )
            for node in staying
            if node.role == ROLE_WORKER and node.name not in names
        ]
        return replace(view, nodes=[*view.nodes, *workers])


def _after_recovery(node: NodeView) -> list[str]:
    """Return the actions that still count. A node that was down was prepared with fewer checks."""
    if Do.AWAIT not in node.tried:
        return [*node.tried]
    recent = node.since(*RESTARTS)
    earlier = node.tried[: len(node.tried) - len(recent)]
    kept = [*earlier, *(action for action in recent if action != Do.PREPARE)]
    return [action for action in kept if action != Do.AWAIT]


def _with(view: ClusterView, node: NodeView) -> ClusterView:
    return replace(view, nodes=[node if other.name == node.name else other for other in view.nodes])
