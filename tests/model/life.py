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
from .desired_settings import Wish, node_of, pool_of
from .disruption_invariants import Consent
from .engine import Engine
from .flaws import TYPES, schematic
from .machine_config_text import kubelet_version, main_document, with_kubernetes
from .objects import Server
from .order import CHANGES, unordered
from .program import OWN, ROSTER, SERVER, Goal, filled, wanted
from .replace_command import Result, oxide_replace
from .state import Run, recovered
from .stock import Stock
from .world import Api, World

_NODE_KINDS = (SERVER, f"{OWN}Node", f"{OWN}NodeConfig")


@dataclass(frozen=True, kw_only=True)
class Trouble:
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


NONE = Trouble()


class Life:
    """A stack, its cluster, and the user who runs `up`."""

    def __init__(self, seed: int) -> None:
        self.world = World(seed)
        self.engine = Engine(self.world, seed)
        self.wish = Wish()
        self.good: Wish | None = None
        """The last settings without a bad value for which `up` has succeeded."""
        self.checked_advice: set[str] = set()
        self.killed = False
        self.skips_recovery = False
        """Whether the user goes on after a kill, unless Pulumi warns of pending operations."""
        self._was_downgraded = False
        self.cordoned_by_hand: set[str] = set()
        self.runs = 0
        self.on_roster: Wish | None = None
        self._settled: dict[str, tuple[object, ...]] = {}
        self._owed: set[str] = set()
        self._consent = Consent()

    def up(self, wish: Wish, trouble: Trouble = NONE, replace: Collection[str] = ()) -> Run:
        """Run `up` with these values and check the invariants."""
        self._recover_if_killed()
        before = self.wish
        jump = sorted(
            name for name in self._recorded_nodes() - set(wish.nodes()) if pool_of(name) == "cp"
        )
        is_jump = len(jump) > 2 and all(map(self.world.server_named, jump))
        # A server replacement may finish in a later run.
        self._owed |= set(replace)
        concerned = self._concerned(wish)
        started = len(self.world.touched)
        held = self._protected() - set(wish.nodes())
        has_no_place = self._has_no_place(wish) or self._loses_volume(wish)
        start = node_invariants.Before.of(self.world)
        is_calm = trouble == NONE and self._is_whole()
        self._was_downgraded |= wish.kubernetes < before.kubernetes
        self._bring_on(trouble)
        self.world.warnings.clear()
        try:
            run = self._run(wish, trouble, replace)
        finally:
            progress._interrupted.clear()
        self._end_trouble()
        self.cordoned_by_hand &= set(self.world.nodes)
        self.runs += 1
        self._check(run, wish, concerned, started, confirmed=replace)
        start.check_damage(self.world, wish.max_unavailable, is_green=run.ok and not wish.skip)
        if is_calm and not self.broken():
            start.check_one_restart(self.world)
        if self._recorded_nodes() == set(wish.nodes()):
            self.on_roster = wish
        harmed = held & {name for name, _ in self.world.touched[started:]}
        assert not harmed, f"protected at Hetzner, and touched: {harmed}"
        assert not (held and run.ok), f"protected at Hetzner, and yet left: {held}"
        assert run.refused == is_jump or held or has_no_place, (
            f"a jump of the control planes was not refused: {jump}" if jump else run.failures
        )
        if run.refused:
            assert len(self.world.touched) == started, "a refused preview touched a node"
            self.wish = before
            return run
        self.wish = wish
        self.killed = run.killed
        if run.ok:
            self._note_success()
        return run

    def _recover_if_killed(self) -> None:
        while self.killed and (self.engine.state.pending or not self.skips_recovery):
            self.recover()

    def _is_whole(self) -> bool:
        """Whether no node is broken, and nothing that the state records is missing."""
        return not (self.broken() or recovery_invariants.missing(self))

    def _has_no_place(self, wish: Wish) -> bool:
        """Whether no untainted node that stays accepts pods, so that a removal may be refused."""
        staying = [node for name, node in self.world.nodes.items() if name in wish.nodes()]
        ready = filter(self.world.node_is_ready, staying)
        return all(node.cordoned or node.taints for node in ready)

    def _loses_volume(self, wish: Wish) -> bool:
        return bool(self.world.local_volumes - wish.nodes().keys())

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
        started = len(self.world.touched)
        self.world.warnings.clear()
        run = self.engine.refresh()
        assert len(self.world.touched) == started, "a refresh touched a node"
        return run

    @property
    def messages(self) -> list[str]:
        """The errors and warnings of the last command."""
        return [*self.engine.last.failures.values(), *self.world.warnings]

    def recover(self, kill_at: int | None = None) -> bool:
        """Run the recovery command with the killed run's values. It may be killed too."""
        concerned = self._concerned(self.wish)
        started = len(self.world.touched)
        self.world.calls_until_kill = kill_at
        self.world.warnings.clear()
        done = recovered(self.engine, self._goals(self.wish))
        self.world.calls_until_kill = None
        self.runs += 1
        self._check(self.engine.last, self.wish, concerned, started)
        self.killed = self.engine.last.killed
        if done:
            self._note_success()
        return done

    def replace_node(self, *arguments: str) -> Result:
        """`oxide replace`, answered with yes."""
        self._recover_if_killed()
        names = {one for one in arguments if not one.startswith("--")}
        concerned = self._concerned(self.wish) | names
        started = len(self.world.touched)
        result = oxide_replace(self.engine, self._goals(self.wish), *arguments, typed="yes\n")
        progress._interrupted.clear()
        self._owed |= names
        self._check(Run(), self.wish, concerned, started, confirmed=names)
        return result

    def _note_success(self) -> None:
        if recovery_invariants.corrected(self.wish, Wish()) == self.wish:
            self.good = self.wish
        skipped = self.wish.skip
        before = self._settled
        self._settled = {
            name: before.get(name, ()) if name in skipped else spec
            for name, spec in self.wish.nodes().items()
        }
        self._owed &= skipped
        self._consent.settled(self.wish.nodes())
        self._check_done()

    def _check_done(self) -> None:
        """A run that succeeds has left out no change, except on nodes that it was told to skip."""
        for server in self.world.servers.values():
            if self.is_wanted(server) and server.name not in self.wish.skip and server.config:
                self._check_settings(server)
                self._check_finished(server)

    def _check_finished(self, server: Server) -> None:
        node = self.world.nodes.get(server.name)
        if node and server.name not in self.cordoned_by_hand:
            assert not node.cordoned, f"the run succeeded, and {server.name} is still cordoned"
        next_boot = (server.installed, server.installed_schematic, server.staged or server.config)
        running = (server.talos, server.schematic, server.config)
        assert next_boot == running, f"the run succeeded, and a reboot would change {server.name}"

    def good_settings(self, *, whole: bool) -> Wish:
        """The settings without their bad values, or the `whole` last ones that were good."""
        if not (whole and self.good):
            return recovery_invariants.corrected(self.wish, self.good or Wish())
        # Kubernetes cannot be downgraded to an older minor version.
        return dataclasses.replace(self.good, kubernetes_minor=self.wish.kubernetes_minor)

    def settle(self, *, whole: bool = False) -> None:
        """With good settings, `up` converges, everything agrees, and a second `up` is empty."""
        wish = dataclasses.replace(self.good_settings(whole=whole), skip=frozenset())
        if recovery_invariants.come_back(self, wish):
            self.check_agreement()
            self.check_repeated()

    def check_repeated(self) -> None:
        """A second `up` does nothing, except for the known limit in docs/tested.md."""
        started = len(self.world.touched)
        warnings = self.world.warnings
        has_given_up = any(re.match(r"\S+-cp-\d+ was not repaired", one) for one in warnings)
        run = self.engine.up(self._goals(self.wish))
        # That update also empties the list of old workers, which is an input of `ReplacedWorkers`.
        kinds = {kind for _, kind, _ in run.ops} - {"oxide:index:ReplacedWorkers"}
        if run.ok and has_given_up and kinds == {ROSTER}:
            run = self.engine.up(self._goals(self.wish))
        assert run.ok, run.failures
        assert run.ops == [], f"the second up is not empty: {run.ops}"
        assert len(self.world.touched) == started, self.world.touched[started:]

    def check_agreement(self) -> None:
        """
        Hetzner, etcd, Kubernetes and the state list the same nodes, and each has its desired
        config.
        """
        world = self.world
        nodes = set(self.wish.nodes())
        world.sleep(60)
        resources = list(self.engine.state.resources.values())
        assert {s.name for s in world.servers.values()} == nodes, "servers"
        assert {m.name for m in world.members.values()} == self.wish.control_plane_names(), "etcd"
        assert len(world.voters()) == self.wish.control_planes, "etcd has learners"
        assert set(world.nodes) == nodes, "Node objects"
        silent = [n.name for n in world.nodes.values() if not world.node_is_ready(n)]
        assert silent == [], "not Ready"
        cordoned = {n.name for n in world.nodes.values() if n.cordoned}
        assert cordoned == self.cordoned_by_hand & nodes, "cordoned"
        assert {r.inputs["name"] for r in resources if r.type == SERVER} == nodes, "state: servers"
        recorded = {r.inputs["node_name"] for r in resources if r.type == f"{OWN}Node"}
        assert recorded == nodes, "state: nodes"
        assert self.engine.state.pending == [], "pending operations"
        known = {(r.type, r.id) for r in resources if r.type.startswith("hcloud:")}
        # A worker's primary IP is deleted with its server.
        used = {server.public for server in world.servers.values()}
        parts = {
            k for k, v in world.objects.items() if v.get("autoDelete") and v["address"] in used
        }
        there = {*world.objects, *((SERVER, id_) for id_ in world.servers)} - parts
        assert known == there, f"objects at Hetzner: {known ^ there}"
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
            or node_invariants.is_ill(world, server)
            # A removed node is off and wiped. The next `up` readmits or deletes it.
            or (not server.on and server.config is not None)
            or (server.etcd_left and server.is_control_plane)
            or (server.etcd_data and world.member_on(server) is None)
        ]

    def must_succeed(self, wish: Wish, replace: Collection[str] = ()) -> bool:
        """
        Whether an `up` with these values must succeed, because it does not involve any broken node.
        """
        if self.killed or not (self.world.founded or self.runs == 0):
            return False
        if recovery_invariants.missing(self) or self.world.stock != Stock():
            return False
        if self.world.flaws and recovery_invariants.corrected(wish, Wish()) != wish:
            return False
        nodes = wish.nodes()
        if recovery_invariants.unrecorded(self) & nodes.keys():
            return False
        if self._protected() - (nodes.keys() - set(replace)):
            return False
        if self.world.nodes.keys() - nodes.keys() and self._has_no_place(wish):
            return False
        if self._loses_volume(wish):
            return False
        staying = {name for name in nodes if pool_of(name) == "cp"}
        if staying <= set(replace) and len(self.world.voters()) > len(staying):
            # The other control planes cannot be removed while the only remaining one is replaced.
            return False
        changes = {n for n in self._concerned(wish) | set(replace) if n in nodes} - wish.skip
        pools = {pool_of(name) for name in changes}
        for server in self.broken():
            if server.name in replace:
                continue
            if server.labels["role"] == "control-plane":
                return False
            stays = server.name in nodes
            if stays and server.name not in wish.skip and pool_of(server.name) in pools:
                return False
            if changes and stays and server.name in self.world.nodes:
                # A Kubernetes upgrade stops at an unreachable node that has a Node object.
                return False
        return True

    def is_wanted(self, server: Server) -> bool:
        """Whether the settings still include the server."""
        return server.name in self.wish.nodes()

    def can_lose(self, server: Server) -> bool:
        """Whether a test may break this server without breaking the cluster itself."""
        member = self.world.member_on(server)
        return self.world.could_lose(member) and not server.dead

    def _run(self, wish: Wish, trouble: Trouble, replace: Collection[str]) -> Run:
        urns = [
            resource.urn
            for resource in self.engine.state.resources.values()
            if resource.type == SERVER and resource.inputs["name"] in replace
        ]
        return self.engine.up(
            self._goals(wish), interrupt_after=trouble.interrupt_after, replace=urns
        )

    def _goals(self, wish: Wish) -> tuple[Goal, ...]:
        try:
            return wanted(wish.settings())
        except ConfigError as error:
            raise AssertionError(f"the model asks for what is no configuration: {error}") from None

    def _concerned(self, wish: Wish) -> set[str]:
        """
        Nodes that an `up` may touch: new, removed, or affected by this or an unfinished change.
        """
        nodes = wish.nodes()
        world = self.world
        there = {s.name for s in world.servers.values()} | set(world.nodes)
        there |= {m.name for m in world.members.values()}
        changed = {name for name, spec in nodes.items() if self._settled.get(name) != spec}
        self._owed |= changed | (there - set(nodes)) | recovery_invariants.missing(self)
        self._owed |= nodes.keys() - ({one.name for one in world.servers.values()} & {*world.nodes})
        # A node that was down during an upgrade is upgraded when it returns.
        version = f"v{wish.settings()['kubernetesVersion']}"
        behind = (one for one in world.servers.values() if one.config)
        return self._owed | {one.name for one in behind if kubelet_version(one.config) != version}

    def _check(
        self,
        run: Run,
        wish: Wish,
        concerned: set[str],
        started: int,
        confirmed: Collection[str] = (),
    ) -> None:
        assert not self.world.violations, "; ".join(self.world.violations)
        self._check_harm(wish, started, confirmed)
        node_invariants.check_skew(self.world, patch_counts=not self._was_downgraded)
        done = self.world.touched[started:]
        assert {name for name, _ in done} <= concerned, f"touched without need: {done}"
        left_alone = wish.skip & set(wish.nodes())
        changed_ones = [one for one in done if one[0] in left_alone and one[1] in CHANGES]
        assert changed_ones == [], "skipNodes are left alone"
        beside = unordered(self._goals(wish), done, wish.max_unavailable)
        assert beside is None, f"{beside} could be changed at the same time"
        changed = {node_of(name) for _, kind, name in run.ops if kind in _NODE_KINDS}
        assert changed <= concerned, f"changed without need: {run.ops}"

    def _check_harm(self, wish: Wish, started: int, confirmed: Collection[str]) -> None:
        world = self.world
        self._consent.check(world.touched[started:], wish.nodes(), confirmed, world.local_volumes)
        assert not self.engine.unannounced, f"not in the preview: {self.engine.unannounced}"
        guessed = [one for one in world.interrupted if one[0] not in confirmed]
        world.interrupted.clear()
        assert not guessed, f"a healthy node was stopped without a drain: {guessed}"

    def _check_configs(self) -> None:
        for server in self.world.servers.values():
            self._check_settings(server)
            live = main_document(server.config or "")
            meant = self._wanted_config(server)
            assert live["machine"] == meant["machine"], f"config of {server.name}"
            assert live["cluster"] == meant["cluster"], f"config of {server.name}"
            labels = self.world.nodes[server.name].labels
            assert labels == (meant["machine"].get("nodeLabels") or {}), f"labels of {server.name}"
            assert self._taints_of(server.name) == self.wish.taints_of(server.name), (
                f"taints of {server.name}"
            )

    def _check_settings(self, server: Server) -> None:
        config = server.config or ""
        if any(server.name in one and "was not upgraded" in one for one in self.world.warnings):
            # A node without a Node object gets the Kubernetes version when it returns.
            config = with_kubernetes(config, self._kubernetes)
        live = main_document(config)
        meant = self._wanted_config(server)
        assert live["machine"] == meant["machine"], f"config of {server.name}"
        assert live["cluster"] == meant["cluster"], f"config of {server.name}"
        assert server.talos == self.wish.talos_version, f"Talos of {server.name}"
        wanted_schematic = schematic(self.wish.extensions or 0)
        assert server.schematic == wanted_schematic, f"schematic of {server.name}"
        types = (self._type_of(server.name), *self.wish.fallback_types)
        assert server.type in types, f"type of {server.name}"

    @property
    def _kubernetes(self) -> str:
        return str(self.wish.settings()["kubernetesVersion"])

    def _wanted_config(self, server: Server) -> dict[str, Any]:
        goals = (one for one in self._goals(self.wish) if one.type == SERVER)
        goal = next(one for one in goals if one.inputs["name"] == server.name)
        version = self._kubernetes
        return main_document(
            filled(
                goal.inputs["userData"],
                lambda one: version if one.endswith(".kubernetes") else None,
            )
        )

    def _taints_of(self, name: str) -> list[str]:
        return [taint["value"] for taint in self.world.nodes[name].taints]

    def _type_of(self, name: str) -> str:
        return TYPES[int(str(self.wish.nodes()[name][-1]))]

    def _bring_on(self, trouble: Trouble) -> None:
        world = self.world
        world.calls_until_kill = trouble.kill_at
        for fault in (
            "no_stock",
            "cloud_refusals",
            "listing_refusals",
            "api_refusals",
            "talos_refusals",
            "apply_refusals",
            "locked_out",
        ):
            setattr(world, fault, getattr(trouble, fault))
        if trouble.ctrl_c_at is not None:
            world.at_call(trouble.ctrl_c_at, progress.interrupt)
        if trouble.worker_dies_at is not None:
            world.at_call(trouble.worker_dies_at, self._lose_a_worker)

    def _end_trouble(self) -> None:
        self._bring_on(NONE)
        self.world.at_call(None, None)

    def _lose_a_worker(self) -> None:
        workers = [s for s in self.world.servers.values() if not s.is_control_plane and s.on]
        if workers:
            self.world.random.choice(workers).dead = True


def interrupt_at(life: Life, monkeypatch: pytest.MonkeyPatch, name: str, step: str) -> None:
    """Press Ctrl-C when a node gets this step for the first time."""
    world = life.world
    touch = life.world.touch

    def interrupting(*given: Any) -> None:
        if given == (name, step) and given not in world.touched:
            progress.interrupt()
        touch(*given)

    monkeypatch.setattr(world, "touch", interrupting)


def kill_at(life: Life, monkeypatch: pytest.MonkeyPatch, name: str, step: str) -> None:
    """Kill the run right after a node has got this step for the first time."""
    world = life.world
    touch = life.world.touch

    def killing(*given: Any) -> None:
        if given == (name, step) and given not in world.touched:
            world.calls_until_kill = 0
        touch(*given)

    monkeypatch.setattr(world, "touch", killing)
