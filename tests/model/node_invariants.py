"""The invariants for the nodes that hold in every run, whether it succeeds or fails."""

import re
from collections import Counter
from dataclasses import dataclass
from typing import Self

from .machine_config_text import kubelet_version
from .objects import Server
from .world import World

_API_SERVER = re.compile(r"image: kube-apiserver:(\S+)")


def is_broken_by_flaw(world: World, server: Server) -> bool:
    """Whether a bad value keeps the server's node from doing its work."""
    control_plane_parts = ("etcd", "api") if server.labels["role"] == "control-plane" else ()
    return world.is_broken(server, "boot", "kubelet", "service", *control_plane_parts)


@dataclass(frozen=True)
class Baseline:
    """The nodes at the start of a run."""

    boots: dict[str, int]
    """The number of boots of each server, by its id."""
    flawed: frozenset[str]
    in_service: frozenset[str]
    touched: int

    @classmethod
    def of(cls, world: World) -> Self:
        servers = world.servers.values()
        flawed = frozenset(server.id for server in servers if is_broken_by_flaw(world, server))
        ready = {name for name, node in world.nodes.items() if world.node_is_ready(node)}
        in_service = frozenset(
            server.id for server in servers if server.registered and server.name in ready
        )
        # Like a new server, a wiped server needs a first boot, which is not a restart.
        boots = {
            server.id: server.boot + (not server.on and server.config is None) for server in servers
        }
        return cls(boots, flawed, in_service, len(world.touched))

    def check_one_restart(self, world: World) -> None:
        """An undisturbed run drains a node at most once, and restarts it at most once."""
        action_counts = Counter(world.touched[self.touched :])
        twice = [
            node_action
            for node_action, count in action_counts.items()
            if count > 1 and node_action[1] in ("cordoned", "drained")
        ]
        assert not twice, f"more than one drain: {twice}"
        for server in world.servers.values():
            boots = server.boot - self.boots.get(server.id, 1)
            assert boots <= 1, f"more than one reboot: {server.name}"

    def check_damage(self, world: World, max_unavailable: int, *, succeeded: bool) -> None:
        """A bad value stops at the first nodes that it breaks, and the run fails."""
        broken = [
            server
            for server in world.servers.values()
            if server.id not in self.flawed and is_broken_by_flaw(world, server)
        ]
        names = [server.name for server in broken]
        assert not (broken and succeeded), f"the run broke {names} and succeeded"
        # Nodes that are new or down get a value concurrently.
        old = [server.name for server in broken if server.id in self.in_service]
        assert len(old) <= max_unavailable, f"the run went on after it broke a node: {old}"


def check_skew(world: World, *, compare_patch: bool) -> None:
    """No kubelet is newer than an API server. In a downgrade the API servers go first."""
    running = [server for server in world.servers.values() if server.on and server.config]
    precision = 3 if compare_patch else 2
    api_versions = [
        _numbers(image[1])[:precision]
        for server in running
        if world.member_on(server) and (image := _API_SERVER.search(server.config or ""))
    ]
    for server in running if api_versions else ():
        kubelet = kubelet_version(server.config)
        assert _numbers(kubelet)[:precision] <= min(api_versions), (
            f"kubelet {kubelet} of {server.name} is newer than an API server"
        )


def _numbers(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.removeprefix("v").split(".")))
