"""Take a node out of service for an update, once the safety checks on the other nodes pass."""

import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import replace
from functools import partial
from typing import Any

from oxide_components.errors import OxideError
from oxide_components.kubernetes.api import ApiUnavailableError
from oxide_components.kubernetes.drain import drain
from oxide_components.kubernetes.places import placement
from oxide_components.kubernetes.scheduling import Taint
from oxide_components.talos import etcd
from oxide_components.talos.talosctl import Talosctl

from . import taints
from .actions.cluster_node import back_on_failure
from .actions.watched_node import WatchedNode
from .conditions import wait_for_conditions
from .gates import GATE_TIMEOUT, Gate
from .inputs import NodeInputs
from .mark import Mark, set_mark

STEP_TIMEOUT = 1800
"""
Timeout in seconds for the slowest steps of a node update: pulling and installing Talos, or changing
the server type. The value equals talosctl's own timeout for an installation.
"""

_one_at_a_time = threading.Lock()


class ChangingNode(WatchedNode):
    """
    A node that is being updated.

    Its methods run the safety checks that prevent too many nodes from going down at once.
    """

    def __init__(
        self,
        talosctl: Talosctl,
        props: NodeInputs,
        *,
        is_new: bool = False,
        yields: Callable[[], object] = lambda: None,
    ) -> None:
        """
        `yields` is a callback that repairs other nodes that are down. It is called whenever this
        node has to wait for a safety check.
        """
        super().__init__(talosctl, props, is_new=is_new)
        self._yields = yields
        self.gate = Gate(talosctl, self.api, props, yields)
        self._has_waited = False
        self.mark: Mark | None = None
        """
        The current content of the Node object's `oxide/change` annotation, which describes an
        unfinished change of the node. None if there is no such annotation.
        """
        self.next_mark: Mark | None = None
        """
        The content to write to the Node object's `oxide/change` annotation before the first step
        that changes the node.
        """

    def write_mark(self, **changes: Any) -> None:
        """
        Record in the Node object's `oxide/change` annotation that a change is in progress.

        The annotation is set to `next_mark`, with the fields in `changes` replaced. Nothing is
        written if `next_mark` is None.
        """
        if self.next_mark is None:
            return
        self.next_mark = replace(self.next_mark, **changes)
        if self.next_mark == self.mark:
            return
        try:
            set_mark(self.api, self.name, self.next_mark)
        except ApiUnavailableError:
            if not self.is_down:
                raise
        else:
            self.mark = self.next_mark

    def wait_for_others(self, *, goes_down: bool) -> None:
        """Wait until the other nodes are healthy enough for this node to be changed.

        Set `goes_down` if the change restarts the node.
        """
        if self.is_down:
            if goes_down and self.is_control_plane:
                self.gate.before_restart_of_down(self.name, never_started=self.never_started)
        elif not self._passes_gate(goes_down=goes_down):
            self._yields()
            self._pass_gate(self._gate_timeout, goes_down=goes_down)

    def _passes_gate(self, *, goes_down: bool) -> bool:
        with suppress(OxideError):
            self._pass_gate(0, goes_down=goes_down)
            return True
        return False

    def _pass_gate(self, timeout: float, *, goes_down: bool) -> None:
        name, props = self.name, self.props
        if self.is_control_plane:
            self.gate.before_control_plane(name, goes_down=goes_down, timeout=timeout)
        elif not self.is_new:
            # Also wait for the workers that this run creates in the same pool, because the pods
            # evicted from this node can move to them.
            expected = self._planned_peers() if goes_down else ()
            self.gate.before_worker(name, props.pool, props.max_unavailable, timeout, expected)

    def _planned_peers(self) -> list[str]:
        wanted = self.props.run.cluster(self.props.cluster_name).wanted.copy()
        return [one.name for one in wanted.values() if one.pool == self.props.pool]

    @property
    def _gate_timeout(self) -> float:
        props = self.props
        if not self.is_control_plane and props.max_unavailable > 1:
            # With parallel updates, a worker may have to wait for another worker's whole update.
            return GATE_TIMEOUT + STEP_TIMEOUT + props.drain_timeout + 2 * props.node_timeout
        with suppress(ApiUnavailableError):
            if {*self._planned_peers()} - {node.name for node in self.api.list_nodes()}:
                # Some workers have yet to join. Allow time for their new servers to boot.
                return max(GATE_TIMEOUT, props.node_timeout)
        return GATE_TIMEOUT

    @contextmanager
    def out_of_service(self) -> Iterator[None]:
        """
        Prepare the node for a restart: cordon it, drain it, and remove it from the Kubernetes API's
        load balancer.

        Restart the node inside the `with` block, and call `finish` afterwards.
        """
        if self.is_down:
            self.wait_for_others(goes_down=True)
            if not self._can_be_cordoned():
                yield
                return
        with super().out_of_service():
            if not self.is_down:
                self.drain(self.gate.before_drain(self.name, self._gate_timeout), comes_back=True)
            elif (node := self.node()) and node.is_ready:
                self.drain(placement(self.api, [self.name], comes_back=True), comes_back=True)
            # Repeat the safety checks: another node may have failed during the drain.
            self.wait_for_others(goes_down=True)
            self.leave_load_balancer()
            yield

    def _can_be_cordoned(self) -> bool:
        """
        Return whether the node can be cordoned.

        It cannot if the Kubernetes API is unreachable, if the node has no Node object, or if etcd's
        database is full and rejects writes.
        """
        return self.node() is not None and not (
            self.is_control_plane and etcd.is_full(self.health.etcd_reason(self.name))
        )

    @contextmanager
    def drained_for(self, new_taints: Sequence[Taint]) -> Iterator[None]:
        """
        Evict the pods that do not tolerate the NoExecute taints that are about to be added to the
        node.

        The caller adds the taints inside the `with` block, and calls `finish` afterwards. Unlike a
        drain for a restart, this also evicts pods that fit on no other node. Otherwise Kubernetes
        would delete these pods once the taints are set, without respecting their PDBs.
        """
        if not new_taints or (self.is_down and not ((node := self.node()) and node.is_ready)):
            yield
            return
        stays = partial(taints.survives, taints=new_taints)
        with super().out_of_service():
            drain(self.api, self.name, self.props.drain_timeout, self.urn, stays=stays)
            yield

    def put_back_on_failure(self) -> AbstractContextManager[None]:
        """
        Return a context manager that returns the node to service if the `with` block fails. A node
        that was already down is left as it is.
        """
        return back_on_failure(
            self.urn, self.name, lambda: None if self.is_down else self.put_back()
        )

    def cordon(self) -> None:
        """Wait until the node can safely go down, then cordon it."""
        if self._waits_for_conditions():
            # Wait for the other nodes to be healthy before waiting for the `rollout.waitFor`
            # conditions. The health check times out sooner, and its error names the unhealthy node.
            self.wait_for_others(goes_down=True)
            wait_for_conditions(self.api, self.props, self.name)
        self._has_waited = True
        while True:
            # Run the safety checks and cordon under one lock, or two threads could both pass the
            # checks and exceed maxUnavailable. Never wait while holding the lock: that would block
            # nodes that have to be updated first.
            with _one_at_a_time:
                if self.is_down or self._may_go_down():
                    return super().cordon()
            self.wait_for_others(goes_down=True)
            self.gate.before_drain(self.name, self._gate_timeout)

    def _waits_for_conditions(self) -> bool:
        """
        Return whether to wait for the `rollout.waitFor` conditions before cordoning the node.

        Oxide does not wait if the node is new, down or already cordoned by Oxide, because the
        conditions may not hold until this node is back in service.
        """
        if not self.props.wait_for or self._has_waited or self.is_new or self.is_down:
            return False
        return not ((node := self.node()) and node.is_cordoned_by_oxide)

    def _may_go_down(self) -> bool:
        with suppress(OxideError):
            self._pass_gate(0, goes_down=True)
            self.gate.before_drain(self.name, timeout=0)
            return True
        return False
