"""
Read-only safety checks, called gates, that a rolling update runs before it changes a node.

The checks look at the cluster's other nodes, so that the update never takes down too many nodes at
once. They apply to both fixed-size and autoscaled pools. If the node to change is already down,
Oxide checks only that changing it cannot make etcd lose quorum (`Gate.before_restart_of_down`).
"""

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import partial

from oxide_components.errors import OxideError
from oxide_components.facts.naming import POOL_NODE_LABEL
from oxide_components.facts.nodes import Endpoint
from oxide_components.kubernetes.api import KubernetesApi
from oxide_components.kubernetes.objects import KubeNode, not_ready_reason
from oxide_components.kubernetes.places import Change, Placement, placement
from oxide_components.talos import etcd
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.talosctl import Talosctl, TalosError

from . import unreachable
from .health import Health
from .inputs import ChangeInputs
from .reaching import answering
from .waiting import no_server_reason, wait_for

GATE_TIMEOUT = 300.0
"""Seconds to wait for the other nodes to become healthy before changing a node."""

_IF_DELETED = " (if its Node object was deleted, `pulumi up --refresh` registers it again)"


class Gate:
    """
    The safety checks that a rolling update runs on the cluster's other nodes before it changes a
    node.

    Each `before_*` method polls until its check passes, and keeps polling while an API is
    unreachable. On timeout, it raises an error that names the check. Any other OxideError ends the
    wait immediately. Nodes in `rollout.skipNodes` are assumed to be broken.
    """

    def __init__(
        self,
        talosctl: Talosctl,
        api: KubernetesApi,
        cluster: ChangeInputs,
        meanwhile: Callable[[], object] = lambda: None,
    ) -> None:
        """`meanwhile` is called once a minute while Oxide waits for a safety check to pass."""
        self._talosctl, self._api, self._urn = talosctl, api, cluster.urn
        self._control_planes, self._skipped = cluster.control_planes, cluster.skip_nodes
        self._change = Change(staying=cluster.run.cluster(cluster.cluster_name).staying)
        self._health = Health(talosctl, api, cluster.control_planes)
        self._meanwhile, self._cluster = meanwhile, cluster

    def before_control_plane(
        self, name: str, *, goes_down: bool, timeout: float = GATE_TIMEOUT
    ) -> None:
        """
        Wait until all control planes other than `name` are healthy.

        If the change restarts the node (`goes_down`), also wait until etcd has quorum without it.
        """
        others = [node for node in self._control_planes if node.name != name]
        relied_on = [node for node in others if node.name not in self._skipped]

        def reason() -> str | None:
            for node in relied_on:
                if why := not_ready_reason(found := self._api.node(node.name)):
                    return f"node {node.name} {why}{'' if found else _IF_DELETED}"
                if (why := self._health.api_reason(node.name)) is not None:
                    return f"the Kubernetes API of {node.name}: {why}"
            if why := self._health.etcd_reason(*(node.name for node in relied_on)):
                return why
            # A skipped control plane with an unfinished change may have been broken by that change,
            # which could break this node too. In that case, check quorum even without a restart.
            skipped = [self._api.node(node.name) for node in others if node not in relied_on]
            is_at_risk = bool(name) and any(node and node.change for node in skipped)
            return self._quorum_reason(relied_on) if (goes_down or is_at_risk) and others else None

        def cause() -> str:
            if not timeout:
                return ""
            fix = self._fix([node.name for node in relied_on])
            return fix or next(filter(None, map(self._cause, relied_on)), "")

        what = f"the other control planes before {name}" if name else "the control planes"
        wait_for(what, self._urn, timeout, reason, self._meanwhile, cause)

    def before_restart_of_down(self, name: str, *, never_started: bool = False) -> None:
        """
        Wait until an unhealthy control plane can be restarted without making etcd lose quorum.

        The check is needed because the node's etcd member may still be voting, for example if only
        its API server or kubelet has failed. Set `never_started` if etcd was never bootstrapped.
        """
        others = [node for node in self._control_planes if node.name != name]

        def reason() -> str | None:
            if voting := [one for one in others if self._health.etcd_member(one.name).is_voting]:
                return self._quorum_reason(voting)
            (me,) = (node for node in self._control_planes if node.name == name)
            if not self._health.etcd_reason(name):
                # Only this node's etcd member is healthy. Allow the restart if etcd has no other
                # members, for example because they have not joined yet.
                is_alone = len(etcd.members(self._talosctl, me)) == 1
                return None if is_alone else "no other etcd member is healthy"
            with suppress(TalosError):
                etcd.answer(self._talosctl, me, "status")
                # This node's etcd member responds, so it is unhealthy only because the other
                # members are down. Do not restart it: it may be the last member that runs.
                return f"{self._health.etcd_reason(*(node.name for node in others))}"
            if not (never_started or answering(self._talosctl, [me])[0]):
                return "no control plane reports the status of etcd"
            # This node's etcd member does not run, and no other is known to be healthy. But if an
            # API server still works, etcd must be running, and only the Talos API is unreachable.
            serving = [node.name for node in others if self._health.api_reason(node.name) is None]
            return f"etcd on {serving[0]} does not report its status" if serving else None

        if others:
            cause = partial(self._fix, [node.name for node in others])
            wait_for(f"etcd's quorum without {name}", self._urn, GATE_TIMEOUT, reason, cause=cause)

    def before_worker(
        self,
        name: str,
        pool: str,
        most: int,
        timeout: float = GATE_TIMEOUT,
        expected: Collection[str] = (),
    ) -> None:
        """
        Wait until fewer than `most` workers of the pool are unavailable, not counting the worker
        `name`.

        A worker is unavailable if it is not Ready, if Oxide has cordoned it, or if it is listed in
        `expected` and has not joined the cluster yet.
        """

        # Ignore workers that this run removes. Their servers are deleted after the update, whether
        # they are in service or not.
        run = self._cluster.run.cluster(self._cluster.cluster_name)
        left_out = {name, *self._skipped, *run.removed}
        unavailable: list[str] = []
        not_ready: list[str] = []

        def reason() -> str | None:
            nodes = self._api.list_nodes()
            out = [
                node
                for node in nodes
                if node.labels.get(POOL_NODE_LABEL) == pool
                and node.name not in left_out
                and (node.is_cordoned_by_oxide or not node.is_ready)
            ]
            missing = sorted({*expected} - left_out - {node.name for node in nodes})
            if len(out) + len(missing) < most:
                return None
            unavailable[:] = [*(node.name for node in out), *missing]
            not_ready[:] = [node.name for node in out if not node.is_ready]
            names = ", ".join(unavailable)
            why = f"{names} of pool {pool} not in service (rollout.maxUnavailable is {most})"
            return why + _uncordon_hint(out)

        def cause() -> str:
            return (self._fix(unavailable) or _skip_hint(not_ready)) if timeout else ""

        what = f"the other workers before {name}"
        wait_for(what, self._urn, timeout, reason, self._meanwhile, cause)

    def before_drain(self, name: str, timeout: float = GATE_TIMEOUT) -> Placement:
        """
        Wait as long as some pod of the node fits only on nodes that are currently unavailable.

        Return a `Placement`, which predicts for each pod whether it can be rescheduled.
        """
        found = Placement()

        def reason() -> str | None:
            nonlocal found
            found = placement(self._api, [name], self._change, comes_back=True)
            return found.not_now_reason()

        wait_for(f"a node for the pods of {name}", self._urn, timeout, reason, self._meanwhile)
        return found

    def _cause(self, node: Endpoint) -> str:
        machine = TalosNode(self._talosctl, node.name, node.private_address, self._control_planes)
        return self._health.cause(machine)

    def _fix(self, names: Collection[str]) -> str:
        """Return advice if one of the named nodes has no server, or if any node is unreachable."""
        gone = no_server_reason(self._cluster.run, self._cluster.cluster_name, names)
        return gone or unreachable.advice(self._talosctl, self._api, self._cluster)

    def _quorum_reason(self, relied_on: Sequence[Endpoint]) -> str | None:
        """
        Return None if the etcd members of the healthy control planes in `relied_on` form a quorum.
        Otherwise return a message that says how many members are needed.
        """
        found = etcd.members(self._talosctl, relied_on[0]) if relied_on else []
        quorum = etcd.quorum_of(found, relied_on)
        if relied_on and quorum.holds:
            return None
        reason = (
            f"etcd needs {quorum.needed} of its {quorum.members} members for quorum, but only "
            f"{quorum.voting} would be healthy without this node"
        )
        voters = {member.name for member in found if not member.learner}
        if missing := sorted(voters & set(self._skipped) - {node.name for node in relied_on}):
            # Fail immediately: Oxide never repairs a skipped node, so waiting cannot help.
            raise OxideError(
                f"{reason}. rollout.skipNodes lists {', '.join(missing)}, and skipped nodes do "
                "not count as healthy. Repair or replace them, and remove them from that list"
            )
        return reason


def _uncordon_hint(out: Sequence[KubeNode]) -> str:
    """
    Return advice to run `kubectl uncordon` on the nodes in `out` that are Ready. Return an empty
    string if none is Ready.
    """
    ready = " ".join(node.name for node in out if node.is_ready)
    return f"; if no maintenance is in progress, run `kubectl uncordon {ready}`" if ready else ""


def _skip_hint(not_ready: Sequence[str]) -> str:
    """Return advice on how to continue without these workers, or "" if there are none."""
    if not not_ready:
        return ""
    return (
        "`oxide diagnose` shows the cause. To update the other nodes first, add "
        f"{', '.join(not_ready)} to rollout.skipNodes"
    )
