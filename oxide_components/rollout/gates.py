"""
Read-only safety checks, called gates, that the other nodes must pass before a node is changed.

They prevent a rolling update from taking down too many nodes, in both fixed-size and autoscaled
pools. If the node to change is already down, the only check is that its restart cannot cost etcd
its quorum (`before_restart_of_down`).
"""

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress

from oxide_components.errors import OxideError
from oxide_components.facts.naming import POOL_NODE_LABEL
from oxide_components.facts.nodes import Endpoint
from oxide_components.hetzner.api import LOOKUP_TIMEOUT
from oxide_components.hetzner.project import Project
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
"""Seconds to wait for the other nodes to become healthy before changing a node."""

_IF_DELETED = " (if its Node object was deleted, `pulumi up --refresh` registers it again)"


class Gate:
    """
    The safety checks that the other nodes must pass before a rolling update changes a node.

    Nodes in `rollout.skipNodes` are assumed to be broken. Each method waits while its check fails
    or an API is unreachable, and names the check in the error if it times out. Any other OxideError
    ends the wait immediately.
    """

    def __init__(
        self,
        talosctl: Talosctl,
        api: KubernetesApi,
        cluster: ChangeInputs,
        meanwhile: Callable[[], object] = lambda: None,
    ) -> None:
        """`meanwhile` is a callback that runs once a minute while a check keeps failing."""
        self._talosctl, self._api, self._urn = talosctl, api, cluster.urn
        self._control_planes, self._skipped = cluster.control_planes, cluster.skip_nodes
        self._change = Change(staying=cluster.run.cluster(cluster.cluster_name).staying)
        self._health = Health(talosctl, api, cluster.control_planes)
        self._meanwhile, self._cluster = meanwhile, cluster

    def before_control_plane(
        self, name: str, *, goes_down: bool, timeout: float = GATE_TIMEOUT
    ) -> None:
        """
        Wait until all other control planes are healthy.

        If the change restarts the node (`goes_down`), the others must also be an etcd quorum.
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
            # If a change has broken a skipped control plane, it can break this one too, so check
            # quorum even without a restart.
            skipped = [self._api.node(node.name) for node in others if node not in relied_on]
            is_at_risk = bool(name) and any(node and node.change for node in skipped)
            return self._quorum_reason(relied_on) if (goes_down or is_at_risk) and others else None

        def cause() -> str:
            return next(filter(None, map(self._cause, relied_on)), "") if timeout else ""

        what = f"the other control planes before {name}" if name else "the control planes"
        wait_for(what, self._urn, timeout, reason, self._meanwhile, cause)

    def before_restart_of_down(self, name: str) -> None:
        """Wait until restarting an unhealthy control plane cannot cost etcd its quorum.

        Its etcd member may still be voting even though the node counts as down.
        """
        others = [node for node in self._control_planes if node.name != name]

        def reason() -> str | None:
            if voting := [node for node in others if self._votes(node.name)]:
                return self._quorum_reason(voting)
            (me,) = (node for node in self._control_planes if node.name == name)
            if not self._health.etcd_reason(name):
                # It may be the only member, for example before the others have joined.
                is_alone = len(etcd.members(self._talosctl, me)) == 1
                return None if is_alone else "no other etcd member is healthy"
            with suppress(TalosError):
                etcd.answer(self._talosctl, me, "status")
                # This member responds, so the others are at fault. It may be the last one running.
                return f"{self._health.etcd_reason(*(node.name for node in others))}"
            # No etcd member is healthy, so there is no quorum to lose. But if an API server still
            # works, etcd must be running, and only the Talos API is unreachable.
            serving = [node.name for node in others if self._health.api_reason(node.name) is None]
            return f"etcd on {serving[0]} does not report its status" if serving else None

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
        """Wait until fewer than `most` other workers of the pool are unavailable.

        Workers in `expected` that have not joined yet count as unavailable.
        """

        # Ignore workers that this run removes. Their servers are deleted after the update, whether
        # they are in service or not.
        run = self._cluster.run.cluster(self._cluster.cluster_name)
        left_out = {name, *self._skipped, *run.removed}
        unavailable: list[str] = []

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
            names = ", ".join(unavailable)
            why = f"{names} of pool {pool} not in service (rollout.maxUnavailable is {most})"
            return why + _uncordon_hint(out)

        def cause() -> str:
            return self._gone_reason(unavailable) if timeout else ""

        what = f"the other workers before {name}"
        wait_for(what, self._urn, timeout, reason, self._meanwhile, cause)

    def before_drain(self, name: str, timeout: float = GATE_TIMEOUT) -> Placement:
        """
        Wait until the node's pods can be rescheduled, and return the prediction for each pod.

        The wait lasts while some pod fits only on nodes that are currently unavailable.
        """
        found = Placement()

        def reason() -> str | None:
            nonlocal found
            found = placement(self._api, [name], self._change, comes_back=True)
            return found.not_now_reason()

        wait_for(f"a node for the pods of {name}", self._urn, timeout, reason, self._meanwhile)
        return found

    def _votes(self, name: str) -> bool:
        """
        Return whether the control plane's etcd member counts towards quorum.

        A member whose database is full (NOSPACE) counts, because it still votes. Not counting it
        would block the restarts that are needed to raise etcd's quota.
        """
        reason = self._health.etcd_reason(name)
        return reason is None or (etcd.is_full(reason) and "leader" not in reason)

    def _cause(self, node: Endpoint) -> str:
        machine = TalosNode(self._talosctl, node.name, node.private_address, self._control_planes)
        return self._health.cause(machine)

    def _gone_reason(self, names: Collection[str]) -> str:
        run, cluster = self._cluster.run, self._cluster.cluster_name
        declared = run.cluster(cluster).wanted.keys() & names
        with suppress(OxideError):
            if gone := declared and declared - Project.of(run, cluster, LOOKUP_TIMEOUT).with_server(
                declared
            ):
                return f"{', '.join(sorted(gone))} has no server: `pulumi up --refresh` creates one"
        return ""

    def _quorum_reason(self, relied_on: Sequence[Endpoint]) -> str | None:
        """Return why the healthy members in `relied_on` are not a quorum, or None if they are."""
        found = etcd.members(self._talosctl, relied_on[0]) if relied_on else []
        quorum = etcd.quorum_of(found, relied_on)
        if relied_on and quorum.holds:
            return None
        reason = (
            f"etcd needs {quorum.needed} of its {quorum.members} members for quorum and has "
            f"{quorum.voting} without this node"
        )
        voters = {member.name for member in found if not member.learner}
        if missing := sorted(voters & set(self._skipped) - {node.name for node in relied_on}):
            # Fail immediately: Oxide never repairs a skipped node, so waiting cannot help.
            raise OxideError(
                f"{reason}: rollout.skipNodes lists {', '.join(missing)}; repair or replace the "
                "skipped nodes first"
            )
        return reason


def _uncordon_hint(out: Sequence[KubeNode]) -> str:
    """Return advice to uncordon those out-of-service nodes that are Ready, or an empty string."""
    ready = " ".join(node.name for node in out if node.is_ready)
    return f"; if no maintenance is in progress, run `kubectl uncordon {ready}`" if ready else ""
