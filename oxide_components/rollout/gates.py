"""
Gates: what has to hold before a node is touched, and after it, so that a rolling update never takes down more than it may.

They are the same for every change of a node that stays, or that the autoscaler replaces. What one kind of change asks of the node
before it begins is in its own module, such as `talos_upgrade`. A server that is off gets its type, and one that lacks something gets it
back, without a gate.
"""

import math
import time
from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial
from itertools import pairwise

from oxide_components import go_yaml
from oxide_components.engine.progress import log_warning
from oxide_components.errors import OxideError
from oxide_components.facts.naming import POOL_NODE_LABEL
from oxide_components.facts.nodes import Endpoint
from oxide_components.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.kubernetes.kubeconfig import server_url
from oxide_components.kubernetes.objects import KubeNode, not_ready_reason, ready_condition
from oxide_components.kubernetes.places import Change, Placement, placement
from oxide_components.nodes.waiting import is_api_down, revive_kubelet, wait_for
from oxide_components.talos import etcd
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.startup import startup_obstacle
from oxide_components.talos.talosctl import Talosctl, TalosError, ask

from .inputs import ChangeInputs

GATE_TIMEOUT = 300.0
"""Seconds that the other nodes may take to be healthy before one is touched."""

REGISTRATION_TIMEOUT = 20.0
"""Seconds that the Node object of an existing node may be missing before its kubelet is restarted."""

COMPONENTS = frozenset({"kube-apiserver", "kube-controller-manager", "kube-scheduler"})
"""Static pods of a control plane, each named after its component and its node."""

_LEASE_INTERVAL = timedelta(seconds=9.5), timedelta(seconds=11)
"""Bounds of the time between two leases of a kubelet that runs on; one that starts takes a lease at once."""
_TALOS_MARKS = "talos.dev/"
"""Prefix of the annotations by which Talos tells with which version of its settings a static pod runs."""


class Gate:
    """
    Checks of one cluster around the change of one node, whose Talos API is `machine`. Skipped nodes are known to be broken.

    A reason that a check returns, or an API that does not answer, is waited for; every other OxideError refuses at once. When time is
    up, the error names the check that failed.
    """

    def __init__(
        self,
        talosctl: Talosctl,
        api: KubernetesApi,
        cluster: ChangeInputs,
        machine: TalosNode | None = None,
    ) -> None:
        self._talosctl, self._api, self._urn = talosctl, api, cluster.urn
        self._control_planes = {node.name: node for node in cluster.control_planes}
        self._skipped = cluster.skip_nodes
        self._change = Change(staying=cluster.run.cluster(cluster.cluster_name).staying)
        self._machines = {
            name: TalosNode(talosctl, name, node.private_address, cluster.control_planes)
            for name, node in self._control_planes.items()
        }
        if machine is not None:
            self._machines[machine.name] = machine
        self._missing: dict[str, float] = {}
        """When Node objects were first found missing."""

    def before_control_plane(
        self, name: str, *, goes_down: bool, timeout: float = GATE_TIMEOUT
    ) -> None:
        """Wait until every other control plane is healthy. If the node `goes_down`, etcd has to do without its vote."""
        others = [node for node in self._control_planes.values() if node.name != name]
        relied_on = [node for node in others if node.name not in self._skipped]

        def reason() -> str | None:
            for node in relied_on:
                if why := not_ready_reason(self._node(node.name)):
                    return f"node {node.name} {why}"
                if (why := self._api_reason(node)) is not None:
                    return f"the Kubernetes API of {node.name}: {why}"
            if why := self._etcd_reason(relied_on):
                return why
            return self._quorum_reason(relied_on) if goes_down and others else None

        def revive() -> None:
            for node in relied_on:
                self._revive(node.name)

        cause = partial(self._obstacle, *(node.name for node in relied_on))
        what = f"the other control planes before {name}"
        wait_for(what, self._urn, timeout, reason, revive, cause)

    def before_worker(self, name: str, pool: str, most: int, timeout: float = GATE_TIMEOUT) -> None:
        """Wait until fewer than `most` other workers of the pool are out of service."""

        def reason() -> str | None:
            out = [
                node
                for node in self._api.list_nodes()
                if node.labels.get(POOL_NODE_LABEL) == pool
                and node.name not in (name, *self._skipped)
                and (node.is_taken_out or not node.is_ready)
            ]
            if len(out) < most:
                return None
            names = ", ".join(node.name for node in out)
            why = f"{names} of pool {pool} not in service (at most {most} at a time)"
            return why + _uncordon_hint(out)

        wait_for(f"the other workers before {name}", self._urn, timeout, reason)

    def before_drain(self, name: str, timeout: float = GATE_TIMEOUT) -> Placement:
        """Wait until no pod of a node that is to restart depends on another node that is out."""
        found = Placement()

        def reason() -> str | None:
            nonlocal found
            found = placement(self._api, [name], self._change, comes_back=True)
            return found.not_now_reason()

        wait_for(f"a node for the pods of {name}", self._urn, timeout, reason)
        return found

    def after(
        self, name: str, timeout: float, boot_id: str | None = None, *, is_new: bool = False
    ) -> None:
        """
        Wait until a node is Ready, has a network, and, as a control plane, serves: its own API, its static pods as its config says, etcd.

        Args:
            boot_id: What its kubelet has to report: for some time, a restarted node looks as Ready as it was.
            is_new: The node has yet to register, and may take its time.
        """

        def reason() -> str | None:
            node = self._api.node(name) if is_new else self._node(name)
            if node is None or not node.is_ready:
                return not_ready_reason(node)
            if boot_id is not None and node.boot_id != boot_id:
                return "its kubelet has not reported since the restart"
            return node.no_network_reason or self._not_serving_reason(name)

        def revive() -> None:
            nonlocal boot_id
            if self._revive(name):
                # Nobody knows the new one yet.
                boot_id = None

        wait_for(name, self._urn, timeout, reason, revive, lambda: self._obstacle(name))

    def kubelet_reports(self, name: str, timeout: float, last: str | None) -> None:
        """
        Wait until the node's kubelet runs with its new settings. `last` is when it had reported the node's state before the change.

        A broken kubelet leaves its node Ready for most of a minute. If the kubelet starts again and again and takes a lease each time, the node
        even stays Ready.
        """
        leases: list[str | None] = []

        def reason() -> str | None:
            if (node := self._node(name)) and node.reported_at != last:
                return None
            if (lease := self._api.last_report(name)) not in leases:
                leases.append(lease)
            # Some changes need no restart.
            return None if _runs_on(leases) else "its kubelet has not reported since the change"

        revive, cause = partial(self._revive, name), partial(self._obstacle, name)
        wait_for(name, self._urn, timeout, reason, revive, cause)

    def _obstacle(self, *names: str) -> str:
        """What Talos shows of why one of these nodes has not started; empty for nothing."""
        obstacles = (
            startup_obstacle(self._machines[name], is_control_plane=name in self._control_planes)
            for name in names
            if name in self._machines
        )
        return next(filter(None, obstacles), "")

    def _revive(self, name: str) -> bool:
        """
        Start again what Talos has given up on a node; whether the node restarts for that.

        Nothing but a boot starts its etcd, which has no vote as long as it is down. A node in service keeps its pods.
        """
        machine, node = self._machines.get(name), self._control_planes.get(name)
        with suppress(TalosError):
            if machine:
                revive_kubelet(machine, self._urn)
            if machine and node and (service := machine.service("etcd")).is_given_up:
                if etcd.holds_data(self._talosctl, node) and self._has_pods(name):
                    return False
                log_warning(self._urn, f"{name} restarts for its etcd: {service.event}")
                machine.reboot()
                return True
        return False

    def _has_pods(self, name: str) -> bool:
        """Whether pods may run on a node: Oxide has not taken it out, and there is an API that minds."""
        if is_api_down(self._api, name):
            return False
        with suppress(ApiUnavailableError):
            node = self._api.node(name)
            return node is not None and not node.is_taken_out
        return True

    def _node(self, name: str) -> KubeNode | None:
        """The Node object. Where it has been deleted, the node's kubelet is restarted, because it registers only when it starts."""
        found = self._api.node(name)
        if found is not None:
            self._missing.pop(name, None)
            return found
        now, machine = time.monotonic(), self._machines.get(name)
        if machine and now - self._missing.setdefault(name, now) >= REGISTRATION_TIMEOUT:
            machine.run("service", "kubelet", "restart")
            done = "its kubelet was restarted, which creates one"
            log_warning(self._urn, f"{name} had no Node object in Kubernetes; {done}")
            # Once: a kubelet that does not register now has another reason.
            self._missing[name] = math.inf
        return None

    def _not_serving_reason(self, name: str) -> str | None:
        if (node := self._control_planes.get(name)) is None:
            return None
        if (why := self._api_reason(node)) is not None:
            return why
        return self._outdated_reason(node) or self._etcd_reason([node])

    def _api_reason(self, node: Endpoint) -> str | None:
        return self._api.not_ready_reason(server_url(node.public_address))

    def _etcd_reason(self, nodes: Sequence[Endpoint]) -> str | None:
        reasons = etcd.unhealthy_reasons(self._talosctl, nodes)
        return f"etcd: {'; '.join(reasons)}" if reasons else None

    def _quorum_reason(self, relied_on: Sequence[Endpoint]) -> str | None:
        """Why etcd could not do without one more member; `relied_on` are all healthy."""
        found = etcd.members(self._talosctl, relied_on[0]) if relied_on else []
        quorum = etcd.quorum_of(found, relied_on)
        if relied_on and quorum.holds:
            return None
        reason = f"etcd needs {quorum.needed} of its {quorum.members} members without this one and has {quorum.voting}"
        voters = {member.name for member in found if not member.learner}
        if missing := sorted(voters & set(self._skipped)):
            # Oxide leaves a skipped node alone, so that waiting would change nothing.
            raise OxideError(
                f"{reason}: rollout.skipNodes leaves out {', '.join(missing)}; repair or replace that first"
            )
        return reason

    def _outdated_reason(self, node: Endpoint) -> str | None:
        """Why the control plane's pods are not yet what Talos wants them to be."""
        listing = ask(self._talosctl, node, "get", "staticpods", "-o", "yaml", timeout=30)
        for document in go_yaml.load_all(listing):
            component = document["metadata"]["id"]
            if component not in COMPONENTS:
                continue
            pod = self._api.pod("kube-system", f"{component}-{node.name}")
            if pod is None:
                return f"{component} is not up"
            carried = pod["metadata"].get("annotations") or {}
            wanted = document["spec"].get("metadata", {}).get("annotations") or {}
            marks = [mark for mark in wanted if mark.startswith(_TALOS_MARKS)]
            if any(wanted[mark] != carried.get(mark) for mark in marks):
                return f"{component} has not restarted yet"
            if ready_condition(pod).get("status") != "True":
                return f"{component} is not ready"
        return None


def _uncordon_hint(out: Sequence[KubeNode]) -> str:
    """What to do about nodes that are healthy: a run that failed has left them so, and their own turn comes after another's."""
    ready = " ".join(node.name for node in out if node.is_ready)
    return f"; if no person works on it, `kubectl uncordon {ready}`" if ready else ""


def _runs_on(leases: Sequence[str | None]) -> bool:
    """Whether a kubelet has taken its last three leases without a restart between them."""
    times = [datetime.fromisoformat(lease) for lease in leases[-3:] if lease]
    low, high = _LEASE_INTERVAL
    return len(times) == 3 and all(low < later - time < high for time, later in pairwise(times))
