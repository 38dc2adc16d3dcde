"""One existing node under change: taken out of service, restarted, waited for and put back."""

import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial

from oxide_components import go_yaml
from oxide_components.engine.progress import comes_true, is_interrupted, log_progress, log_warning
from oxide_components.engine.properties import is_known
from oxide_components.errors import OxideError
from oxide_components.facts.nodes import Endpoint
from oxide_components.kubernetes.api import LOOK_UP_TIMEOUT, ApiUnavailableError, KubernetesApi
from oxide_components.kubernetes.drain import drain
from oxide_components.kubernetes.objects import KubeNode
from oxide_components.kubernetes.places import Answer, Change, placement
from oxide_components.kubernetes.scheduling import Taint
from oxide_components.nodes.cluster_node import ClusterNode
from oxide_components.nodes.waiting import wait_for
from oxide_components.talos import etcd
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.talosctl import Talosctl, TalosError

from . import taints
from .gates import GATE_TIMEOUT, Gate
from .inputs import NodeInputs

ANSWER_TIMEOUT = 60.0
"""Seconds that a node that is to be changed may take to answer."""

JOIN_PATIENCE = 180.0
"""Seconds that a member may be without a name once it was seen: etcd knows it, and it is yet to start. After that it counts as abandoned."""

STEP_TIMEOUT = 1800
"""Seconds that the longest step of a turn may take: pulling and installing Talos (talosctl's own limit), or a different server type."""

_one_at_a_time = threading.Lock()


class ChangingNode(ClusterNode):
    """A node with its Talos API, and with the gates that keep it from going down together with others."""

    def __init__(
        self, talosctl: Talosctl, props: NodeInputs, *, is_unfinished: bool, is_new: bool = False
    ) -> None:
        super().__init__(KubernetesApi(props.kubeconfig), props, props.node_name)
        self.talosctl, self.props = talosctl, props
        self.machine = TalosNode(talosctl, self.name, props.private_address, props.control_planes)
        self.gate = Gate(talosctl, self.api, props, self.machine)
        self.is_new = is_new
        """The server is new under this name, so that nothing runs on it yet."""
        self.is_unfinished = is_unfinished
        """The last run has waited for this node already, and in vain."""
        self._boot_id = ""
        """The last boot that was seen, which its kubelet has to report before the node is healthy. Empty until one is known."""

    @property
    def endpoint(self) -> Endpoint:
        """The node among the control planes."""
        return next(node for node in self.props.control_planes if node.name == self.name)

    def wait_for_others(self, *, goes_down: bool, waits: bool = True) -> None:
        """Wait until the others are healthy enough for this node to be touched, or to restart if it `goes_down`. A new worker runs nothing yet."""
        name, props = self.name, self.props
        timeout = self._gate_timeout if waits else 0
        if props.is_control_plane:
            self.gate.before_control_plane(name, goes_down=goes_down, timeout=timeout)
        elif not self.is_new:
            self.gate.before_worker(name, props.pool, props.max_unavailable, timeout)

    @property
    def _gate_timeout(self) -> float:
        props = self.props
        if props.is_control_plane or props.max_unavailable == 1:
            return GATE_TIMEOUT
        # Of several at a time, one may have to wait for another's whole turn.
        return GATE_TIMEOUT + STEP_TIMEOUT + props.drain_timeout + 2 * props.node_timeout

    @contextmanager
    def out_of_service(self) -> Iterator[None]:
        """Drain the node, too, and take it off the API's load balancer, for a restart inside. Afterwards the caller has to `finish` it."""
        with super().out_of_service():
            self.drain(self.gate.before_drain(self.name, self._gate_timeout), comes_back=True)
            # Much may have happened while pods were moving.
            self.wait_for_others(goes_down=True)
            self.leave_load_balancer()
            yield

    @contextmanager
    def drained_for(self, new_taints: Sequence[Taint]) -> Iterator[None]:
        """
        Evict the pods that NoExecute taints would delete, before the work inside adds the taints.

        Unlike for a restart, pods without another node are evicted too, so that their PDBs decide.
        Afterwards the caller has to `finish` the node.
        """
        if not new_taints:
            yield
            return
        stays = partial(taints.survives, taints=new_taints)
        with super().out_of_service():
            drain(self.api, self.name, self.props.drain_timeout, self.urn, stays=stays)
            yield

    def cordon(self) -> None:
        """Cordon the node at a moment at which it may go down."""
        while True:
            # Of two that look at the same time, each would see the other in service. Waiting here would keep others from changing first.
            with _one_at_a_time:
                if self._may_go_down():
                    return super().cordon()
            self.wait_for_others(goes_down=True)
            self.gate.before_drain(self.name, self._gate_timeout)

    def _may_go_down(self) -> bool:
        with suppress(OxideError):
            self.wait_for_others(goes_down=True, waits=False)
            self.gate.before_drain(self.name, timeout=0)
            return True
        return False

    def restart(self) -> None:
        """Reboot the node and wait until it has booted."""
        self.note_boot()
        self.say("reboots")
        self.machine.reboot()
        self.went_down = True
        self.wait_booted()

    def note_boot(self) -> None:
        """Find out with which boot a node runs that is about to go down."""
        wait_for(f"{self.name} to tell its boot", self.urn, ANSWER_TIMEOUT, self._read_boot)

    def _read_boot(self) -> None:
        self._boot_id = self.machine.boot_id()

    def wait_booted(self) -> None:
        """Wait until the node runs with a different boot than the last one that was seen."""
        before = self._boot_id

        def reason() -> str | None:
            self._read_boot()
            return None if self._boot_id != before else "has not restarted yet"

        try:
            wait_for(f"{self.name} to boot", self.urn, self.props.node_timeout, reason)
        except OxideError as error:
            raise self._silent(str(error)) from None

    def wait_up(self) -> None:
        """Wait until it is known with which boot the node runs."""
        if not self._boot_id:
            self.wait_booted()

    def version(self) -> str:
        """Talos version that the node runs. Where its kubelet has told since the boot that is known to run, it is not asked."""
        node = self.node() if self._boot_id else None
        if node and node.talos_version and node.boot_id == self._boot_id:
            return node.talos_version
        self.wait_answer()
        return self.machine.version()

    def schematic(self) -> str:
        """Schematic of the node's image; empty for one that is not from the Image Factory."""
        try:
            documents = go_yaml.load_all(self.machine.ask("get", "extensions", "-o", "yaml"))
        except go_yaml.YAMLError:
            raise OxideError(f"{self.name} has not answered with its extensions") from None
        for document in documents:
            metadata = ((document or {}).get("spec") or {}).get("metadata") or {}
            if metadata.get("name") == "schematic":
                return str(metadata.get("version", ""))
        return ""

    def node(self) -> KubeNode | None:
        """The Node object; None also where the API does not tell, as before the repair of the only control plane."""
        with suppress(ApiUnavailableError):
            return self.api.node(self.name)
        return None

    def put_back(self) -> None:
        """Let the node take pods again, if Oxide has cordoned it, and a control plane requests."""
        # In this order: whatever Hetzner answers, a healthy node is of use.
        try:
            super().put_back()
        finally:
            # Which control planes have left is not recorded: each run finds out, however the last one ended.
            if self.props.is_control_plane and self.set_balancer_target(on=True):
                self.say(f"is behind load balancer {self.props.load_balancer} again")

    def leave_load_balancer(self) -> None:
        if self.props.is_control_plane and self.set_balancer_target(on=False):
            self.say(f"leaves load balancer {self.props.load_balancer}")

    def server_id(self) -> int:
        return int(self.props.server_id)

    def finish(self) -> None:
        """Wait until the node is healthy, then let it take pods again."""
        # An earlier run may have restarted it, and the Node object still shows how it was before.
        self.wait_up()
        self.gate.after(self.name, self.props.node_timeout, self._boot_id, is_new=self.is_new)
        self.put_back()

    def clear_stale_member(self) -> None:
        """Remove what an earlier server of this name has left in etcd; the new one cannot join beside it."""
        me, left_out = self.endpoint, (self.name, *self.props.skip_nodes)
        others = [node for node in self.props.control_planes if node.name not in left_out]
        first_seen: dict[str, float] = {}

        def reason() -> str | None:
            # In this order: a node that is found as a member first and without data then cannot have joined in between.
            # On the others etcd may be yet to start, where the cluster is new.
            member = etcd.member_of(etcd.members_of_any(self.talosctl, [*others, me]), me)
            if member is None or etcd.holds_data(self.talosctl, me):
                return None
            now = time.monotonic()
            if not member.name and now < first_seen.setdefault(member.id, now) + JOIN_PATIENCE:
                return "its member of etcd has not started"
            if reasons := etcd.unhealthy_reasons(self.talosctl, others):
                why = "; ".join(reasons)
                return f"the etcd member of its earlier server cannot be removed: {why}"
            log_warning(self.urn, f"{self.name}: the etcd member of its earlier server is removed")
            etcd.remove_member(self.talosctl, others[0], member)
            return None

        if others:
            wait_for(f"{self.name} to join etcd", self.urn, self.props.node_timeout, reason)

    def answers_within(self, seconds: float) -> bool:
        def answers() -> bool:
            try:
                if self.is_new:
                    # Of a new server this is needed anyway.
                    self._read_boot()
                else:
                    self.machine.ask("version")
            except TalosError as error:
                self.say(f"does not answer: {error}")
                return False
            return True

        return comes_true(answers, seconds)

    def wait_answer(self) -> None:
        """Wait until the node answers. One that an earlier run has taken out may be restarting: it gets the rest of a restart's time."""
        if self.answers_within(ANSWER_TIMEOUT):
            return
        node = self.node()
        if node and node.is_marked:
            rest = self.props.node_timeout - max(node.not_ready_for, ANSWER_TIMEOUT)
            if rest > 0 and self.answers_within(rest):
                return
        reason = self.machine.silent_reason()
        raise self._silent(f"{self.name} does not answer and cannot be changed: {reason}")

    def _silent(self, reason: str) -> OxideError:
        if is_interrupted():
            return OxideError(f"{reason}. It may still be booting: leave it running")
        return OxideError(
            f"{reason}. Its console at Hetzner may tell why. A reset may bring it back (`hcloud server reset {self.props.server_id}`), "
            "else it can be replaced (docs/troubleshooting.md) or left alone (rollout.skipNodes)"
        )

    def say(self, text: str) -> None:
        """Show what is going on beside the resource."""
        log_progress(self.urn, text)


def foresee_restart(node: NodeInputs) -> None:
    """
    In a preview, report pods that cannot move off a node that is to restart.

    The run may repair or uncordon the nodes that they wait for before this node's turn. The
    restart is refused only if it does neither: these nodes are skipped, or a user cordoned them.
    """
    run = node.run.cluster(node.cluster_name)
    if not (node.kubeconfig and is_known(node.kubeconfig)) or run.is_api_silent:
        return
    try:
        api = KubernetesApi(node.kubeconfig, LOOK_UP_TIMEOUT)
        found = placement(api, [node.node_name], Change(staying=run.staying), comes_back=True)
        if not (reason := found.not_now_reason()):
            return
        others = {other.name: other for other in api.list_nodes()}
    except OxideError:
        # The gate checks again before the node is cordoned.
        run.is_api_silent = True
        return
    lasting = {*node.skip_nodes}
    lasting |= {name for name, one in others.items() if one.is_cordoned and not one.is_marked}
    pods = found.pods(Answer.NOT_NOW)
    if any(pod.blocked_by.keys() <= lasting for pod in pods):
        raise OxideError(f"{node.node_name} cannot be drained. {reason}")
    taken_out = {name for name, one in others.items() if one.is_taken_out}
    if any(taken_out.isdisjoint(pod.blocked_by) for pod in pods):
        log_warning(node.urn, f"The drain of {node.node_name} will wait. {reason}")
