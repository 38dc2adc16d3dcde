"""A cluster that is composed of the public components."""

from typing import Any

import oxide_components as oxide

ADMINS = ["203.0.113.7/32"]


def declare_control_plane(name: str = "c", **specs: Any) -> oxide.ControlPlane:
    """Name the components as a `Cluster` with this name does."""
    firewall = {"admin_cidrs": ADMINS, **specs.get("firewall", {})}
    defaults = {
        "network": lambda: oxide.Network(f"{name}-network", specs.get("network")),
        "firewall": lambda: oxide.Firewall(f"{name}-firewall", firewall),
        "image": lambda: oxide.Image(specs.get("image_name", f"{name}-image"), specs.get("image")),
        "secrets": lambda: oxide.TalosSecrets(f"{name}-secrets", specs.get("secrets")),
    }
    given = specs.get("plane", {})
    parts = {key: declare() for key, declare in defaults.items() if key not in given}
    args: Any = {**parts, "cluster_name": name, "count": 1, **given}
    return oxide.ControlPlane(
        f"{name}-cp", args, specs.get("plane_options"), protect=specs.get("protect", False)
    )


def compose(name: str = "c", **specs: Any) -> oxide.ControlPlane:
    plane = declare_control_plane(name, **specs)
    for pool, spec in specs.get("pools", {"worker": {"count": 1}}).items():
        oxide.WorkerPool(f"{name}-{pool}", {"control_plane": plane, "name": pool, **spec})
    oxide.CiliumRelease(f"{name}-cilium", {"control_plane": plane, **specs.get("cilium", {})})
    return plane
