"""A cluster that is composed of the public components."""

from typing import Any

import oxide_components as oxide

ADMINS = ["203.0.113.7/32"]


def declare_control_plane(name: str = "c", **specs: Any) -> oxide.ControlPlane:
    """Name the components as a `Cluster` with this name does."""
    parts: Any = {
        "network": oxide.Network(f"{name}-network", specs.get("network", {})),
        "firewall": oxide.Firewall(
            f"{name}-firewall", {"admin_cidrs": ADMINS, **specs.get("firewall", {})}
        ),
        "image": oxide.Image(specs.get("image_name", f"{name}-image"), specs.get("image", {})),
        "secrets": oxide.TalosSecrets(f"{name}-secrets", specs.get("secrets", {})),
        "cluster_name": name,
        "count": 1,
    }
    return oxide.ControlPlane(
        f"{name}-cp", parts | specs.get("plane", {}), specs.get("plane_options")
    )


def compose(name: str = "c", **specs: Any) -> oxide.ControlPlane:
    plane = declare_control_plane(name, **specs)
    for pool, spec in specs.get("pools", {"worker": {"count": 1}}).items():
        oxide.WorkerPool(f"{name}-{pool}", {"control_plane": plane, "name": pool, **spec})
    oxide.CiliumRelease(f"{name}-cilium", {"control_plane": plane, **specs.get("cilium", {})})
    return plane
