import pulumi

import oxide_components as oxide

config = pulumi.Config()
network = oxide.Network("network", {"cidr": "10.0.0.0/21", "pod_cidr": config.get("podCidr")})
firewall = oxide.Firewall("firewall", {"admin_cidrs": config.get_object("adminCidrs")})
image = oxide.Image("image", {"talos_version": config.get("talosVersion")})
secrets = oxide.TalosSecrets("secrets")
plane = oxide.ControlPlane(
    "cp",
    {
        "network": network,
        "firewall": firewall,
        "image": image,
        "secrets": secrets,
        "count": config.get_int("controlPlanes", 3),
        "server_type": config.get("controlPlaneServerType"),
        "kubernetes_version": config.get("kubernetesVersion"),
        "cluster_config_patches": config.get_object("patches"),
        "deletion_protection": config.get_bool("deletionProtection"),
    },
)
count, size = config.get_int("workers", 2), config.get("workerServerType")
oxide.WorkerPool("worker", {"control_plane": plane, "count": count, "server_type": size})
# Cilium comes last, and completes the cluster.
oxide.CiliumRelease("cilium", {"control_plane": plane, "chart": config.get("ciliumChart")})

for name, value in plane.outputs.items():
    pulumi.export(name, value)
