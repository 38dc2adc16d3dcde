"""Draws the edits that people ordinarily make to a cluster's settings and program."""

import copy
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from random import Random

MOST_WORKERS = 4
SERVER_TYPES = ("cx33", "cx43")
TALOS_VERSIONS = ("v1.15.0", "v1.15.1", "v1.15.2")
KUBERNETES_VERSIONS = ("1.35.4", "1.36.8")
EXTENSIONS = ("siderolabs/iscsi-tools", "siderolabs/qemu-guest-agent")
TAINTS = ("example.com/kind=a:NoSchedule", "example.com/kind=b:NoExecute")
PATCHES = (
    {"machine": {"sysctls": {"vm.max_map_count": "262144"}}},
    {"machine": {"kubelet": {"extraConfig": {"maxPods": 100}}}},
    {"machine": {"udev": {"rules": ['SUBSYSTEM=="drm", GROUP="44"']}}},
)
"""They restart nothing, the kubelet, and the node."""


@dataclass
class Pool:
    count: int = 1
    has_join: bool = False
    without: list[int] = field(default_factory=list)
    generation: int = 1
    server_type: str = SERVER_TYPES[0]
    taints: list[str] = field(default_factory=list)
    config_patches: list[dict] = field(default_factory=list)

    @property
    def size(self) -> int:
        return self.count - len(self.without)


@dataclass
class Design:
    """What a user has written down, in the stack's settings or in a composed program."""

    is_composed: bool
    control_planes: int = 1
    server_type: str = SERVER_TYPES[0]
    talos_version: str = TALOS_VERSIONS[0]
    kubernetes_version: str = KUBERNETES_VERSIONS[0]
    extensions: list[str] = field(default_factory=list)
    patches: dict[str, list[dict]] = field(
        default_factory=lambda: {"all": [], "controlPlanes": [], "workers": []}
    )
    canary: list[str] = field(default_factory=list)
    is_paused: bool = False
    max_unavailable: int = 1
    access: str = "public"
    pools: dict[str, Pool] = field(default_factory=lambda: {"worker": Pool(count=2)})
    pool_names: int = field(default=0, compare=False)
    large_disks: set[str] = field(default_factory=set, compare=False)
    """The pools, and `cp`, that may have a server whose disk is too large for the first type."""

    @property
    def groups(self) -> dict[str, Pool]:
        return {"cp": Pool(self.control_planes, server_type=self.server_type), **self.pools}


Edit = Callable[[Design, Random], str | None]
"""Changes the design and says how. Returns None if the edit makes no sense for this design."""


def _other(values, current, random: Random):
    return random.choice([value for value in values if value != current])


def _toggle(entries: list, entry) -> str:
    if entry in entries:
        entries.remove(entry)
        return f"without {entry}"
    entries.append(entry)
    return f"with {entry}"


def _any_pool(design: Design, random: Random) -> tuple[str, Pool]:
    return random.choice(list(design.pools.items()))


def control_plane_count(design: Design, random: Random) -> str:
    design.control_planes = _other((1, 3), design.control_planes, random)
    return f"{design.control_planes} control planes"


def control_plane_type(design: Design, random: Random) -> str:
    design.server_type = _other(SERVER_TYPES, design.server_type, random)
    return f"control planes of type {design.server_type}"


def talos_version(design: Design, random: Random) -> str:
    design.talos_version = _other(TALOS_VERSIONS, design.talos_version, random)
    return f"Talos {design.talos_version}"


def kubernetes_version(design: Design, _random: Random) -> str | None:
    if design.kubernetes_version == KUBERNETES_VERSIONS[-1]:
        return None
    design.kubernetes_version = KUBERNETES_VERSIONS[-1]
    return f"Kubernetes {design.kubernetes_version}"


def extension(design: Design, random: Random) -> str:
    return _toggle(design.extensions, random.choice(EXTENSIONS))


def patch(design: Design, random: Random) -> str:
    role = random.choice(list(design.patches))
    return f"{role} {_toggle(design.patches[role], random.choice(PATCHES))}"


def rollout(design: Design, random: Random) -> str:
    if design.canary or design.is_paused:
        design.canary, design.is_paused = [], False
        return "no canary and no pause"
    design.max_unavailable = random.choice((1, 2))
    design.canary, design.is_paused = random.choice(((["cp"], False), ([], True), ([], False)))
    return f"canary {design.canary}, pause {design.is_paused}, {design.max_unavailable} at once"


def access(design: Design, random: Random) -> str:
    design.access = _other(("public", "private"), design.access, random)
    return f"{design.access} access"


def pool_count(design: Design, random: Random) -> str:
    name, pool = _any_pool(design, random)
    pool.count = _other(range(4), pool.count, random)
    pool.without = [index for index in pool.without if index <= pool.count]
    return f"{name} has the count {pool.count}"


def pool_without(design: Design, random: Random) -> str | None:
    name, pool = _any_pool(design, random)
    if pool.count < 2:
        return None
    return f"{name}'s `without` {_toggle(pool.without, random.randint(1, pool.count))}"


def pool_generation(design: Design, random: Random) -> str:
    name, pool = _any_pool(design, random)
    pool.generation += 1
    return f"{name} has generation {pool.generation}"


def pool_type(design: Design, random: Random) -> str:
    name, pool = _any_pool(design, random)
    pool.server_type = _other(SERVER_TYPES, pool.server_type, random)
    return f"{name} has the type {pool.server_type}"


def pool_config(design: Design, random: Random) -> str | None:
    name, pool = _any_pool(design, random)
    if name == "worker":
        return None
    if random.random() < 0.5:
        return f"{name} {_toggle(pool.config_patches, random.choice(PATCHES))}"
    pool.taints = _other([[], *([taint] for taint in TAINTS)], pool.taints, random)
    return f"{name} has the taints {pool.taints}"


def new_pool(design: Design, random: Random) -> str:
    design.pool_names += 1
    name = f"p{design.pool_names}"
    design.pools[name] = pool = Pool(count=random.choice((1, 1, 2)), has_join=random.random() < 0.6)
    return f"new pool {name}{' with join' if pool.has_join else ''}"


def removed_pool(design: Design, random: Random) -> str | None:
    name, pool = _any_pool(design, random)
    if name == "worker":
        return None
    if design.is_composed and not pool.has_join and pool.count:
        pool.count, pool.without = 0, []
        return f"{name} has the count 0"
    del design.pools[name]
    return f"no pool {name}"


EDITS: dict[Edit, int] = {
    control_plane_count: 1,
    control_plane_type: 1,
    talos_version: 2,
    kubernetes_version: 1,
    extension: 1,
    patch: 2,
    rollout: 1,
    access: 3,
    pool_count: 3,
    pool_without: 2,
    pool_generation: 2,
    pool_type: 2,
    pool_config: 3,
    new_pool: 3,
    removed_pool: 4,
}
"""The weight of each edit."""


def _is_ordinary(before: Design, after: Design) -> bool:
    """Return False for what Oxide rightly rejects, and for what is too large for a test."""
    pools = after.pools.values()
    omitted = [pool for name, pool in before.pools.items() if name not in after.pools]
    omits_nodes = after.is_composed and any(pool.count and not pool.has_join for pool in omitted)
    own_workers = [pool for pool in pools if pool.size and not pool.has_join]
    has_place_for_pods = not own_workers or any(not pool.taints for pool in own_workers)
    is_small = sum(pool.size for pool in pools) <= MOST_WORKERS
    shrinks_disk = any(
        pool.server_type == SERVER_TYPES[0] and name in after.large_disks
        for name, pool in after.groups.items()
    )
    return is_small and has_place_for_pods and not (omits_nodes or shrinks_disk or before == after)


def _note_disks(before: Design, after: Design) -> None:
    for name, pool in after.groups.items():
        old = before.groups.get(name, Pool(count=0))
        is_renewed = pool.generation != old.generation
        if is_renewed or not pool.size:
            after.large_disks.discard(name)
        may_grow = is_renewed or pool.count > old.count or pool.without != old.without
        if may_grow and pool.size and pool.server_type != SERVER_TYPES[0]:
            after.large_disks.add(name)


def drawn_updates(design: Design, random: Random) -> Iterator[tuple[Design, list[str]]]:
    """Yield one design after the other without end, each with its one to three edits."""
    while True:
        edited = copy.deepcopy(design)
        edits = random.choices(list(EDITS), list(EDITS.values()), k=random.choice((1, 2, 2, 3)))
        texts = [text for edit in dict.fromkeys(edits) if (text := edit(edited, random))]
        _note_disks(design, edited)
        if _is_ordinary(design, edited):
            design = edited
            yield design, texts
