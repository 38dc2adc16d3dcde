"""A cluster of standalone components, for Oxide 0.3.0 to 0.14.0. The test sets its shape."""

import pulumi
import pulumi_kubernetes as kubernetes

import oxide_components as oxide

config = pulumi.Config("app")
name, image, location = pulumi.get_stack(), config.require("image"), "nbg1"
control_planes = config.require_int("controlPlanes")
pools = config.require_object("pools")
owner = {"cluster_name": name, "network_zone": "eu-central"}
subnets = {"control_subnet_cidr": "10.0.0.0/24", "worker_subnet_cidr": "10.0.1.0/24"}
ranges = {"pod_cidr": "10.0.16.0/20", "service_cidr": "10.0.8.0/21", "node_cidr_mask_size": 25}

# The version of the lab's snapshots. Release 0.3.0 leaves nodes at the version that they boot.
versions = {"talos_version": "v1.14.9", "kubernetes_version": "1.36.8"}
cilium_version, contract, identity_urn = "1.20.5", "v1.13", {}
if config.get_bool("identity"):
    born = {**owner, **subnets, **ranges, **versions, "network_cidr": "10.0.0.0/21"}
    identity = oxide.ClusterIdentity("identity", born)
    cilium_version, contract = identity.cilium_version, identity.contract
    identity_urn = {"identity": identity.urn}
secrets = oxide.TalosSecrets("secrets", {"config_contract": contract})
network = oxide.Network("network", {**owner, **subnets, "cidr": "10.0.0.0/21"})
firewall = oxide.Firewall("firewall", {"cluster_name": name, "admin_cidrs": ["127.0.0.0/8"]})
facts = {
    "name": name,
    **subnets,
    **ranges,
    **versions,
    "control_plane_addresses": [f"10.0.0.{11 + index}" for index in range(control_planes)],
    "schematic_id": config.require("schematic"),
    "config_contract": contract,
    "machine_secrets": secrets.machine_secrets,
    "config_patches": config.get_object("patches", []),
}
balancer = None
if config.get_bool("loadBalancer"):
    place = {"location": location, "subnet_id": network.control_subnet_id}
    access = {"private_address": "10.0.0.254", "public": True}
    balancer = oxide.ApiLoadBalancer("api", {"cluster_name": name, **place, **access}).access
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
        "load_balancer": balancer,
    },
)
values = oxide.cilium_values(
    control_plane_count=control_planes,
    worker_count=sum(pool["count"] for pool in pools.values()),
    network_cidr="10.0.0.0/21",
    pod_cidr=ranges["pod_cidr"],
    modes=oxide.CiliumModes(),
)
inside = kubernetes.Provider("inside", kubeconfig=plane.provider_kubeconfig)
cilium = oxide.CiliumRelease(
    "cilium",
    {"version": cilium_version, "values": values, "chart": config.require("chart")},
    pulumi.ResourceOptions(providers=[inside]),
)
join = {
    **facts,
    **identity_urn,
    "location": location,
    "subnet_id": network.worker_subnet_id,
    "firewall_ids": [firewall.worker_id],
    "images": {"x86": image},
    "control_planes": plane.ways_in,
    "kubeconfig": plane.provider_kubeconfig,
    "talosconfig": plane.talosconfig,
}
for pool, args in pools.items():
    oxide.WorkerPool(pool, {"join": join, **args}, pulumi.ResourceOptions(depends_on=[cilium]))
kubernetes.core.v1.ConfigMap(
    "own",
    metadata={"name": "own"},
    opts=pulumi.ResourceOptions(provider=inside, depends_on=[cilium]),
)
pulumi.export("kubeconfig", plane.kubeconfig)
