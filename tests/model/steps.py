"""The steps of a cluster's life: the user's changes, and external events."""

import dataclasses
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from . import recovery_invariants
from .desired_settings import ClusterSpec, Pool
from .flaws import Flaw
from .life import NO_FAULTS, Faults, Life
from .node_invariants import is_broken_by_flaw
from .objects import Server
from .program import OXIDE_PREFIX
from .stock import SIZES, UNSUPPORTED, Stock


@dataclass(frozen=True, kw_only=True)
class Step:
    """One step. Its text is what a failed test shows."""

    action: str
    value: int = 0
    pool: str = ""
    flaw: Flaw | None = None
    """The flaw that the value causes. A setting keeps its first flaw for the whole life."""
    also: tuple[Step, ...] = ()
    """Further changes in the same run."""
    faults: Faults = NO_FAULTS
    pause: float = 0.0
    skipped: frozenset[str] = frozenset()

    def __repr__(self) -> str:
        return _short_repr(self)

    @property
    def is_change(self) -> bool:
        """Whether the step changes settings, and is no event."""
        return self.action not in _EVENTS

    def on(self, life: Life) -> None:
        """Take the step."""
        life.world.sleep(self.pause)
        if self.is_change:
            self._change(life)
        else:
            _EVENTS[self.action](life, self)
        recovery_invariants.check_advice(life)

    def _change(self, life: Life) -> None:
        spec = life.spec
        for step in (*self.also, self):
            spec = step._changed_spec(spec)
            if step.flaw and all(flaw.setting != step.flaw.setting for flaw in life.world.flaws):
                life.world.flaws.append(step.flaw)
        must_succeed = self.faults == NO_FAULTS and life.must_succeed(spec)
        run = life.up(spec, self.faults)
        if must_succeed and not run.refused:
            assert run.ok, f"nothing was wrong, and yet: {run.failures}"

    def _changed_spec(self, spec: ClusterSpec) -> ClusterSpec:
        if self.action in _CLUSTER_SETTINGS:
            return dataclasses.replace(spec, **{self.action: self.value})
        if self.action == "fall-back types":
            return dataclasses.replace(spec, fallback_types=("cpx32", "cpx62")[: self.value])
        if self.action == "skip":
            return dataclasses.replace(spec, skip=self.skipped)
        pools = dict(spec.pools)
        if self.action == "remove pool":
            pools.pop(self.pool, None)
        elif self.action == "reorder pools":
            pools = dict(reversed(pools.items()))
        else:
            assert self.action in _POOL_SETTINGS, self.action
            pool = pools.get(self.pool, Pool(count=1))
            pools[self.pool] = dataclasses.replace(pool, **{self.action: self.value})
        return dataclasses.replace(spec, pools=pools)


def _short_repr(value: object) -> str:
    """A dataclass as Python, without the fields that have their default."""
    if not dataclasses.is_dataclass(value):
        return repr(value)
    non_default = [
        field.name
        for field in dataclasses.fields(value)
        if getattr(value, field.name) != field.default
    ]
    shown = ", ".join(f"{name}={_short_repr(getattr(value, name))}" for name in non_default)
    return f"{type(value).__name__}({shown})"


_CLUSTER_SETTINGS = (
    "control_planes",
    "sysctl",
    "udev",
    "kubelet_argument",
    "api_argument",
    "etcd_argument",
    "extensions",
    "control_plane_type",
    "talos",
    "kubernetes",
    "kubernetes_minor",
    "max_unavailable",
)
_POOL_SETTINGS = ("count", "label", "taint", "pool_sysctl", "pool_udev", "type", "generation")


def _lose_a_node(life: Life, step: Step) -> None:
    servers = sorted(life.world.servers.values(), key=lambda server: server.name)
    if servers and life.can_lose(server := servers[step.value % len(servers)]):
        server.dead = True


def _crash_any_node(life: Life, step: Step) -> None:
    """Crash any node, even one that etcd's quorum needs. Its data is kept."""
    servers = sorted(life.world.servers.values(), key=lambda server: server.name)
    if servers:
        servers[step.value % len(servers)].dead = True


def _delete_a_server(life: Life, step: Step) -> None:
    servers = sorted(life.world.servers.values(), key=lambda server: server.name)
    if servers and life.can_lose(server := servers[step.value % len(servers)]):
        del life.world.servers[server.id]


def _delete_a_node_object(life: Life, step: Step) -> None:
    if (names := sorted(life.world.nodes)) and life.world.api_serves():
        del life.world.nodes[name := names[step.value % len(names)]]
        life.cordoned_by_hand.discard(name)


def _add_a_local_volume(life: Life, step: Step) -> None:
    world = life.world
    usable = [name for name, node in world.nodes.items() if not node.cordoned]
    if (names := sorted(life.spec.nodes().keys() & set(usable))) and world.api_serves():
        world.local_volumes.add(names[step.value % len(names)])


def _delete_cilium(life: Life, _step: Step) -> None:
    if life.last_good_spec:
        life.world.has_cilium = False


def _change_stock(life: Life, step: Step) -> None:
    """Limit the stock until a run with good settings needs a server that Hetzner cannot supply."""
    types = [server.type for server in life.world.servers.values()]
    spare = step.value % 3
    life.world.stock = (
        Stock(capacity={"cx33": types.count("cx33") + spare}),
        Stock(capacity={"cx33": 0, "cx43": spare, "cx53": spare}),
        Stock(capacity={"cx33": 0}, flags={"cx33": True}, refusal_code=UNSUPPORTED),
        Stock(flags={"cx33": False, "cx43": False}),
        Stock(vanishing=1 + spare),
        Stock(servers=len(types) + spare),
        Stock(cores=sum(SIZES[server_type][0] for server_type in types) + 4 * spare),
    )[step.value % 7]


def _oxide_replace(life: Life, step: Step) -> None:
    if names := sorted(life.spec.nodes().keys() - life.spec.skip):
        life.replace_node(names[step.value % len(names)], *["--new-server"] * (step.value > 14))


def _replace_a_broken_node(life: Life, step: Step) -> None:
    # Until the bootstrap has finished, etcd has nothing to lose and nothing guards its member.
    is_guarded = any(
        resource.type == f"{OXIDE_PREFIX}Bootstrap"
        for resource in life.engine.state.resources.values()
    )
    broken = [server for server in life.broken() if is_guarded or not server.etcd_data]
    _replace(life, step, [server for server in broken if life.is_wanted(server)])


def _replace_a_worker(life: Life, step: Step) -> None:
    workers = [
        s for s in life.world.servers.values() if life.is_wanted(s) and not s.is_control_plane
    ]
    _replace(life, step, workers[step.value % len(workers) :] if workers else [])


def _replace(life: Life, step: Step, servers: Sequence[Server]) -> None:
    names = [server.name for server in servers[:1]]
    must_succeed = step.faults == NO_FAULTS and life.must_succeed(life.spec, names)
    run = life.up(life.spec, step.faults, replace=names)
    assert run.ok or not must_succeed, f"the replacement of {names} failed: {run.failures}"


def _cordon_by_hand(life: Life, step: Step) -> None:
    nodes = sorted(life.world.nodes)
    if nodes and not (node := life.world.nodes[nodes[step.value % len(nodes)]]).cordoned:
        node.cordoned = True
        life.cordoned_by_hand.add(node.name)


def _toggle_protection(life: Life, step: Step) -> None:
    wanted = sorted(
        filter(life.is_wanted, life.world.servers.values()), key=lambda server: server.name
    )
    if wanted:
        server = wanted[step.value % len(wanted)]
        server.protected = not server.protected


def _settle(life: Life, _step: Step) -> None:
    life.settle()


def _settle_with_a_revert(life: Life, _step: Step) -> None:
    life.settle(full_revert=True)


def _revert(life: Life, step: Step) -> None:
    life.up(life.good_spec(full_revert=True), step.faults)


def _correct(life: Life, step: Step) -> None:
    life.up(life.good_spec(full_revert=False), step.faults)


def _refresh(life: Life, _step: Step) -> None:
    life.refresh()


def _up_with_refresh(life: Life, step: Step) -> None:
    life.refresh()
    life.up(life.spec, step.faults)


def _skip_broken_nodes(life: Life, step: Step) -> None:
    """
    Skip broken nodes, except control planes with a bad value: the next would get it too and lose
    the quorum.
    """
    flawed = {
        server.name
        for server in life.world.servers.values()
        if is_broken_by_flaw(life.world, server)
    }
    names = frozenset(server.name for server in life.broken()) - (
        flawed & life.spec.control_plane_names()
    )
    Step(action="skip", skipped=names, faults=step.faults).on(life)


def _recover(life: Life, step: Step) -> None:
    life.recover(step.faults.kill_at)


def _repeat(life: Life, step: Step) -> None:
    life.up(life.spec, step.faults)


_EVENTS: dict[str, Callable[[Life, Step], None]] = {
    "lose a node": _lose_a_node,
    "replace a broken node": _replace_a_broken_node,
    "replace a worker": _replace_a_worker,
    "cordon by hand": _cordon_by_hand,
    "protect or not": _toggle_protection,
    "settle": _settle,
    "up again": _repeat,
    "skip broken nodes": _skip_broken_nodes,
    "recover": _recover,
    "crash any node": _crash_any_node,
    "delete a server": _delete_a_server,
    "delete a Node object": _delete_a_node_object,
    "settle with a revert": _settle_with_a_revert,
    "add a local volume": _add_a_local_volume,
    "delete Cilium": _delete_cilium,
    "change stock": _change_stock,
    "oxide replace": _oxide_replace,
    "revert": _revert,
    "correct": _correct,
    "refresh": _refresh,
    "up with refresh": _up_with_refresh,
}
