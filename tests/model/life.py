"""One cluster's life in the model, with the invariants that must hold after each step."""

import dataclasses
import re
from collections.abc import Collection
from dataclasses import dataclass
from typing import Any

import pytest

from oxide_components.common.process import progress
from oxide_components.errors import ConfigError

from . import node_invariants, recovery_invariants
from .desired_settings import ClusterSpec, node_of, pool_of
from .disruption_invariants import Consent
from .engine import Engine
from .flaws import TYPES, schematic
from .machine_config_text import kubelet_version, main_document, with_kubernetes
from .objects import Server
from .order import CHANGES, unordered_nodes
from .program import OXIDE_PREFIX, ROSTER, SERVER, Goal, declared_goals, resolve_tokens
from .replace_command import Result, oxide_replace
from .state import Run, oxide_recover
from .stock import Stock
from .world import Api, World

_NODE_KINDS = (SERVER, f"{OXIDE_PREFIX}Node", f"{OXIDE_PREFIX}NodeConfig")


@dataclass(frozen=True, kw_only=True)
class Faults:
    """The faults that disturb one `up`. None by default."""

    interrupt_after: int | None = None
    ctrl_c_at: int | None = None
    kill_at: int | None = None
    worker_dies_at: int | None = None
    no_stock: int = 0
    cloud_refusals: int = 0
    listing_refusals: int = 0
    api_refusals: int = 0
    talos_refusals: int = 0
    apply_refusals: int = 0
    locked_out: tuple[Api, ...] = ()


NO_FAULTS = Faults()


class Life:
    """A stack, its cluster, and the user who runs `up`."""

    def __init__(self, seed: int) -> None:
        self.world = World(seed)
        self.engine = Engine(self.world, seed)
        self.spec = ClusterSpec()
        self.last_good_spec: ClusterSpec | None = None
        """The last settings without a bad value for which `up` has succeeded."""
        self.checked_advice: set[str] = set()
        self.killed = False
        self.skips_recovery = False
        """Whether the user goes on after a kill, unless Pulumi warns of pending operations."""
        self._was_downgraded = False
        self.cordoned_by_hand: set[str] = set()
        self.runs = 0
        self.roster_spec: ClusterSpec | None = None
        self._settled: dict[str, tuple[object, ...]] = {}
        self._unfinished_nodes: set[str] = set()
        self._consent = Consent()

    def up(
        self, spec: ClusterSpec, faults: Faults = NO_FAULTS, replace: Collection[str] = ()
    ) -> Run:
        """Run `up` with these values and check the invariants."""
        self._recover_if_killed()
        before = self.spec
        removed_control_planes = sorted(
            name for name in self._recorded_nodes() - set(spec.nodes()) if pool_of(name) == "cp"
        )
        removes_too_many = len(removed_control_planes) > 2 and all(
            map(self.world.server_named, removed_control_planes)
        )
        # A server replacement may finish in a later run.
        self._unfinished_nodes |= set(replace)
        affected = self._affected_nodes(spec)
        first_action = len(self.world.touched)
        protected_removals = self._protected() - set(spec.nodes())
        may_refuse_removal = self._has_no_schedulable_node(spec) or self._loses_volume(spec)
        start = node_invariants.Baseline.of(self.world)
        is_undisturbed = faults == NO_FAULTS and self._is_healthy()
        self._was_downgraded |= spec.kubernetes < before.kubernetes
        self._inject_faults(faults)
        self.world.warnings.clear()
        try:
            run = self._run(spec, faults, replace)
        finally:
            progress._interrupted.clear()
        self._clear_faults()
        self.cordoned_by_hand &= set(self.world.nodes)
        self.runs += 1
        self._check(run, spec, affected, first_action, confirmed=replace)
        start.check_damage(self.world, spec.max_unavailable, succeeded=run.ok and not spec.skip)
        if is_undisturbed and not self.broken():
            start.check_one_restart(self.world)
        if self._recorded_nodes() == set(spec.nodes()):
            self.roster_spec = spec
        harmed = protected_removals & {name for name, _ in self.world.touched[first_action:]}
        assert not harmed, f"protected at Hetzner, and touched: {harmed}"
        assert not (protected_removals and run.ok), (
            f"protected at Hetzner, and yet left: {protected_removals}"
        )
        assert run.refused == removes_too_many or protected_removals or may_refuse_removal, (
            f"a jump of the control planes was not refused: {removed_control_planes}"
            if removed_control_planes
            else run.failures
        )
        if run.refused:
            assert len(self.world.touched) == first_action, "a refused preview touched a node"
            self.spec = before
            return run
        self.spec = spec
        self.killed = run.killed
        if run.ok:
            self._note_success()
        return run

    def _recover_if_killed(self) -> None:
        while self.killed and (self.engine.state.pending or not self.skips_recovery):
            self.recover()

    def _is_healthy(self) -> bool:
        """Whether no node is broken, and nothing that the state records is missing."""
        return not (self.broken() or recovery_invariants.missing(self))

    def _has_no_schedulable_node(self, spec: ClusterSpec) -> bool:
        """Whether no untainted node that stays accepts pods, so that a removal may be refused."""
        staying = [node for name, node in self.world.nodes.items() if name in spec.nodes()]
        ready = filter(self.world.node_is_ready, staying)
        return all(node.cordoned or node.taints for node in ready)

    def _loses_volume(self, spec: ClusterSpec) -> bool:
        return bool(self.world.local_volumes - spec.nodes().keys())

    def _protected(self) -> set[str]:
        return {server.name for server in self.world.servers.values() if server.protected}

    def _recorded_nodes(self) -> set[str]:
        return {
            node["name"]
            for resource in self.engine.state.resources.values()
            if resource.type == ROSTER
            for node in resource.outputs["nodes"]
        }

    def refresh(self) -> Run:
        """`pulumi refresh`, which changes no node."""
        self._recover_if_killed()
        first_action = len(self.world.touched)
        self.world.warnings.clear()
        run = self.engine.refresh()
        assert len(self.world.touched) == first_action, "a refresh touched a node"
        return run

    @property
    def messages(self) -> list[str]:
        """The errors and warnings of the last command."""
        return [*self.engine.last.failures.values(), *self.world.warnings]

    def recover(self, kill_at: int | None = None) -> bool:
        """Run the recovery command with the killed run's values. It may be killed too."""
        affected = self._affected_nodes(self.spec)
        first_action = len(self.world.touched)
        self.world.calls_until_kill = kill_at
        self.world.warnings.clear()
        succeeded = oxide_recover(self.engine, self._goals(self.spec))
        self.world.calls_until_kill = None
        self.runs += 1
        self._check(self.engine.last, self.spec, affected, first_action)
        self.killed = self.engine.last.killed
        if succeeded:
            self._note_success()
        return succeeded

    def replace_node(self, *arguments: str) -> Result:
        """`oxide replace`, answered with yes."""
        self._recover_if_killed()
        names = {argument for argument in arguments if not argument.startswith("--")}
        affected = self._affected_nodes(self.spec) | names
        first_action = len(self.world.touched)
        result = oxide_replace(self.engine, self._goals(self.spec), *arguments, typed="yes\n")
        progress._interrupted.clear()
        self._unfinished_nodes |= names
        self._check(Run(), self.spec, affected, first_action, confirmed=names)
        return result

    def _note_success(self) -> None:
        if recovery_invariants.corrected(self.spec, ClusterSpec()) == self.spec:
            self.last_good_spec = self.spec
        skipped = self.spec.skip
        before = self._settled
        self._settled = {
            name: before.get(name, ()) if name in skipped else values
            for name, values in self.spec.nodes().items()
        }
        self._unfinished_nodes &= skipped
        self._consent.settled(self.spec.nodes())
        self._check_all_applied()

    def _check_all_applied(self) -> None:
        """A run that succeeds has left out no change, except on skipped nodes."""
        for server in self.world.servers.values():
            if self.is_wanted(server) and server.name not in self.spec.skip and server.config:
                self._check_settings(server)
                self._check_finished(server)

    def _check_finished(self, server: Server) -> None:
        node = self.world.nodes.get(server.name)
        if node and server.name not in self.cordoned_by_hand:
            assert not node.cordoned, f"the run succeeded, and {server.name} is still cordoned"
        next_boot = (server.installed, server.installed_schematic, server.staged or server.config)
        running = (server.talos, server.schematic, server.config)
        assert next_boot == running, f"the run succeeded, and a reboot would change {server.name}"

    def good_spec(self, *, full_revert: bool) -> ClusterSpec:
        """The settings without their bad values, or with `full_revert` the last good ones."""
        if not (full_revert and self.last_good_spec):
            return recovery_invariants.corrected(self.spec, self.last_good_spec or ClusterSpec())
        # Kubernetes cannot be downgraded to an older minor version.
        return dataclasses.replace(self.last_good_spec, kubernetes_minor=self.spec.kubernetes_minor)

    def settle(self, *, full_revert: bool = False) -> None:
        """With good settings, `up` converges, everything agrees, and a second `up` is empty."""
        spec = dataclasses.replace(self.good_spec(full_revert=full_revert), skip=frozenset())
        if recovery_invariants.converge(self, spec):
            self.check_consistency()
            self.check_idempotent()

    def check_idempotent(self) -> None:
        """A second `up` does nothing, except for the known limit in docs/tested.md."""
        first_action = len(self.world.touched)
        warnings = self.world.warnings
        repair_failed = any(
            re.match(r"\S+-cp-\d+ was not repaired", warning) for warning in warnings
        )
        run = self.engine.up(self._goals(self.spec))
        # That update also empties the list of old workers, which is an input of `ReplacedWorkers`.
        kinds = {kind for _, kind, _ in run.ops} - {"oxide:index:ReplacedWorkers"}
        if run.ok and repair_failed and kinds == {ROSTER}:
            run = self.engine.up(self._goals(self.spec))
        assert run.ok, run.failures
        assert run.ops == [], f"the second up is not empty: {run.ops}"
        assert len(self.world.touched) == first_action, self.world.touched[first_action:]

    def check_consistency(self) -> None:
        """
        Hetzner, etcd, Kubernetes and the state list the same nodes, and each has its desired
        config.
        """
        world = self.world
        nodes = set(self.spec.nodes())
        world.sleep(60)
        resources = list(self.engine.state.resources.values())
        assert {s.name for s in world.servers.values()} == nodes, "servers"
        assert {m.name for m in world.members.values()} == self.spec.control_plane_names(), "etcd"
        assert len(world.voters()) == self.spec.control_planes, "etcd has learners"
        assert set(world.nodes) == nodes, "Node objects"
        not_ready = [n.name for n in world.nodes.values() if not world.node_is_ready(n)]
        assert not_ready == [], "not Ready"
        cordoned = {n.name for n in world.nodes.values() if n.cordoned}
        assert cordoned == self.cordoned_by_hand & nodes, "cordoned"
        assert {r.inputs["name"] for r in resources if r.type == SERVER} == nodes, "state: servers"
        recorded = {r.inputs["node_name"] for r in resources if r.type == f"{OXIDE_PREFIX}Node"}
        assert recorded == nodes, "state: nodes"
        assert self.engine.state.pending == [], "pending operations"
        recorded_objects = {(r.type, r.id) for r in resources if r.type.startswith("hcloud:")}
        # A worker's primary IP is deleted with its server.
        used = {server.public for server in world.servers.values()}
        worker_ips = {
            k for k, v in world.objects.items() if v.get("autoDelete") and v["address"] in used
        }
        existing = {*world.objects, *((SERVER, id_) for id_ in world.servers)} - worker_ips
        assert recorded_objects == existing, f"objects at Hetzner: {recorded_objects ^ existing}"
        assert not world.trials, "trial servers"
        assert world.has_cilium, "Cilium"
        self._check_configs()

    def broken(self) -> list[Server]:
        """Servers that do not work and will not recover by themselves."""
        world = self.world
        return [
            server
            for server in world.servers.values()
            if server.dead
            or node_invariants.is_broken_by_flaw(world, server)
            # A removed node is off and wiped. The next `up` readmits or deletes it.
            or (not server.on and server.config is not None)
            or (server.etcd_left and server.is_control_plane)
            or (server.etcd_data and world.member_on(server) is None)
        ]

    def must_succeed(self, spec: ClusterSpec, replace: Collection[str] = ()) -> bool:
        """
        Whether an `up` with these values must succeed, because it does not involve any broken node.
        """
        if self.killed or not (self.world.bootstrapped or self.runs == 0):
            return False
        if recovery_invariants.missing(self) or self.world.stock != Stock():
            return False
        if self.world.flaws and recovery_invariants.corrected(spec, ClusterSpec()) != spec:
            return False
        nodes = spec.nodes()
        if recovery_invariants.unrecorded(self) & nodes.keys():
            return False
        if self._protected() - (nodes.keys() - set(replace)):
            return False
        if self.world.nodes.keys() - nodes.keys() and self._has_no_schedulable_node(spec):
            return False
        if self._loses_volume(spec):
            return False
        staying = {name for name in nodes if pool_of(name) == "cp"}
        if staying <= set(replace) and len(self.world.voters()) > len(staying):
            # The other control planes cannot be removed while the only remaining one is replaced.
            return False
        changes = {n for n in self._affected_nodes(spec) | set(replace) if n in nodes} - spec.skip
        pools = {pool_of(name) for name in changes}
        for server in self.broken():
            if server.name in replace:
                continue
            if server.labels["role"] == "control-plane":
                return False
            stays = server.name in nodes
            if stays and server.name not in spec.skip and pool_of(server.name) in pools:
                return False
            if changes and stays and server.name in self.world.nodes:
                # A Kubernetes upgrade stops at an unreachable node that has a Node object.
                return False
        return True

    def is_wanted(self, server: Server) -> bool:
        """Whether the settings still include the server."""
        return server.name in self.spec.nodes()

    def can_lose(self, server: Server) -> bool:
        """Whether a test may break this server without breaking the cluster itself."""
        member = self.world.member_on(server)
        return self.world.could_lose(member) and not server.dead

    def _run(self, spec: ClusterSpec, faults: Faults, replace: Collection[str]) -> Run:
        urns = [
            resource.urn
            for resource in self.engine.state.resources.values()
            if resource.type == SERVER and resource.inputs["name"] in replace
        ]
        return self.engine.up(
            self._goals(spec), interrupt_after=faults.interrupt_after, replace=urns
        )

    def _goals(self, spec: ClusterSpec) -> tuple[Goal, ...]:
        try:
            return declared_goals(spec.settings())
        except ConfigError as error:
            raise AssertionError(f"the model asks for what is no configuration: {error}") from None

    def _affected_nodes(self, spec: ClusterSpec) -> set[str]:
        """
        Nodes that an `up` may touch: new, removed, or affected by this or an unfinished change.
        """
        nodes = spec.nodes()
        world = self.world
        existing = {s.name for s in world.servers.values()} | set(world.nodes)
        existing |= {m.name for m in world.members.values()}
        changed = {name for name, values in nodes.items() if self._settled.get(name) != values}
        self._unfinished_nodes |= (
            changed | (existing - set(nodes)) | recovery_invariants.missing(self)
        )
        self._unfinished_nodes |= nodes.keys() - (
            {server.name for server in world.servers.values()} & {*world.nodes}
        )
        # A node that was down during an upgrade is upgraded when it returns.
        version = f"v{spec.settings()['kubernetesVersion']}"
        configured = (server for server in world.servers.values() if server.config)
        return self._unfinished_nodes | {
            server.name for server in configured if kubelet_version(server.config) != version
        }

    def _check(
        self,
        run: Run,
        spec: ClusterSpec,
        affected: set[str],
        first_action: int,
        confirmed: Collection[str] = (),
    ) -> None:
        assert not self.world.violations, "; ".join(self.world.violations)
        self._check_disruptions(spec, first_action, confirmed)
        node_invariants.check_skew(self.world, compare_patch=not self._was_downgraded)
        actions = self.world.touched[first_action:]
        assert {name for name, _ in actions} <= affected, f"touched without need: {actions}"
        skipped = spec.skip & set(spec.nodes())
        skipped_node_changes = [
            node_action
            for node_action in actions
            if node_action[0] in skipped and node_action[1] in CHANGES
        ]
        assert skipped_node_changes == [], "skipNodes are left alone"
        concurrent_nodes = unordered_nodes(self._goals(spec), actions, spec.max_unavailable)
        assert concurrent_nodes is None, f"{concurrent_nodes} could be changed at the same time"
        changed = {node_of(name) for _, kind, name in run.ops if kind in _NODE_KINDS}
        assert changed <= affected, f"changed without need: {run.ops}"

    def _check_disruptions(
        self, spec: ClusterSpec, first_action: int, confirmed: Collection[str]
    ) -> None:
        world = self.world
        self._consent.check(
            world.touched[first_action:], spec.nodes(), confirmed, world.local_volumes
        )
        assert not self.engine.unannounced, f"not in the preview: {self.engine.unannounced}"
        undrained = [
            node_action for node_action in world.undrained_stops if node_action[0] not in confirmed
        ]
        world.undrained_stops.clear()
        assert not undrained, f"a healthy node was stopped without a drain: {undrained}"

    def _check_configs(self) -> None:
        for server in self.world.servers.values():
            self._check_settings(server)
            live = main_document(server.config or "")
            desired = self._wanted_config(server)
            assert live["machine"] == desired["machine"], f"config of {server.name}"
            assert live["cluster"] == desired["cluster"], f"config of {server.name}"
            labels = self.world.nodes[server.name].labels
            assert labels == (desired["machine"].get("nodeLabels") or {}), (
                f"labels of {server.name}"
            )
            assert self._taints_of(server.name) == self.spec.taints_of(server.name), (
                f"taints of {server.name}"
            )

    def _check_settings(self, server: Server) -> None:
        config = server.config or ""
        if any(
            server.name in warning and "was not upgraded" in warning
            for warning in self.world.warnings
        ):
            # A node without a Node object gets the Kubernetes version when it returns.
            config = with_kubernetes(config, self._kubernetes)
        live = main_document(config)
        desired = self._wanted_config(server)
        assert live["machine"] == desired["machine"], f"config of {server.name}"
        assert live["cluster"] == desired["cluster"], f"config of {server.name}"
        assert server.talos == self.spec.talos_version, f"Talos of {server.name}"
        wanted_schematic = self.spec.schematic_id or schematic(self.spec.extensions or 0)
        assert server.schematic == wanted_schematic, f"schematic of {server.name}"
        types = (self._type_of(server.name), *self.spec.fallback_types)
        assert server.type in types, f"type of {server.name}"

    @property
    def _kubernetes(self) -> str:
        return str(self.spec.settings()["kubernetesVersion"])

    def _wanted_config(self, server: Server) -> dict[str, Any]:
        goals = (goal for goal in self._goals(self.spec) if goal.type == SERVER)
        goal = next(goal for goal in goals if goal.inputs["name"] == server.name)
        version = self._kubernetes
        return main_document(
            resolve_tokens(
                goal.inputs["userData"],
                lambda token: version if token.endswith(".kubernetes") else None,
            )
        )

    def _taints_of(self, name: str) -> list[str]:
        return [taint["value"] for taint in self.world.nodes[name].taints]

    def _type_of(self, name: str) -> str:
        return TYPES[int(str(self.spec.nodes()[name][-1]))]

    def _inject_faults(self, faults: Faults) -> None:
        world = self.world
        world.calls_until_kill = faults.kill_at
        for fault in (
            "no_stock",
            "cloud_refusals",
            "listing_refusals",
            "api_refusals",
            "talos_refusals",
            "apply_refusals",
            "locked_out",
        ):
            setattr(world, fault, getattr(faults, fault))
        if faults.ctrl_c_at is not None:
            world.at_call(faults.ctrl_c_at, progress.interrupt)
        if faults.worker_dies_at is not None:
            world.at_call(faults.worker_dies_at, self._lose_a_worker)

    def _clear_faults(self) -> None:
        self._inject_faults(NO_FAULTS)
        self.world.at_call(None, None)

    def _lose_a_worker(self) -> None:
        workers = [s for s in self.world.servers.values() if not s.is_control_plane and s.on]
        if workers:
            self.world.random.choice(workers).dead = True


def interrupt_at(life: Life, monkeypatch: pytest.MonkeyPatch, name: str, step: str) -> None:
    """Press Ctrl-C when a node gets this step for the first time."""
    world = life.world
    touch = life.world.touch

    def interrupting(*node_action: Any) -> None:
        if node_action == (name, step) and node_action not in world.touched:
            progress.interrupt()
        touch(*node_action)

    monkeypatch.setattr(world, "touch", interrupting)


def kill_at(life: Life, monkeypatch: pytest.MonkeyPatch, name: str, step: str) -> None:
    """Kill the run right after a node has got this step for the first time."""
    world = life.world
    touch = life.world.touch

    def killing(*node_action: Any) -> None:
        if node_action == (name, step) and node_action not in world.touched:
            world.calls_until_kill = 0
        touch(*node_action)

    monkeypatch.setattr(world, "touch", killing)
