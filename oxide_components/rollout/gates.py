"""
Gates: what the other nodes must fulfil before a node is changed. Gates change nothing.

They keep a rolling update from taking down more than it may, for fixed and for autoscaled nodes.
A node that is down already passes all of them but `before_restart_of_down`.
"""

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress

from oxide_components.errors import OxideError
from oxide_components.facts.naming import POOL_NODE_LABEL
from oxide_components.facts.nodes import Endpoint
from oxide_components.kubernetes.api import KubernetesApi
from oxide_components.kubernetes.objects import KubeNode, not_ready_reason
from oxide_components.kubernetes.places import Change, Placement, placement
from oxide_components.nodes.health import Health
from oxide_components.nodes.waiting import wait_for
from oxide_components.talos import etcd
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.talosctl import Talosctl, TalosError

from .inputs import ChangeInputs

GATE_TIMEOUT = 300.0
"""Seconds that the other nodes may take to be healthy before one is changed."""

_IF_DELETED = " (if its Node object was deleted, `pulumi up --refresh` registers it again)"


class Gate:
    """
    The gates of one cluster. Skipped nodes are known to be broken.

    A gate waits while a check fails or an API does not answer. When time is up, its error names the
    check. Every other OxideError ends it at once.
    """

    def __init__(
        self,
        talosctl: Talosctl,
        api: KubernetesApi,
        cluster: ChangeInputs,
        meanwhile: Callable[[], object] = lambda: None,
    ) -> None:
        """`meanwhile` is what the caller does once a minute while a gate waits."""
        self._talosctl, self._api, self._urn = talosctl, api, cluster.urn
        self._control_planes, self._skipped = cluster.control_planes, cluster.skip_nodes
        self._change = Change(staying=cluster.run.cluster(cluster.cluster_name).staying)
        self._health = Health(talosctl, api, cluster.control_planes)
        self._meanwhile = meanwhile

    def before_control_plane(
        self, name: str, *, goes_down: bool, timeout: float = GATE_TIMEOUT
    ) -> None:
        """Wait until no other control plane is down. If this one `goes_down`, check the quorum."""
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
            # The change that has broken a skipped control plane can break this one too.
            skipped = [self._api.node(node.name) for node in others if node not in relied_on]
            is_at_risk = bool(name) and any(node and node.change for node in skipped)
            return self._quorum_reason(relied_on) if (goes_down or is_at_risk) and others else None

        def cause() -> str:
            return next(filter(None, map(self._cause, relied_on)), "") if timeout else ""

        what = f"the other control planes before {name}" if name else "the control planes"
        wait_for(what, self._urn, timeout, reason, self._meanwhile, cause)

    def before_restart_of_down(self, name: str) -> None:
        """Wait until etcd does not depend on a control plane that is down. It may still vote."""
        others = [node for node in self._control_planes if node.name != name]

        def reason() -> str | None:
            if voting := [node for node in others if self._votes(node.name)]:
                return self._quorum_reason(voting)
            (me,) = (node for node in self._control_planes if node.name == name)
            if not self._health.etcd_reason(name):
                # It may be the only member, as before the others have joined.
                is_alone = len(etcd.members(self._talosctl, me)) == 1
                return None if is_alone else "no other member of etcd is healthy"
            with suppress(TalosError):
                etcd.answer(self._talosctl, me, "status")
                # The fault is with the others, and this may be the last member that runs.
                return f"{self._health.etcd_reason(*(node.name for node in others))}"
            # Without a healthy member there is no quorum to lose, unless only Talos is silent.
            serving = [node.name for node in others if self._health.api_reason(node.name) is None]
            return f"etcd of {serving[0]} does not report its state" if serving else None

        if others:
            wait_for(f"etcd's quorum without {name}", self._urn, GATE_TIMEOUT, reason)

    def before_worker(
        self,
        name: str,
        pool: str,
        most: int,
        timeout: float = GATE_TIMEOUT,
        expected: Collection[str] = (),
    ) -> None:
        """Wait until fewer than `most` other workers of the pool are out, or yet to join."""

        def reason() -> str | None:
            nodes, left_out = self._api.list_nodes(), {name, *self._skipped}
            out = [
                node
                for node in nodes
                if node.labels.get(POOL_NODE_LABEL) == pool
                and node.name not in left_out
                and (node.is_taken_out or not node.is_ready)
            ]
            missing = sorted({*expected} - left_out - {node.name for node in nodes})
            if len(out) + len(missing) < most:
                return None
            names = ", ".join([*(node.name for node in out), *missing])
            why = f"{names} of pool {pool} not in service (at most {most} at a time)"
            return why + _uncordon_hint(out)

        wait_for(f"the other workers before {name}", self._urn, timeout, reason, self._meanwhile)

    def before_drain(self, name: str, timeout: float = GATE_TIMEOUT) -> Placement:
        """Wait until no pod of a node that is to restart depends on another node that is out."""
        found = Placement()

        def reason() -> str | None:
            nonlocal found
            found = placement(self._api, [name], self._change, comes_back=True)
            return found.not_now_reason()

        wait_for(f"a node for the pods of {name}", self._urn, timeout, reason, self._meanwhile)
        return found

    def _votes(self, name: str) -> bool:
        """A member whose database is full still votes, and only a restart raises its quota."""
        reason = self._health.etcd_reason(name)
        return reason is None or (etcd.is_full(reason) and "leader" not in reason)

    def _cause(self, node: Endpoint) -> str:
        machine = TalosNode(self._talosctl, node.name, node.private_address, self._control_planes)
        return self._health.cause(machine)

    def _quorum_reason(self, relied_on: Sequence[Endpoint]) -> str | None:
        """Why etcd could not do without one more member; `relied_on` are all healthy."""
        found = etcd.members(self._talosctl, relied_on[0]) if relied_on else []
        quorum = etcd.quorum_of(found, relied_on)
        if relied_on and quorum.holds:
            return None
        reason = f"etcd needs {quorum.needed} of its {quorum.members} members without this one and has {quorum.voting}"
        voters = {member.name for member in found if not member.learner}
        if missing := sorted(voters & set(self._skipped) - {node.name for node in relied_on}):
            # Oxide leaves a skipped node alone, so that waiting would change nothing.
            raise OxideError(
                f"{reason}: rollout.skipNodes leaves out {', '.join(missing)}; repair or replace that first"
            )
        return reason


def _uncordon_hint(out: Sequence[KubeNode]) -> str:
    """What to do about healthy nodes that a failed run has left cordoned."""
    ready = " ".join(node.name for node in out if node.is_ready)
    return f"; if no person works on it, `kubectl uncordon {ready}`" if ready else ""
