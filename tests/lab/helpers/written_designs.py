"""Writes a `Design` into a project: as stack settings for `Cluster`, or as a composed program."""

from dataclasses import asdict

import yaml

from lab.program import project_name
from tests.lab.helpers.drawn_edits import Design, Pool
from tests.lab.helpers.stacks import Stack

_CLUSTER = """\
import pulumi
import oxide_components as oxide

cluster = oxide.Cluster("cluster", oxide.load_config())
"""
_COMPOSED = """\
import pulumi
import oxide_components as oxide

cluster = oxide.ControlPlane("cp", {{
    "network": oxide.Network("network"),
    "firewall": oxide.Firewall("firewall", {{"admin_cidrs": ["127.0.0.0/8"]}}),
    "image": oxide.Image("image", {image!r}),
    "secrets": oxide.TalosSecrets("secrets"),
    **{plane!r},
}})
{pools}
oxide.CiliumRelease("cilium", {{"control_plane": cluster, "chart": "./lab/charts/cilium"}})
"""
_EXPORTS = """\
for name, value in cluster.outputs.items():
    pulumi.export(name, value)
"""


def write_design(stack: Stack, design: Design) -> None:
    start = _composed(design) if design.is_composed else _CLUSTER
    joined = _pool_lines(design, '"join": cluster.join', has_join=True)
    (stack.project / "__main__.py").write_text(f"{start}{joined}\n{_EXPORTS}")

    file = stack.project / f"Pulumi.{stack.name}.yaml"
    document = yaml.safe_load(file.read_text())
    config = {key: value for key, value in document["config"].items() if key.startswith("hcloud:")}
    if not design.is_composed:
        project = project_name(stack.project)
        config |= {f"{project}:{key}": value for key, value in _settings(design).items()}
    file.write_text(yaml.safe_dump({**document, "config": config}))


def _pool_arguments(pool: Pool) -> dict:
    return {key: value for key, value in asdict(pool).items() if key != "has_join"}


def _pool_lines(design: Design, link: str, *, has_join: bool) -> str:
    return "\n".join(
        f"oxide.WorkerPool({name!r}, {{{link}, **{_pool_arguments(pool)!r}}})"
        for name, pool in design.pools.items()
        if pool.has_join == has_join
    )


def _composed(design: Design) -> str:
    return _COMPOSED.format(
        image={"talos_version": design.talos_version, "extensions": design.extensions},
        plane={
            "count": design.control_planes,
            "server_type": design.server_type,
            "kubernetes_version": design.kubernetes_version,
            "deletion_protection": False,
            "api_access": design.access,
            "cluster_config_patches": design.patches["all"],
            "config_patches": design.patches["controlPlanes"],
            "worker_config_patches": design.patches["workers"],
            "rollout": {
                "canary": design.canary,
                "pause": design.is_paused,
                "max_unavailable": design.max_unavailable,
            },
        },
        pools=_pool_lines(design, '"control_plane": cluster', has_join=False),
    )


def _settings(design: Design) -> dict:
    workers = design.pools["worker"]
    return {
        "adminCidrs": ["127.0.0.0/8"],
        "api": {"access": design.access},
        "deletionProtection": False,
        "cilium": {"chart": "./lab/charts/cilium"},
        "controlPlanes": design.control_planes,
        "controlPlaneServerType": design.server_type,
        "talosVersion": design.talos_version,
        "kubernetesVersion": design.kubernetes_version,
        "talos": {"extensions": design.extensions, "patches": design.patches},
        "workers": workers.count,
        "workersWithout": workers.without,
        "workerServerType": workers.server_type,
        "rollout": {
            "workersGeneration": workers.generation,
            "canary": design.canary,
            "pause": design.is_paused,
            "maxUnavailable": design.max_unavailable,
        },
        "workerPools": [
            {
                "name": name,
                "count": pool.count,
                "without": pool.without,
                "generation": pool.generation,
                "serverType": pool.server_type,
                "taints": pool.taints,
                "configPatches": pool.config_patches,
            }
            for name, pool in design.pools.items()
            if name != "worker" and not pool.has_join
        ],
    }
