import pulumi

import oxide_components as oxide

config = pulumi.Config()
secrets = oxide.TalosSecrets("secrets")
network = oxide.Network("network", pod_cidr=config.get("podCidr"))
firewall = oxide.Firewall("firewall", admin_cidrs=config.get_object("adminCidrs"))
plane = oxide.ControlPlane(
    "cp",
    secrets=secrets,
    network=network,
    firewall=firewall,
    count=config.get_int("controlPlanes", 3),
    server_type=config.get("controlPlaneServerType"),
    talos_version=config.get("talosVersion"),
    kubernetes_version=config.get("kubernetesVersion"),
    cluster_config_patches=config.get_object("patches"),
    deletion_protection=config.get_bool("deletionProtection"),
)
count, size = config.get_int("workers", 2), config.get("workerServerType")
oxide.WorkerPool("worker", control_plane=plane, count=count, server_type=size)
# Cilium comes last, and completes the cluster.
oxide.CiliumRelease("cilium", control_plane=plane, chart=config.get("ciliumChart"))

for name, value in plane.outputs.items():
    pulumi.export(name, value)
