"""The steps of a cluster's life: the user's changes, and external events."""

import dataclasses
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from . import recovery_invariants
from .desired_settings import Pool, Wish
from .flaws import Flaw
from .life import NONE, Life, Trouble
from .node_invariants import is_ill
from .objects import Server
from .program import OWN
from .stock import SIZES, UNSUPPORTED, Stock


@dataclass(frozen=True, kw_only=True)
class Step:
    """One step. Its text is what a failed test shows."""

    what: str
    value: int = 0
    pool: str = ""
    flaw: Flaw | None = None
    """The flaw that the value causes. A setting keeps its first flaw for the whole life."""
    also: tuple["Step", ...] = ()
    """Further changes in the same run."""
    trouble: Trouble = NONE
    pause: float = 0.0
    skipped: frozenset[str] = frozenset()

    def __repr__(self) -> str:
        return _short(self)

    @property
    def is_change(self) -> bool:
        """Whether the step changes settings, and is no event."""
        return self.what not in _EVENTS

    def on(self, life: Life) -> None:
        """Take the step."""
        life.world.sleep(self.pause)
        if self.is_change:
            self._change(life)
        else:
            _EVENTS[self.what](life, self)
        recovery_invariants.check_advice(life)

    def _change(self, life: Life) -> None:
        wish = life.wish
        for step in (*self.also, self):
            wish = step._wish(wish)
            if step.flaw and all(one.setting != step.flaw.setting for one in life.world.flaws):
                life.world.flaws.append(step.flaw)
        calm = self.trouble == NONE and life.must_succeed(wish)
        run = life.up(wish, self.trouble)
        if calm and not run.refused:
            assert run.ok, f"nothing was wrong, and yet: {run.failures}"

    def _wish(self, wish: Wish) -> Wish:
        if self.what in _OF_CLUSTER:
            return dataclasses.replace(wish, **{self.what: self.value})
        if self.what == "fall-back types":
            return dataclasses.replace(wish, fallback_types=("cpx32", "cpx62")[: self.value])
        if self.what == "skip":
            return dataclasses.replace(wish, skip=self.skipped)
        pools = dict(wish.pools)
        if self.what == "remove pool":
            pools.pop(self.pool, None)
        elif self.what == "reorder pools":
            pools = dict(reversed(pools.items()))
        else:
            assert self.what in _OF_POOL, self.what
            pool = pools.get(self.pool, Pool(count=1))
            pools[self.pool] = dataclasses.replace(pool, **{self.what: self.value})
        return dataclasses.replace(wish, pools=pools)


def _short(value: object) -> str:
    """A dataclass as Python, without the fields that have their default."""
    if not dataclasses.is_dataclass(value):
        return repr(value)
    given = [
        one.name for one in dataclasses.fields(value) if getattr(value, one.name) != one.default
    ]
    shown = ", ".join(f"{name}={_short(getattr(value, name))}" for name in given)
    return f"{type(value).__name__}({shown})"


_OF_CLUSTER = (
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
_OF_POOL = ("count", "label", "taint", "pool_sysctl", "pool_udev", "type", "generation")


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
    if (names := sorted(life.wish.nodes().keys() & set(usable))) and world.api_serves():
        world.local_volumes.add(names[step.value % len(names)])


def _delete_cilium(life: Life, _step: Step) -> None:
    if life.good:
        life.world.has_cilium = False


def _change_stock(life: Life, step: Step) -> None:
    """Limit the stock until a run with good settings needs a server that Hetzner cannot supply."""
    types = [server.type for server in life.world.servers.values()]
    more = step.value % 3
    life.world.stock = (
        Stock(most={"cx33": types.count("cx33") + more}),
        Stock(most={"cx33": 0, "cx43": more, "cx53": more}),
        Stock(most={"cx33": 0}, flags={"cx33": True}, answer=UNSUPPORTED),
        Stock(flags={"cx33": False, "cx43": False}),
        Stock(vanishing=1 + more),
        Stock(servers=len(types) + more),
        Stock(cores=sum(SIZES[one][0] for one in types) + 4 * more),
    )[step.value % 7]


def _oxide_replace(life: Life, step: Step) -> None:
    if names := sorted(life.wish.nodes().keys() - life.wish.skip):
        life.replace_node(names[step.value % len(names)], *["--new-server"] * (step.value > 14))


def _replace_a_broken_node(life: Life, step: Step) -> None:
    # Until the bootstrap has finished, etcd has nothing to lose and nothing guards its member.
    is_guarded = any(one.type == f"{OWN}Bootstrap" for one in life.engine.state.resources.values())
    broken = [one for one in life.broken() if is_guarded or not one.etcd_data]
    _replace(life, step, [server for server in broken if life.is_wanted(server)])


def _replace_a_worker(life: Life, step: Step) -> None:
    workers = [
        s for s in life.world.servers.values() if life.is_wanted(s) and not s.is_control_plane
    ]
    _replace(life, step, workers[step.value % len(workers) :] if workers else [])


def _replace(life: Life, step: Step, servers: Sequence[Server]) -> None:
    names = [server.name for server in servers[:1]]
    calm = step.trouble == NONE and life.must_succeed(life.wish, names)
    run = life.up(life.wish, step.trouble, replace=names)
    assert run.ok or not calm, f"the replacement of {names} failed: {run.failures}"


def _cordon_by_hand(life: Life, step: Step) -> None:
    nodes = sorted(life.world.nodes)
    if nodes and not (node := life.world.nodes[nodes[step.value % len(nodes)]]).cordoned:
        node.cordoned = True
        life.cordoned_by_hand.add(node.name)


def _protect(life: Life, step: Step) -> None:
    wanted = sorted(filter(life.is_wanted, life.world.servers.values()), key=lambda one: one.name)
    if wanted:
        server = wanted[step.value % len(wanted)]
        server.protected = not server.protected


def _settle(life: Life, _step: Step) -> None:
    life.settle()


def _settle_with_a_revert(life: Life, _step: Step) -> None:
    life.settle(whole=True)


def _revert(life: Life, step: Step) -> None:
    life.up(life.good_settings(whole=True), step.trouble)


def _correct(life: Life, step: Step) -> None:
    life.up(life.good_settings(whole=False), step.trouble)


def _refresh(life: Life, _step: Step) -> None:
    life.refresh()


def _up_with_refresh(life: Life, step: Step) -> None:
    life.refresh()
    life.up(life.wish, step.trouble)


def _skip_broken_nodes(life: Life, step: Step) -> None:
    """
    Skip broken nodes, except control planes with a bad value: the next would get it too and lose
    the quorum.
    """
    ill = {one.name for one in life.world.servers.values() if is_ill(life.world, one)}
    names = frozenset(one.name for one in life.broken()) - (ill & life.wish.control_plane_names())
    Step(what="skip", skipped=names, trouble=step.trouble).on(life)


def _recover(life: Life, step: Step) -> None:
    life.recover(step.trouble.kill_at)


def _repeat(life: Life, step: Step) -> None:
    life.up(life.wish, step.trouble)


_EVENTS: dict[str, Callable[[Life, Step], None]] = {
    "lose a node": _lose_a_node,
    "replace a broken node": _replace_a_broken_node,
    "replace a worker": _replace_a_worker,
    "cordon by hand": _cordon_by_hand,
    "protect or not": _protect,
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
