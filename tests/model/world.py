"""
A cluster in memory: servers that boot, etcd with its quorum, kubelets that register, and a clock.

It behaves like Hetzner and Talos as far as a rollout can observe. `violations` records forbidden
events, and `touched` records the actions on each node.
"""

import random
from collections.abc import Callable, Mapping
from typing import Any, Literal

from .flaws import Flaw, Part
from .machine_config_text import etcd_arguments, is_encrypted, kubelet_version, main_document
from .objects import FIRST_SCHEMATIC, FIRST_TALOS, Member, Node, Server
from .stock import Stock

KUBELET_SECONDS = 3.0
API_SECONDS = 15.0
LEARNER_SECONDS = 4.0
ETCD_STOP_SECONDS = 15.0
ETCD_START_SECONDS = 10.0
NODE_GRACE = 40.0
IDLE_AFTER = 200.0
IDLE_PAUSE = 25.0
"""Polling once a second until a timeout would be most of the time of a life with broken nodes."""
STATIC_PODS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
CONFIG_VERSION_KEY = "talos.dev/config-version"

Api = Literal["Talos", "Kubernetes"]


class KilledError(BaseException):
    """The engine is gone; its provider processes end with it."""


class World:
    """Everything outside the engine."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)  # noqa: S311  a test repeats itself
        self.now = 1000.0
        self.servers: dict[str, Server] = {}
        self.objects: dict[tuple[str, str], dict[str, Any]] = {}
        self.members: dict[str, Member] = {}
        self.nodes: dict[str, Node] = {}
        self.images = {"4711": (FIRST_TALOS, FIRST_SCHEMATIC)}
        """Talos version and schematic of each snapshot, by its id."""
        self.flaws: list[Flaw] = []
        self.blocked: set[str] = set()
        """The addresses that registry.k8s.io blocks. Their servers run no etcd and no pods."""
        self.released: list[str] = []
        """The addresses of the primary IPs that Oxide has deleted."""
        self.warnings: list[str] = []
        self.has_cilium = True
        """False after a user has deleted Cilium's DaemonSet."""
        self.bootstrapped = False
        self.local_volumes: set[str] = set()
        self.pod_specs: dict[str, dict[str, Any]] = {}
        """The spec of the pods on a node, by the node's name."""
        """The nodes that have a bound local PersistentVolume, whose PVC is `local-NODE`."""
        self.locked_out: tuple[Api, ...] = ()
        """The APIs whose requests from the operator's machine a firewall drops."""
        self.messages: list[str] = []
        """All messages of the life cycles, except progress."""
        self.undrained_stops: list[tuple[str, str]] = []
        """The actions that stopped a healthy node that was not cordoned, or still had pods."""
        self.violations: list[str] = []
        self.touched: list[tuple[str, str]] = []
        self.calls_until_kill: int | None = None
        self.replacements: list[str] = []
        """Whether the last `pulumi up` was started with `--replace`."""
        self.calls = 0
        self.no_stock = 0
        self.stock = Stock()
        self.trials: dict[str, Server] = {}
        """Servers that were ordered through the API client. They never boot."""
        self.cloud_refusals = 0
        self.listing_refusals = 0
        """How many of the next requests for the list of all servers Hetzner rejects."""
        self.api_refusals = 0
        self.talos_refusals = 0
        self.apply_refusals = 0
        self._ids = 100
        self._active_at = self.now
        self._event: tuple[int, Callable[[], None]] | None = None

    # Time

    def sleep(self, seconds: float) -> None:
        """Let time pass."""
        # Advance in small steps, so that dependent events happen in order.
        end = self.now + seconds
        while self.now < end:
            self.now = min(end, self.now + 5)
            self.settle()

    def pause(self, seconds: float) -> None:
        """Pause between two polls. The pause is longer once nothing has happened for minutes."""
        is_idle = self.now - self._active_at > IDLE_AFTER
        self.sleep(max(seconds, IDLE_PAUSE) if is_idle else seconds)

    def finish_boots(self) -> None:
        """Let time pass until the servers that are booting have started their services."""
        for server in self.servers.values():
            self.sleep(server.up_at - self.now)
            if server.api_ready_at is not None:
                self.sleep(server.api_ready_at - self.now)

    def monotonic(self) -> float:
        """The clock."""
        return self.now

    def call(self) -> None:
        """Every call from outside takes time, and may be the one at which the engine dies."""
        self.calls += 1
        if self.calls_until_kill is not None:
            self.calls_until_kill -= 1
            if self.calls_until_kill < 0:
                raise KilledError
        if self._event is not None and self.calls >= self._event[0]:
            event = self._event[1]
            self._event = None
            event()
        self.sleep(0.2)

    def at_call(self, number: int | None, event: Callable[[], None] | None) -> None:
        """Run an event after this many further calls. None cancels it."""
        self._event = None
        if number is not None and event is not None:
            self._event = (self.calls + number, event)

    def settle(self) -> None:
        """
        Advance the background processes: members join, kubelets register, pods stop and start.
        """
        running = {}
        for server in self.servers.values():
            if not self.is_up(server):
                continue
            if server.is_control_plane:
                self._restart_etcd(server)
                self._join_etcd(server)
                self._start_api(server)
            if self.is_broken(server, "kubelet"):
                continue
            server.has_booted = server.has_booted or self._has_all_services(server)
            if not server.registered and self.api_serves():
                self._register(server)
            if server.registered:
                running[server.name] = server
        for name, node in self.nodes.items():
            if (node_server := running.get(name)) is None:
                continue
            node.last_heartbeat = self.now
            node.pods = {
                pod: terminates_at
                for pod, terminates_at in node.pods.items()
                if terminates_at is None or terminates_at > self.now
            }
            if not node.pods and not node.cordoned and not node_server.is_control_plane:
                node.pods[f"web-{name}-{int(self.now)}"] = None

    # Servers

    def is_up(self, server: Server) -> bool:
        """Whether its Talos API answers."""
        runs = server.on and server.config is not None and self.now >= server.up_at
        return runs and not self.hangs(server)

    def hangs(self, server: Server) -> bool:
        """Whether its system reacts to nothing, not even to the power button."""
        return server.dead or self.is_broken(server, "boot")

    def is_broken(self, server: Server, *parts: Part) -> bool:
        """Whether a bad value breaks one of these parts of it now."""
        if server.public in self.blocked and parts != ("boot",):
            return True
        for flaw in self.flaws:  # noqa: SIM110  `any` would be a tenth of a life's time
            if flaw.part in parts and flaw.breaks(server):
                return True
        return False

    def is_bad_image(self, server: Server, version: str, schematic: str, part: Part) -> bool:
        """Whether this server fails to pull a Talos image, or to boot it after an upgrade."""
        return any(
            flaw.part == part
            and flaw.node in (None, server.name)
            and flaw.is_in(version, schematic)
            for flaw in self.flaws
        )

    def runs_kubelet(self, server: Server) -> bool:
        """Whether its kubelet works."""
        return self.is_up(server) and not self.is_broken(server, "kubelet")

    def _has_all_services(self, server: Server) -> bool:
        if self.is_broken(server, "service"):
            return False
        if not server.is_control_plane:
            return True
        member = self.member_on(server)
        return member in self.voters() and self.is_member_running(member) and self.has_quorum()

    def write_image(self, server: Server, image: object) -> None:
        """Put a snapshot on the server's disk."""
        server.talos, server.schematic = self.images[str(image)]
        server.installed, server.installed_schematic = server.talos, server.schematic

    def server_named(self, name: str) -> Server | None:
        """The server of that name, which is unique."""
        return next((s for s in self.servers.values() if s.name == name), None)

    def server_at(self, private: str) -> Server | None:
        """The server with that private address."""
        return next((s for s in self.servers.values() if s.private == private), None)

    def new_id(self) -> str:
        """An id that was never used."""
        self._ids += 1
        return str(self._ids)

    def free_worker_address(self) -> str:
        """The lowest free worker IP address, as Hetzner assigns it."""
        taken = {server.private for server in self.servers.values()}
        return next(a for i in range(2, 250) if (a := f"10.0.1.{i}") not in taken)

    def boot(self, server: Server) -> None:
        """Start a powered-off server, and activate its staged changes."""
        server.on = True
        server.dead = False
        server.registered = False
        server.etcd_left = False
        server.has_booted = False
        server.api_ready_at = None
        server.boot += 1
        if self.is_bad_image(server, server.installed, server.installed_schematic, "upgrade"):
            server.installed, server.installed_schematic = server.talos, server.schematic
        server.talos, server.schematic = server.installed, server.installed_schematic
        server.up_at = self.now + self.random.randint(20, 90)
        if server.config is None:
            # A reset keeps the OS on the disk. The node then loads its original config from
            # Hetzner's user data.
            server.config = server.user_data
        if server.staged is not None:
            server.config = server.staged
            server.staged = None
            server.config_version += 1
        if is_encrypted(server.config) != is_encrypted(server.user_data):
            self.violations.append(f"the config of {server.name} does not open its disk")
        server.booted_config = server.etcd_config = server.config
        server.etcd_stops_at = None
        self.settle()

    def apply(self, server: Server, config: str) -> None:
        """
        Apply a config immediately. On a control plane, this restarts the API server.

        Since Talos 1.15, it also restarts an etcd whose arguments have changed.
        """
        self.touch(server.name, "config applied")
        served = self.api_serves()
        had_quorum = self.has_quorum()
        before = server.config
        server.config = config
        server.staged = None
        server.config_version += 1
        is_managed = not server.talos.startswith(("v1.13.", "v1.14."))
        if is_managed and etcd_arguments(before) != etcd_arguments(config):
            self.touch(server.name, "etcd restarted")
            server.etcd_stops_at = self.now + ETCD_STOP_SECONDS
        if server.is_control_plane and server.api_ready_at is not None:
            if main_document(before or "")["cluster"] != main_document(config)["cluster"]:
                server.api_ready_at = self.now + API_SECONDS
            if len(self.voters()) > 1 and served and not self.api_serves():
                self.violations.append(f"nothing served the API when {server.name} got its config")
        if len(self.voters()) > 1 and had_quorum and not self.has_quorum():
            self.violations.append(f"the config of {server.name} took etcd's quorum")
        self.apply_labels(server)

    def stop(self, server: Server, action: str, *, permanently: bool) -> None:
        """
        Power off, wipe or delete a server. Stopping a member that the quorum needs is a violation.
        """
        self.touch(server.name, action)
        if self._is_in_service(server):
            self.undrained_stops.append((server.name, action))
        member = self.member_on(server)
        # Restarting a member that is already down does not affect the quorum.
        votes = member is not None and self.is_member_running(member) and len(self.voters()) > 1
        server.on = False
        if member is not None and (permanently or votes) and not self.has_quorum():
            self.violations.append(f"{action} of {server.name} took etcd's quorum")

    def _is_in_service(self, server: Server) -> bool:
        node = self.nodes.get(server.name)
        if node and server.up_at <= node.created_at and self.now < server.up_at + KUBELET_SECONDS:
            # It has joined in this boot and has never been Ready, so it cannot have workloads.
            return False
        works = self.serves(server) if server.is_control_plane else self.api_serves()
        return bool(
            works and self.runs_kubelet(server) and node and (node.pods or not node.cordoned)
        )

    def touch(self, name: str, action: str) -> None:
        """Record an action on a node."""
        self.touched.append((name, action))
        self.wake()

    def wake(self) -> None:
        """Return to the normal polling interval, because something has happened or a run starts."""
        self._active_at = self.now

    # etcd

    def voters(self) -> list[Member]:
        """Members that vote."""
        return [m for m in self.members.values() if self.now >= m.votes_at]

    def is_member_running(self, member: Member) -> bool:
        """Whether the member is running on its server."""
        server = self.servers.get(member.server)
        if server is None or self.is_broken(server, "etcd"):
            return False
        return self.is_up(server) and server.etcd_data and self.now >= server.etcd_up_at

    def has_quorum(self) -> bool:
        """Whether etcd has a quorum."""
        voters = self.voters()
        return sum(map(self.is_member_running, voters)) > len(voters) // 2

    def could_lose(self, member: Member | None) -> bool:
        """Whether the quorum would survive this member's failure."""
        if member is None:
            return True
        voters = self.voters()
        return sum(self.is_member_running(m) for m in voters if m is not member) > len(voters) // 2

    def member_on(self, server: Server) -> Member | None:
        """The member that this very server runs."""
        return next((m for m in self.members.values() if m.server == server.id), None)

    def bootstrap_etcd(self, server: Server) -> None:
        """Bootstrap etcd. A second bootstrap of the same cluster is the worst violation."""
        if self.bootstrapped:
            self.violations.append(f"a second cluster was founded on {server.name}")
        self.bootstrapped = True
        self._add_member(server, votes_at=self.now)
        self.settle()

    def removal_refusal(self, member: Member) -> str | None:
        """etcd's own check before it removes a member."""
        if not self.has_quorum():
            return "etcdserver: request timed out"
        if self.now < member.votes_at:
            return None
        rest = [m for m in self.voters() if m is not member]
        if sum(map(self.is_member_running, rest)) <= len(rest) // 2:
            return "etcdserver: unhealthy cluster"
        return None

    def remove_member(self, member: Member) -> None:
        """Remove an etcd member."""
        self.touch(member.name, "remove from etcd")
        del self.members[member.id]
        if not self.has_quorum():
            self.violations.append(f"the removal of {member.name} took etcd's quorum")

    def _add_member(self, server: Server, votes_at: float) -> None:
        id_ = f"{int(server.id):x}{self.new_id()}"
        self.members[id_] = Member(
            id=id_, name=server.name, address=server.private, server=server.id, votes_at=votes_at
        )
        server.etcd_data = True

    def _restart_etcd(self, server: Server) -> None:
        if server.etcd_stops_at is None or self.now < server.etcd_stops_at:
            return
        had_quorum = self.has_quorum()
        server.etcd_stops_at = None
        server.etcd_config = server.config
        server.etcd_starts += 1
        server.etcd_up_at = self.now + ETCD_START_SECONDS
        if len(self.voters()) > 1 and had_quorum and not self.has_quorum():
            self.violations.append(f"the restart of etcd on {server.name} took its quorum")

    def _join_etcd(self, server: Server) -> None:
        if server.etcd_data or server.etcd_left or not self.bootstrapped or not self.has_quorum():
            return
        if len(self.voters()) < len(self.members) or self.is_broken(server, "etcd"):
            return
        # Talos removes an existing member with its own name: its disk is empty, so that member is
        # stale.
        for stale in [m for m in self.members.values() if m.name == server.name]:
            if self.removal_refusal(stale) is not None:
                return
            del self.members[stale.id]
        self._add_member(server, votes_at=self.now + LEARNER_SECONDS)

    # Kubernetes

    def _start_api(self, server: Server) -> None:
        member = self.member_on(server)
        if member is None or self.now < member.votes_at:
            server.api_ready_at = None
        elif server.api_ready_at is None and self.runs_kubelet(server):
            server.api_ready_at = self.now + API_SECONDS

    def serves(self, server: Server) -> bool:
        """Whether the Kubernetes API answers on this server."""
        return (
            self.is_up(server)
            and server.api_ready_at is not None
            and self.now >= server.api_ready_at
            and not self.is_broken(server, "api", "etcd")
            and self.member_on(server) is not None
            and self.now >= server.etcd_up_at
            and self.has_quorum()
        )

    def api_serves(self) -> bool:
        """Whether the Kubernetes API responds on any server."""
        return any(map(self.serves, self.servers.values()))

    def node_is_ready(self, node: Node) -> bool:
        """Whether the control plane considers the node Ready."""
        return node.ready_at <= self.now and self.now - node.last_heartbeat < NODE_GRACE

    def apply_labels(self, server: Server) -> None:
        """Copy the config's labels and annotations to the Node object, as Talos does."""
        node = self.nodes.get(server.name)
        if node is None or server.config is None:
            return
        machine = main_document(server.config)["machine"]
        labels = machine.get("nodeLabels") or {}
        annotations = machine.get("nodeAnnotations") or {}
        for current, owned, wanted in (
            (node.labels, node.talos_owned_keys[0], labels),
            (node.annotations, node.talos_owned_keys[1], annotations),
        ):
            for key in owned - wanted.keys():
                current.pop(key, None)
            current.update(wanted)
            owned.clear()
            owned.update(wanted)

    def _register(self, server: Server) -> None:
        server.registered = True
        node = self.nodes.get(server.name)
        if node is None:
            node = Node(name=server.name, address=server.private, created_at=self.now)
            node.taints = _taints(server.config or "")
            self.nodes[server.name] = node
        node.address = server.private
        node.boot_id = server.boot_id
        node.kubelet = kubelet_version(server.config or "")
        node.talos = server.talos
        node.ready_at = self.now + KUBELET_SECONDS
        node.last_heartbeat = self.now
        self.apply_labels(server)


def _taints(config: str) -> list[dict[str, str]]:
    """The taints that a kubelet sets only when it registers."""
    kubelet = main_document(config)["machine"].get("kubelet") or {}
    return [
        dict(taint) for taint in (kubelet.get("extraConfig") or {}).get("registerWithTaints", [])
    ]


def labels_match(labels: Mapping[str, str], selector: str) -> bool:
    """
    Match the subset of Hetzner's selectors that Oxide uses: comma-separated `key=value` and `!key`.
    """
    terms = (term.partition("=") for term in selector.split(","))
    return all(
        key[1:] not in labels if key.startswith("!") else labels.get(key) == value
        for key, _, value in terms
    )
