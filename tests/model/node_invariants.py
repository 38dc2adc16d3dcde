"""The invariants for the nodes that hold in every run, whether it succeeds or fails."""

import re
from collections import Counter
from dataclasses import dataclass
from typing import Self

from .machine_config_text import kubelet_version
from .objects import Server
from .world import World

_API_SERVER = re.compile(r"image: kube-apiserver:(\S+)")


def is_ill(world: World, server: Server) -> bool:
    """Whether a bad value keeps the server's node from doing its work."""
    own = ("etcd", "api") if server.labels["role"] == "control-plane" else ()
    return world.is_broken(server, "boot", "kubelet", "service", *own)


@dataclass(frozen=True)
class Before:
    """The nodes at the start of a run."""

    boots: dict[str, int]
    """The number of boots of each server, by its id."""
    ill: frozenset[str]
    in_service: frozenset[str]
    touched: int

    @classmethod
    def of(cls, world: World) -> Self:
        servers = world.servers.values()
        ill = frozenset(one.id for one in servers if is_ill(world, one))
        ready = {name for name, node in world.nodes.items() if world.node_is_ready(node)}
        in_service = frozenset(one.id for one in servers if one.registered and one.name in ready)
        # Like a new server, a wiped server needs a first boot, which is not a restart.
        boots = {one.id: one.boot + (not one.on and one.config is None) for one in servers}
        return cls(boots, ill, in_service, len(world.touched))

    def check_one_restart(self, world: World) -> None:
        """An undisturbed run drains a node at most once, and restarts it at most once."""
        done = Counter(world.touched[self.touched :])
        twice = [one for one, n in done.items() if n > 1 and one[1] in ("cordoned", "drained")]
        assert not twice, f"more than one drain: {twice}"
        for server in world.servers.values():
            boots = server.boot - self.boots.get(server.id, 1)
            assert boots <= 1, f"more than one reboot: {server.name}"

    def check_damage(self, world: World, most: int, *, is_green: bool) -> None:
        """A bad value stops at the first nodes that it breaks, and the run fails."""
        broken = [
            one for one in world.servers.values() if one.id not in self.ill and is_ill(world, one)
        ]
        names = [one.name for one in broken]
        assert not (broken and is_green), f"the run broke {names} and succeeded"
        # Nodes that are new or down get a value concurrently.
        old = [one.name for one in broken if one.id in self.in_service]
        assert len(old) <= most, f"the run went on after it broke a node: {old}"


def check_skew(world: World, *, patch_counts: bool) -> None:
    """No kubelet is newer than an API server. In a downgrade the API servers go first."""
    running = [one for one in world.servers.values() if one.on and one.config]
    places = 3 if patch_counts else 2
    apis = [
        _numbers(found[1])[:places]
        for one in running
        if world.member_on(one) and (found := _API_SERVER.search(one.config or ""))
    ]
    for server in running if apis else ():
        kubelet = kubelet_version(server.config)
        assert _numbers(kubelet)[:places] <= min(apis), (
            f"kubelet {kubelet} of {server.name} is newer than an API server"
        )


def _numbers(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.removeprefix("v").split(".")))
