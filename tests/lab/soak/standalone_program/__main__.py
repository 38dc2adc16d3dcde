"""A cluster of the parts that `Cluster` is made of: one control plane, Cilium and a pool of workers."""

import pulumi
import pulumi_kubernetes as kubernetes

import oxide_components as oxide

config = pulumi.Config()
name, image, location = "parts", config.require("image"), "nbg1"
owner = {"cluster_name": name, "network_zone": "eu-central"}
subnets = {"control_subnet_cidr": "10.0.0.0/24", "worker_subnet_cidr": "10.0.1.0/24"}
ranges = {"pod_cidr": "10.0.16.0/20", "service_cidr": "10.0.8.0/21", "node_cidr_mask_size": 25}

born = {**owner, **subnets, **ranges, "network_cidr": "10.0.0.0/21"}
# The version of the lab's snapshots. Release 0.3.0 leaves these nodes at the version that they boot.
born["talos_version"] = "v1.14.9"
identity = oxide.ClusterIdentity("identity", born)
secrets = oxide.TalosSecrets("secrets", {"config_contract": identity.contract})
network = oxide.Network("network", {**owner, **subnets, "cidr": "10.0.0.0/21"})
admins = config.require_object("adminCidrs")
firewall = oxide.Firewall("firewall", {"cluster_name": name, "admin_cidrs": admins})
facts = {
    "name": name,
    **subnets,
    **ranges,
    "control_plane_addresses": ["10.0.0.11"],  # three for three control planes
    "talos_version": identity.talos_version,
    "kubernetes_version": identity.kubernetes_version,
    "schematic_id": config.require("schematic"),  # of the image
    "config_contract": identity.contract,
    "machine_secrets": secrets.machine_secrets,
}
plane = oxide.ControlPlane(
    "cp",
    {
        "cluster": facts,
        "server_type": "cx33",
        "location": location,
        "image_id": image,
        "subnet_id": network.control_subnet_id,
        "firewall_ids": [firewall.control_plane_id],
        "client_configuration": secrets.client_configuration,
    },
)
values = oxide.cilium_values(
    control_plane_count=1,
    worker_count=2,
    network_cidr="10.0.0.0/21",
    pod_cidr=ranges["pod_cidr"],
    modes=oxide.CiliumModes(),
)
cilium = oxide.CiliumRelease(
    "cilium",
    {
        "version": identity.cilium_version,
        "values": values,
        "chart": config.require("chart"),
    },
    pulumi.ResourceOptions(
        providers=[kubernetes.Provider("inside", kubeconfig=plane.provider_kubeconfig)]
    ),
)
join = {
    **facts,
    "location": location,
    "subnet_id": network.worker_subnet_id,
    "firewall_ids": [firewall.worker_id],
    "images": {"x86": image},
    "identity": identity.urn,
    "control_planes": plane.ways_in,
    "kubeconfig": plane.provider_kubeconfig,
    "talosconfig": plane.talosconfig,
}
oxide.WorkerPool(
    "worker",
    {
        "join": join,
        "count": config.require_int("workers"),
        "config_patches": config.get_object("patches", []),
    },
    pulumi.ResourceOptions(depends_on=[cilium]),
)
pulumi.export("kubeconfig", plane.kubeconfig)
