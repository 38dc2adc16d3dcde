"""Advice for nodes whose Talos API is unreachable. `pulumi up` never resets or rebuilds them."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import LOOKUP_TIMEOUT
from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.talos.etcd import Quorum
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.run_data.activity import Activity
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.facts.naming import NODE_GROUP_LABEL, ROLE_CONTROL_PLANE
from oxide_components.common.facts.nodes import Endpoint, access_condition, has_private_access
from oxide_components.errors import OxideError

from . import journal
from .connection import DESTROY, RESTORE, answering
from .health import Health
from .inputs import ChangeInputs, private_address
from .polling import no_server_reason
from .view import RESTARTS, NodeView

_REVERT: Final = (
    "If a setting is the cause and you have not reverted it yet, revert it and run `pulumi up`"
)
_MAYBE_LOCKED_OUT: Final = (
    "No control plane answers this machine, so Oxide cannot tell which nodes are down. Check that "
    "{condition}, or run `oxide firewall open` (docs/troubleshooting.md, 'Locked out')"
)
_NO_ENDPOINT: Final = (
    "Oxide reaches workers through the control planes, and no control plane is healthy. Repair "
    "them first: `oxide diagnose` shows the problem"
)


@dataclass(frozen=True, kw_only=True, repr=False)
class Failed:
    """A node that is already known to be unreachable."""

    name: str
    server: BoundServer
    was_restarted: bool
    """If so, its Ready condition may be from before the restart."""


def hint(
    talosctl: Talosctl, api: KubernetesApi, cluster: ChangeInputs, blockers: Sequence[NodeView]
) -> str:
    """Return what the user can do about the nodes for which the gate waits, or ""."""
    if not blockers:
        return ""
    names = [node.name for node in blockers]
    # The view omits a control plane without a server, although etcd still counts it.
    wanted = Handovers.of(cluster).known_wanted().values()
    voters = [
        node.name
        for node in wanted
        if node.role == ROLE_CONTROL_PLANE and blockers[0].is_control_plane
    ]
    gone = no_server_reason(cluster.run, cluster.cluster_name, [*names, *voters])
    if fix := gone or advice(talosctl, api, cluster):
        return fix
    endpoints = cluster.control_planes
    health = Health(talosctl, api, cluster.control_planes)
    machines = (
        TalosNode(talosctl, endpoint.name, endpoint.private_address, endpoints)
        for endpoint in endpoints
        if endpoint.name in names
    )
    if cause := next(filter(None, map(health.cause, machines)), ""):
        return cause
    down = [
        blocker.node
        for blocker in blockers
        if blocker.node and not (blocker.is_control_plane or blocker.is_ready)
    ]
    return _for_not_ready(down) if down else ""


def _for_not_ready(workers: Sequence[KubeNode]) -> str:
    autoscaled = [node for node in workers if NODE_GROUP_LABEL in node.labels]
    sentences = ["`oxide diagnose` shows the cause"]
    if names := ", ".join(node.name for node in workers if node not in autoscaled):
        sentences.append(f"To update the other nodes first, add {names} to rollout.skipNodes")
    if autoscaled:
        # rollout.skipNodes accepts no autoscaled node.
        command = " && ".join(f"hcloud server delete {node.server}" for node in autoscaled)
        sentences.append(
            f"If a setting broke {', '.join(node.name for node in autoscaled)}, revert it. "
            f"Otherwise delete the autoscaled servers, with the data on their disks: `{command}`"
        )
    return ". ".join(sentences)


def boot_menu_advice(name: str, server: BoundServer, address: str) -> str | None:
    """Return the way back for a node that has not been healthy since Oxide installed Talos."""
    entry = journal.entry_of(server)
    if not (entry and entry.installed_in and entry.replaces_talos):
        return None
    if entry.action in (journal.Do.FINISH, journal.Do.REBUILD, journal.Do.REMOVE):
        return None
    return (
        f"If the new Talos does not boot on {name}, open the server's console at Hetzner, run "
        f"`hcloud server reset {server.id}`, and select Talos {entry.replaces_talos} in the boot "
        "menu within 3 seconds. Do not select 'Reset', which erases the node. Once that version "
        f"runs, make it the default with `talosctl -n {address} rollback`"
    )


def advice(
    talosctl: Talosctl, api: KubernetesApi, cluster: ChangeInputs, failed: Failed | None = None
) -> str:
    """Find all unreachable nodes, and return what the user can do, or "" if there are none."""
    servers = {failed.name: failed.server} if failed else {}
    with suppress(OxideError):
        servers |= Project.of(cluster.run, cluster.cluster_name, LOOKUP_TIMEOUT).by_node()
    running = {name: server for name, server in servers.items() if server.status != "off"}
    off = servers.keys() - running.keys()
    endpoints, _ = answering(
        talosctl, [endpoint for endpoint in cluster.control_planes if endpoint.name not in off]
    )
    ready: set[str] | None = None
    with suppress(ApiUnavailableError):
        ready = {node.name for node in api.list_nodes() if node.is_ready}
        if failed and failed.was_restarted:
            ready.discard(failed.name)
    survey = _Survey(talosctl, api, cluster, running, endpoints, ready)
    return ". ".join(survey.sentences(failed.name if failed else ""))


@dataclass(frozen=True, repr=False)
class _Survey:
    talosctl: Talosctl
    api: KubernetesApi
    cluster: ChangeInputs
    running: Mapping[str, BoundServer]
    endpoints: Sequence[Endpoint]
    """The control planes whose Talos API responds."""
    ready: set[str] | None
    """The names of the Ready nodes. None if the Kubernetes API is unreachable."""

    def sentences(self, failed: str) -> Iterator[str]:
        health = Health(self.talosctl, self.api, self.cluster.control_planes)
        has_quorum = any(not health.etcd_reason(endpoint.name) for endpoint in self.endpoints)
        control_planes = [endpoint.name for endpoint in self.cluster.control_planes]
        silent = self._silent(control_planes, failed)
        alive = [name for name in silent if not health.api_reason(name)]
        if has_quorum:
            silent += self._silent_workers(control_planes, failed)
        elif failed and failed not in control_planes:
            yield _NO_ENDPOINT
        alive += [name for name in silent if name in (self.ready or ()) and name not in alive]
        if booting := ", ".join(filter(self._may_be_booting, silent)):
            yield (
                f"An earlier update has restarted {booting}. If that was in the last ten minutes, "
                "let the boot finish first"
            )
        if alive:
            yield self._for_alive(alive)
        if down := [name for name in silent if name not in alive]:
            if not self.endpoints:
                condition = access_condition(self.cluster.control_planes)
                yield _MAYBE_LOCKED_OUT.format(condition=condition)
            # Without the VPN, healthy nodes are silent too.
            if self.endpoints or not has_private_access(self.cluster.control_planes):
                yield self._for_down(down, has_quorum=has_quorum)

    def _silent(self, names: Sequence[str], failed: str) -> list[str]:
        """Return those of the named nodes that this stack updates and that do not respond."""
        activity = Activity.of(self.cluster)
        # A node that is being updated in parallel may only be rebooting.
        busy = {name for name in names if activity.attempts(name).is_busy}
        idle = (
            Handovers.of(self.cluster).known_wanted().keys() - busy - set(self.cluster.skip_nodes)
        )
        return [
            name
            for name in names
            if name in self.running and (name == failed or (name in idle and self._is_silent(name)))
        ]

    def _silent_workers(self, control_planes: Sequence[str], failed: str) -> list[str]:
        # Without the Kubernetes API, each worker would have to be queried until it times out.
        suspects = set() if self.ready is None else self.running.keys() - self.ready
        return self._silent(sorted({*suspects, failed} - set(control_planes)), failed)

    def _is_silent(self, name: str) -> bool:
        if any(endpoint.name == name for endpoint in self.endpoints):
            return False
        address = private_address(self.cluster, name, self.running[name])
        return (
            TalosNode(self.talosctl, name, address, self.endpoints[:1]).silent_reason() is not None
        )

    def _for_alive(self, names: Sequence[str]) -> str:
        return (
            f"The Talos API of {', '.join(names)} is unreachable, but Kubernetes does not report an "
            f"outage. Check that {access_condition(self.cluster.control_planes)}, and that your "
            "network allows TCP port 50000. If so, drain "
            f"{names[0]} and reset its server: {self._each('reset', names[:1])}"
        )

    def _for_down(self, names: Sequence[str], *, has_quorum: bool) -> str:
        check = f"Check the Hetzner console of {', '.join(names)} for the cause. {_REVERT}"
        if retyped := [name for name in names if self._needs_type(name)]:
            return (
                f"{check}. If Talos has not booted, run {self._each('poweroff', retyped)}, then "
                "`pulumi up`, which starts a powered-off server with its new type"
            )
        if has_quorum:
            last = (
                f"erase and reinstall {'it' if len(names) == 1 else 'them'} with "
                f"`{self._replace_command(names)}`{self._skip_advice(names)}"
            )
        elif any(self._awaits_bootstrap(name) for name in names):
            last = DESTROY
        else:
            last = RESTORE
        for name in names:
            server = self.running[name]
            if fix := boot_menu_advice(name, server, private_address(self.cluster, name, server)):
                check = f"{fix}. {check}"
        return (
            f"{check}. Otherwise, if the console shows that Talos hangs, run "
            f"{self._each('reset', names)}. If that does not help, {last}"
        )

    def _skip_advice(self, names: Sequence[str]) -> str:
        skip = f"add {', '.join(names)} to rollout.skipNodes"
        members = len(self.cluster.control_planes)
        down = sum(endpoint.name in names for endpoint in self.cluster.control_planes)
        if down and not Quorum(members=members, voting=members - down - 1).holds:
            return f". Only for a change that restarts no control plane, you can {skip} instead"
        return f", or {skip}"

    def _may_be_booting(self, name: str) -> bool:
        """Return whether an earlier run has restarted the node, and this one has not waited."""
        entry = journal.entry_of(self.running[name])
        tried = Activity.of(self.cluster).attempts(name).tried
        return entry is not None and entry.action in RESTARTS and entry.action not in tried

    def _awaits_bootstrap(self, name: str) -> bool:
        entry = journal.entry_of(self.running[name])
        return entry is not None and entry.action == journal.Do.BOOTSTRAP

    def _needs_type(self, name: str) -> bool:
        wanted = Handovers.of(self.cluster).wanted(name)
        return wanted is not None and not wanted.accepts(self.running[name].server_type.name)

    def _each(self, verb: str, names: Sequence[str]) -> str:
        commands = (f"hcloud server {verb} {self.running[name].id}" for name in names)
        return f"`{' && '.join(commands)}`"

    def _replace_command(self, names: Sequence[str]) -> str:
        servers = (self.running[name] for name in names)
        unprotect = [
            f"hcloud server disable-protection {server.id} delete rebuild"
            for server in servers
            if server.protection.get("rebuild")
        ]
        command = " ".join(["oxide replace", *names])
        if self.ready is not None:
            return " && ".join([*unprotect, command])
        # Without the Kubernetes API, only a server that is off shows that a worker is down.
        control_planes = {endpoint.name for endpoint in self.cluster.control_planes}
        workers = (self.running[name] for name in names if name not in control_planes)
        power_off = [f"hcloud server poweroff {server.id}" for server in workers]
        return " && ".join([*unprotect, *power_off, f"{command} --erase-local-volumes"])
