"""
The user's desired settings, and their expected effect on each node, derived without Oxide's code.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from .flaws import EXTENSION_CONFIG, PATCHES, TYPES, extensions, talos_version

CLUSTER = "demo"


@dataclass(frozen=True, kw_only=True)
class Pool:
    """One worker pool; the numbers stand for values that a user changes."""

    count: int
    label: int = 0
    taint: int = 0
    pool_sysctl: int = 0
    pool_udev: int = 0
    type: int = 0
    generation: int = 1


@dataclass(frozen=True, kw_only=True)
class ClusterSpec:
    """One stack configuration."""

    control_planes: int = 3
    pools: Mapping[str, Pool] = field(default_factory=lambda: {"worker": Pool(count=2)})
    sysctl: int = 0
    udev: int = 0
    kubelet_argument: int = 0
    api_argument: int = 0
    etcd_argument: int = 0
    control_plane_type: int = 0
    max_unavailable: int = 1
    talos: int = 0
    extensions: int | None = None
    """None for the user's own image. With a number, Oxide builds the images."""
    schematic_id: str = ""
    extension_config: str = ""
    """The key below `talos.patches` that has `EXTENSION_CONFIG`, if any."""
    kubernetes: int = 0
    kubernetes_minor: int = 35
    skip: frozenset[str] = frozenset()
    fallback_types: tuple[str, ...] = ()

    @property
    def talos_version(self) -> str:
        """The desired Talos version of all nodes."""
        return talos_version(self.talos)

    def settings(self) -> dict[str, Any]:
        """The stack values. Only the default pool's size has settings of its own."""
        default = self.pools["worker"]
        settings: dict[str, Any] = {
            "clusterName": CLUSTER,
            "adminCidrs": ["203.0.113.7/32"],
            **(
                {"talos.image": 4711}
                if self.extensions is None
                else {"talos.extensions": extensions(self.extensions)}
            ),
            "talosVersion": self.talos_version,
            "kubernetesVersion": f"1.{self.kubernetes_minor}.{2 + self.kubernetes}",
            # Disable snapshots, which would write files.
            "backup.directory": "",
            "fallbackServerTypes": list(self.fallback_types),
            "controlPlanes": self.control_planes,
            "controlPlaneServerType": TYPES[self.control_plane_type],
            "workers": default.count,
            "workerServerType": TYPES[default.type],
            "rollout.workersGeneration": default.generation,
            "rollout.skipNodes": sorted(self.skip & self.nodes().keys()),
            "rollout.maxUnavailable": self.max_unavailable,
            "talos.patches.all": _patches(self, "sysctl", "udev", "kubelet_argument"),
            "talos.patches.controlPlanes": _patches(self, "api_argument", "etcd_argument"),
            "workerPools": [
                {
                    "name": name,
                    "count": pool.count,
                    "serverType": TYPES[pool.type],
                    "generation": pool.generation,
                    "labels": {"example.com/tier": f"t{pool.label}"},
                    "taints": [
                        {
                            "key": "example.com/for",
                            "value": f"t{pool.taint}",
                            "effect": "NoSchedule",
                        }
                    ]
                    if pool.taint
                    else [],
                    "configPatches": _patches(pool, "pool_sysctl", "pool_udev"),
                }
                for name, pool in self.pools.items()
                if name != "worker"
            ],
        }
        if self.schematic_id:
            settings["talos.schematicId"] = self.schematic_id
        if self.extension_config:
            settings[f"talos.patches.{self.extension_config}"].append(EXTENSION_CONFIG)
        return settings

    def nodes(self) -> dict[str, tuple[object, ...]]:
        """Every desired node, with the values that its machine config and server depend on."""
        patches = (self.sysctl, self.udev, self.kubelet_argument, self.extension_config)
        versions = (self.talos, self.extensions, self.kubernetes, self.kubernetes_minor)
        common = (self.control_planes, *patches, *versions, self.schematic_id, self.fallback_types)
        schedulable = not any(pool.count for pool in self.pools.values())
        nodes: dict[str, tuple[object, ...]] = {
            f"{CLUSTER}-cp-{index}": (
                *common,
                self.api_argument,
                self.etcd_argument,
                schedulable,
                self.control_plane_type,
            )
            for index in range(1, self.control_planes + 1)
        }
        for name, pool in self.pools.items():
            pool_values = (pool.label, pool.taint, pool.pool_sysctl, pool.pool_udev, pool.type)
            for node in pool_nodes(name, pool):
                nodes[node] = (*common, *pool_values)
        return nodes

    def taints_of(self, node: str) -> list[str]:
        """Values of a node's taints."""
        pool = self.pools.get(pool_of(node))
        return [f"t{pool.taint}"] if pool is not None and pool.taint else []

    def control_plane_names(self) -> set[str]:
        """Names of the control planes."""
        return {f"{CLUSTER}-cp-{index}" for index in range(1, self.control_planes + 1)}


def pool_nodes(name: str, pool: Pool) -> list[str]:
    """Names of a pool's nodes."""
    generation = "" if pool.generation == 1 else f"g{pool.generation}-"
    return [f"{CLUSTER}-{name}-{generation}{index}" for index in range(1, pool.count + 1)]


def pool_of(node: str) -> str:
    """Name of a node's pool; `cp` for control planes."""
    return node.split("-")[1]


def node_of(resource: str) -> str | None:
    """
    Name of the node that owns the resource with this logical name, or None for shared resources.
    """
    name, _, index = resource.removeprefix("cluster-").rpartition("-")
    return f"{CLUSTER}-{name}-{index}" if index.isdigit() and not name.endswith("-group") else None


def _patches(values: ClusterSpec | Pool, *settings: str) -> list[str]:
    return [PATCHES[name] % number for name in settings if (number := getattr(values, name))]
