"""The cluster of `__main__.py`, rewritten as CHANGELOG.md says."""

import pulumi
import pulumi_kubernetes as kubernetes

import oxide_components as oxide

config = pulumi.Config("app")
access = {"admin_cidrs": ["127.0.0.0/8"], "allow_public_api": True}
plane = oxide.ControlPlane(
    "cp",
    {
        "network": oxide.Network("network", {}),
        "firewall": oxide.Firewall("firewall", access),
        "image": oxide.Image("image", {"snapshot": config.require("image")}),
        "secrets": oxide.TalosSecrets("secrets", {}),
        "cluster_name": config.get("clusterName", pulumi.get_stack()),
        "count": config.require_int("controlPlanes"),
        "load_balancer": "public" if config.get_bool("loadBalancer") else "none",
        "cluster_config_patches": config.get_object("patches", []),
        "deletion_protection": False,
    },
)
for pool, args in config.require_object("pools").items():
    oxide.WorkerPool(pool, {"control_plane": plane, **args})
cilium = oxide.CiliumRelease("cilium", {"control_plane": plane, "chart": config.require("chart")})
inside = kubernetes.Provider("inside", kubeconfig=plane.provider_kubeconfig)
kubernetes.core.v1.ConfigMap(
    "own",
    metadata={"name": "own"},
    opts=pulumi.ResourceOptions(provider=inside, depends_on=[cilium]),
)
for name, value in plane.outputs.items():
    pulumi.export(name, value)
