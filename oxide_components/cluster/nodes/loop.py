"""
The loop that every change of a node goes through: look, decide, act, and look again.

In each round, `observer` builds a view of all nodes, `decision` picks one action, and
`actions/executor` carries it out. If `gate` refuses the action, the loop waits or raises.
"""

import threading
from collections.abc import Callable, Collection, Sequence
from contextlib import ExitStack
from functools import partial

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.run_data.activity import Activity
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.process.progress import (
    comes_true,
    is_interrupted,
    log_info,
    log_warning,
)
from oxide_components.errors import OxideError

from . import gate, unreachable
from .actions.executor import CHANGES, Executor
from .actions.talos_upgrade import STEP_TIMEOUT
from .decision import Action, next_action
from .gate import Refusal
from .inputs import ChangeInputs, inputs_of, inputs_of_server
from .journal import Do
from .observer import Observer, Turn
from .polling import GATE_TIMEOUT, wait_for
from .servers import Servers
from .view import REPAIRS, RESTARTS, ClusterView, Goal, NodeView

_MAX_ROUNDS = 60
"""Per node. A node needs about 12 rounds, unless something keeps undoing the actions."""

_one_cordon_at_a_time = threading.Lock()


class Loop:
    """Brings the nodes in `turns` to their goals."""

    def __init__(
        self,
        talosctl: Talosctl,
        cluster: ChangeInputs,
        turns: Sequence[Turn],
        *,
        api: KubernetesApi | None = None,
    ) -> None:
        self._talosctl = talosctl
        self._cluster = cluster
        self._api = api or KubernetesApi(cluster.kubeconfig)
        self._activity = Activity.of(cluster)
        self._turns = {turn.name: turn for turn in turns}
        self._observer = Observer(talosctl, self._api, cluster)
        self._executors = {turn.name: Executor(talosctl, self._api, turn) for turn in turns}
        self._claimed: set[str] = set()
        self.view = ClusterView(nodes=())
        """The last view."""

    def run(self) -> None:
        """Raise if a node cannot reach its goal. A failed repair is only a warning."""
        with ExitStack() as claims:
            for turn in self._turns.values():
                if turn.goal not in REPAIRS:
                    comes_true(partial(self._try_claim, turn.name, claims), float("inf"))
                self._allow_another_try(turn)
            for _ in range(_MAX_ROUNDS * len(self._turns) + 1):
                if (action := self._decide()) is None:
                    return
                if action.node in self._claimed:
                    self._attempt(action)
                elif not self._try_claim(action.node, claims):
                    # Another thread is changing the node.
                    del self._turns[action.node]
        raise OxideError(
            f"{', '.join(self._turns)} keeps changing. `oxide diagnose` shows its state"
        )

    def await_gate(self, name: str, do: Do, timeout: float = GATE_TIMEOUT) -> None:
        """Wait until the gate would allow an action, for a caller that checks before it begins."""

        def check_gate() -> Refusal | None:
            self.view = self._observer.look([*self._turns.values()], [(name, do)])
            node = self.view.node(name)
            if do in gate.ERASES:
                return gate.erasure_refusal(self.view, node)
            return gate.refusal(self.view, node, do)

        if refusal := check_gate():
            self._wait(name, refusal, check_gate, timeout)

    def _try_claim(self, name: str, claims: ExitStack) -> bool:
        lock = self._activity.attempts(name).lock
        if lock.acquire(blocking=False):
            claims.callback(lock.release)
            self._claimed.add(name)
        return name in self._claimed

    def _allow_another_try(self, turn: Turn) -> None:
        """Forget a failed repair except its restarts, so that no failed action counts as done."""
        attempts = self._activity.attempts(turn.name)
        if attempts.is_busy and turn.name not in self._claimed:
            return
        if attempts.server_id not in ("", turn.props.server_id):
            # Pulumi has replaced the server since its repair.
            attempts.tried.clear()
            attempts.asks_for_reboot = False
        attempts.server_id = turn.props.server_id
        while attempts.error and attempts.tried and attempts.tried[-1] not in RESTARTS:
            attempts.tried.pop()
        if not attempts.tried:
            attempts.error = ""
        attempts.tried[:] = [do for do in attempts.tried if do != Do.REVIVE]

    def _decide(self) -> Action | None:
        self.view = self._observer.look([*self._turns.values()])
        return next_action(self.view)

    def _attempt(self, action: Action) -> None:
        name = action.node
        try:
            if action.refusal:
                self._repair_peers_and_wait(name, action.refusal)
            elif action.do != Do.CORDON or self._turns[name].goal == Goal.REMOVE:
                self._execute(action)
            else:
                # Two threads could otherwise both pass the gate, and exceed maxUnavailable.
                with _one_cordon_at_a_time:
                    if self._decide() == action:
                        self._execute(action)
        except OxideError as error:
            failure = self._executors[name].undo(self.view.node(name), action.do, error)
            self._activity.attempts(name).error = str(failure)
            if is_interrupted() or self._turns[name].goal not in REPAIRS:
                raise failure from None
            log_warning(self._cluster.urn, f"{name} was not repaired: {failure}")

    def _execute(self, action: Action) -> None:
        node = self.view.node(action.node)
        is_first_change = action.do in CHANGES and not any(do in CHANGES for do in node.tried)
        if node.goal in REPAIRS and node.is_down and is_first_change:
            text = f"{node.name} is down and is updated first: {node.down_reason}"
            log_info(self._cluster.urn, text)
        self._activity.attempts(node.name).tried.append(action.do)
        if action.do not in (Do.PREPARE, Do.CORDON, Do.RESUME, Do.FINISH):
            self._observer.forget(node.name)
        self._executors[node.name].execute(action, node)

    def _repair_peers_and_wait(self, name: str, refusal: Refusal) -> None:
        def check_gate() -> Refusal | None:
            action = self._decide()
            return action.refusal if action and action.node == name else None

        if refusal.awaited:
            self._repair_peers(name)
        self._wait(name, refusal, check_gate, self._gate_timeout(self.view.node(name)))

    def _wait(
        self, name: str, refusal: Refusal, check_gate: Callable[[], Refusal | None], timeout: float
    ) -> None:
        """Poll until the gate opens. Raise as soon as waiting cannot help."""

        def reason() -> str | None:
            nonlocal refusal
            if refusal.awaited:
                if (new_refusal := check_gate()) is None:
                    return None
                refusal = new_refusal
            if not refusal.awaited:
                raise OxideError(refusal.reason)
            return refusal.reason

        def cause() -> str:
            blockers = [self.view.node(blocker) for blocker in refusal.blockers]
            return unreachable.hint(self._talosctl, self._api, self._cluster, blockers)

        repair_peers = partial(self._repair_peers, name)
        wait_for(refusal.awaited, self._cluster.urn, timeout, reason, repair_peers, cause)

    def _repair_peers(self, name: str) -> None:
        turn = self._turns[name]
        if turn.goal == Goal.UPDATE:
            nodes = Handovers.of(self._cluster).known_wanted().values()
            names = [node.name for node in nodes if node.role == turn.props.role]
            peers = [peer for peer in names if peer != name]
            repair(self._talosctl, self._cluster, peers, Goal.UNBLOCK)

    def _gate_timeout(self, node: NodeView) -> float:
        cluster = self._cluster
        if not node.is_control_plane and cluster.max_unavailable > 1:
            # A worker may have to wait for another worker's whole update.
            return GATE_TIMEOUT + STEP_TIMEOUT + cluster.drain_timeout + 2 * cluster.node_timeout
        pool = [peer for peer in self.view.nodes if peer.pool == node.pool and peer.wanted]
        is_growing = not node.is_down and any(peer.is_registered is False for peer in pool)
        return max(GATE_TIMEOUT, cluster.node_timeout) if is_growing else GATE_TIMEOUT


def repair(
    talosctl: Talosctl, cluster: ChangeInputs, names: Collection[str], goal: Goal = Goal.REPAIR
) -> ClusterView:
    """Update the named nodes if they are down, and return the last view."""
    servers = Servers(cluster).listed()
    turns = []
    for name in names:
        wanted = Handovers.of(cluster).wanted(name)
        if wanted and name in servers and name not in cluster.skip_nodes:
            props = inputs_of_server(cluster, wanted, servers[name])
            is_pinned = wanted.pins_schematic
            turns.append(Turn(props=props, goal=goal, wanted=wanted, reads_schematic=is_pinned))
    loop = Loop(talosctl, cluster, turns)
    if turns:
        loop.run()
    return loop.view


def await_others(
    talosctl: Talosctl, api: KubernetesApi, cluster: ChangeInputs, role: str, name: str, pool: str
) -> None:
    """Wait at the gate for an autoscaled node or, without a name, for a Kubernetes upgrade."""
    turn = Turn(props=inputs_of(cluster, node_name=name, role=role, pool=pool), goal=None)
    Loop(talosctl, cluster, [turn], api=api).await_gate(name, Do.APPLY)
