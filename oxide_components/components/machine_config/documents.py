"""
Build the config documents that Oxide adds to the machine config that Talos generates.

`to_patch` turns these documents into one strategic merge patch. A JSON patch is not an option,
because Talos rejects JSON patches for a config with several documents.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NotRequired

import pulumi

from oxide_components.common.facts.addressing import Ranges
from oxide_components.common.facts.hetzner_limits import PRIVATE_NETWORK_MTU
from oxide_components.common.facts.image_factory import installer_image
from oxide_components.common.facts.naming import (
    ETCD_BACKUP_ROLE,
    NOT_A_LOAD_BALANCER_TARGET,
    POOL_NODE_LABEL,
    api_hostname,
)
from oxide_components.common.facts.ports import KUBEPRISM_PORT, KUBERNETES_API_PORT
from oxide_components.common.formats import go_yaml
from oxide_components.engine.properties import cast_input
from oxide_components.settings.checks.node_profiles import NodeProfile
from oxide_components.settings.patches.combined_patches import Patch
from oxide_components.settings.patches.disk_encryption import (
    protection_documents,
    volumes_without_keys,
)
lazy from oxide_components.settings.schema.settings import Settings

type Document = dict[str, Any]

# The metric differs from 1024 on purpose. The private link's DHCP lease may add the same route with
# that metric, which would block a second route with an equal one.
METADATA_ROUTE = {"destination": "169.254.169.254/32", "gateway": "172.31.1.1", "metric": 512}
"""
A static route that sends traffic for Hetzner's metadata service over the public network interface,
never over the private one.
"""

MASK_SIZE_FLAG = "node-cidr-mask-size-ipv4"
"""The controller manager's flag for the size of a node's pod CIDR, as Talos 1.14 names it."""

RESOLVERS = ("185.12.64.1", "185.12.64.2")
"""Hetzner's recursive name servers."""


class ClusterFacts(Ranges):
    """The values that all machine configs of a cluster share."""

    name: str
    """Name of the cluster. It is the prefix of server names, and a part of the cluster endpoint."""
    control_plane_addresses: Sequence[str]
    """Private IP addresses of the control planes, in index order."""
    talos_version: pulumi.Input[str]
    """Desired Talos version, for example v1.13.9."""
    schematic_id: str
    """ID of the Talos Image Factory schematic from which the nodes' image is built."""
    schematic_source: NotRequired[Sequence[str]]
    """The ID or the extensions in the cluster's settings. Default: none."""
    pins_schematic: NotRequired[bool]
    """Whether Oxide has built the image from that source. Default: false."""
    api_hostname: NotRequired[str | None]
    """
    Public DNS name of the Kubernetes API, which is added to the API server's certificate. Default:
    none.
    """
    network_gateway: NotRequired[str]
    """
    IP address of the private network's gateway, which is the first address in the network. Nodes
    without public IP addresses use it as their default route. Default: none.
    """
    schedulable_control_planes: NotRequired[bool]
    """Allow ordinary pods on control planes. Default: false."""
    external_cloud_provider: NotRequired[bool]
    """
    Let a cloud controller initialize the nodes. A node runs no ordinary pods until it has been
    initialized. Default: false.
    """
    kubelet_serving_certificates: NotRequired[bool]
    """
    Let kubelets request serving certificates from Kubernetes. A controller in the cluster has to
    approve the requests. Default: false.
    """
    disk_encryption: NotRequired[bool]
    """Encrypt the partitions STATE and EPHEMERAL of new servers. Default: false."""
    encrypts_by_default: NotRequired[bool]
    """Whether `disk_encryption` omits a partition that a patch gives keys. Default: false."""
    has_csi: NotRequired[bool]
    """Whether the CSI driver attaches volumes, which no patch may format. Default: false."""
    workload_isolation: NotRequired[bool]
    """Isolate the kubelet and pods from Talos' own services. Needs Talos 1.14. Default: false."""
    filesystem_trim: NotRequired[bool]
    """Trim the filesystems once a week. Needs Talos 1.14. Default: false."""


def facts_of(settings: Settings, talos_version: pulumi.Input[str]) -> ClusterFacts:
    """Return the cluster-wide values for machine configs, computed from a stack's settings."""
    plan = settings.address_plan
    addresses = plan.control_plane_addresses(settings.control_planes)
    # mypy cannot tell that `plan.texts` contains none of the optional keys.
    facts: ClusterFacts = {
        **plan.texts,  # type: ignore[typeddict-item]
        "name": settings.cluster_name,
        "control_plane_addresses": [str(address) for address in addresses],
        "talos_version": talos_version,
        "schematic_id": settings.talos.schematic_id,
        "api_hostname": settings.api_hostname,
        "network_gateway": str(plan.gateway),
        "schedulable_control_planes": settings.worker_count == 0,
        "external_cloud_provider": settings.addons.cloud_controller is not None,
        "kubelet_serving_certificates": settings.signs_kubelet_certificates,
    }
    # Add these keys only if they are enabled. The result is part of the stack output `join`, which
    # must not change for stacks that do not use these features.
    if settings.talos.disk_encryption:
        facts["disk_encryption"] = True
    if settings.addons.csi:
        facts["has_csi"] = True
    if settings.talos.workload_isolation:
        facts["workload_isolation"] = True
    if settings.talos.filesystem_trim:
        facts["filesystem_trim"] = True
    return facts


@dataclass(frozen=True, kw_only=True)
class NodeFacts:
    """The values in a machine config that are specific to one node or its pool."""

    name: str
    """
    The server name, which is also the hostname and the Kubernetes node name. If empty, the node
    reads its name from Hetzner's metadata service.
    """
    pool: str
    public: bool = True
    """Whether the node has public IP addresses."""
    labels: Mapping[str, str] = field(default_factory=dict)
    annotations: Mapping[str, str] = field(default_factory=dict)
    taints: Sequence[Mapping[str, str]] = ()
    """A worker's taints, each with key, value and effect."""


def cluster_endpoint(cluster_name: str) -> str:
    """
    Return the URL at which nodes reach the Kubernetes API.

    The URL of an existing cluster must never change, because it is the issuer of the service
    account tokens, and its hostname is in the API server's certificate.
    """
    return f"https://{api_hostname(cluster_name)}:{KUBERNETES_API_PORT}"


def control_plane_documents(cluster: ClusterFacts, node: NodeFacts) -> list[Document]:
    """
    Return the config documents that Oxide adds to a control plane's machine config. The first is
    the main (v1alpha1) document.
    """
    machine = _machine(cluster, node)
    if cluster.get("schedulable_control_planes"):
        # There are no workers, so load balancers must be allowed to target control planes.
        machine["nodeLabels"][NOT_A_LOAD_BALANCER_TARGET] = {"$patch": "delete"}
    return _documents(
        cluster,
        node,
        machine,
        allowSchedulingOnControlPlanes=bool(cluster.get("schedulable_control_planes")),
        proxy={"disabled": True},
        controllerManager={"extraArgs": {MASK_SIZE_FLAG: str(int(cluster["node_cidr_mask_size"]))}},
        # The firewall drops traffic between nodes on public IP addresses.
        etcd={"advertisedSubnets": [cluster["control_subnet_cidr"]]},
        apiServer={"certSANs": _certificate_names(cluster)},
    )


def api_certificate_patch(names: Sequence[str]) -> str:
    """Return a patch that adds names and IP addresses to the API server's certificate."""
    return to_patch([{"cluster": {"apiServer": {"certSANs": list(names)}}}])


def etcd_backup_patch(namespace: str) -> str:
    """Return a control plane patch that lets the pods of one namespace take etcd snapshots."""
    access = {
        "enabled": True,
        "allowedRoles": [ETCD_BACKUP_ROLE],
        "allowedKubernetesNamespaces": [namespace],
    }
    return to_patch([{"machine": {"features": {"kubernetesTalosAPIAccess": access}}}])


def worker_documents(cluster: ClusterFacts, node: NodeFacts) -> list[Document]:
    """
    Return the config documents that Oxide adds to a worker's machine config. The first is the main
    (v1alpha1) document.
    """
    return _documents(cluster, node, _machine(cluster, node))


def to_patch(documents: Sequence[Document]) -> str:
    """
    Serialize config documents as one strategic merge patch. The same documents always give the same
    YAML string.
    """
    return go_yaml.dump_all(documents, sort_keys=True)


def own_patch(
    cluster: ClusterFacts, node: NodeFacts, user_patches: Sequence[str], *, is_worker: bool
) -> str:
    """Return Oxide's patch for a node, which applies before `user_patches`."""
    volumes = volumes_without_keys(user_patches if cluster.get("encrypts_by_default") else ())
    protections = protection_documents(
        volumes if cluster.get("disk_encryption") else (),
        isolates=bool(cluster.get("workload_isolation")),
        trims=bool(cluster.get("filesystem_trim")),
    )
    documents = worker_documents if is_worker else control_plane_documents
    return to_patch([*documents(cluster, node), *protections])


def with_own_patch(profile: NodeProfile, cluster: ClusterFacts, node: NodeFacts) -> NodeProfile:
    """
    Return a copy of `profile` with Oxide's own config patch inserted before the user's patches.

    `profile` holds the patches of one pool or of the control planes. Oxide's patch is built for
    `node`, which serves as an example of all these nodes.
    """
    # Use a dummy Talos version, so that upgrades do not change the profile. It only sets the tag of
    # the installer image.
    cluster = {**cluster, "talos_version": "v1.0.0"}
    texts = [patch.text for patch in profile.patches]
    text = own_patch(cluster, node, texts, is_worker=profile.is_worker)
    return replace(profile, patches=(Patch(text=text), *profile.patches))


def _machine(cluster: ClusterFacts, node: NodeFacts) -> dict[str, Any]:
    image = installer_image(cluster["schematic_id"], cast_input(cluster["talos_version"]))
    machine: dict[str, Any] = {
        "certSANs": _certificate_names(cluster),
        "install": {"image": image},
        "kubelet": _kubelet(cluster, node),
        "nodeLabels": {POOL_NODE_LABEL: node.pool, **node.labels},
        "features": {
            "kubePrism": {"enabled": True, "port": KUBEPRISM_PORT},
            # Forwarding to the host breaks CoreDNS behind Cilium's BPF masquerade.
            "hostDNS": {"enabled": True, "forwardKubeDNSToHost": False},
        },
    }
    if node.annotations:
        machine["nodeAnnotations"] = dict(node.annotations)
    return machine


def _kubelet(cluster: ClusterFacts, node: NodeFacts) -> dict[str, Any]:
    """Return the whole section `machine.kubelet`, for control planes and workers."""
    flags: dict[str, str] = {}
    config: dict[str, Any] = {}
    if cluster.get("kubelet_serving_certificates"):
        flags["rotate-server-certificates"] = "true"
    if node.taints:
        # A worker's kubelet may set taints only while it registers (NodeRestriction).
        config["registerWithTaints"] = [dict(taint) for taint in node.taints]
    # Without nodeIP, a kubelet may register its public IP address, which peers cannot reach.
    subnets = [cluster["control_subnet_cidr"], cluster["worker_subnet_cidr"]]
    kubelet = {"nodeIP": {"validSubnets": subnets}, "extraArgs": flags, "extraConfig": config}
    return {key: value for key, value in kubelet.items() if value}


def _certificate_names(cluster: ClusterFacts) -> list[str]:
    # Talos adds each node's own IP addresses, but not these names.
    return list(filter(None, (api_hostname(cluster["name"]), cluster.get("api_hostname"))))


def _documents(
    cluster: ClusterFacts, node: NodeFacts, machine: dict[str, Any], **of_role: Any
) -> list[Document]:
    """
    Return all config documents that Oxide adds to a node's machine config.

    `machine` is the config's `machine` section. `of_role` holds additional keys for the `cluster`
    section that depend on the node's role, such as `etcd` for a control plane.
    """
    network = {
        "cni": {"name": "none"},
        "podSubnets": [cluster["pod_cidr"]],
        "serviceSubnets": [cluster["service_cidr"]],
    }
    main = {"machine": machine, "cluster": {"network": network, **of_role}}
    if cluster.get("external_cloud_provider"):
        # Talos then sets `--cloud-provider=external` on kubelets and the controller manager.
        main["cluster"]["externalCloudProvider"] = {"enabled": True}
    return [
        main,
        _document("HostnameConfig", auto="off", **({"hostname": node.name} if node.name else {})),
        *(
            _document("StaticHostConfig", name=address, hostnames=[api_hostname(cluster["name"])])
            for address in cluster["control_plane_addresses"]
        ),
        *_links(cluster, node),
    ]


def _links(cluster: ClusterFacts, node: NodeFacts) -> list[Document]:
    """
    Return the config documents for all of the node's network interfaces (links).

    Every interface needs explicit documents, because configuring any one of them disables Talos'
    default DHCP on all of them.
    """
    if node.public:
        return [*_link("eth0", routes=[METADATA_ROUTE]), *_link("eth1", mtu=PRIVATE_NETWORK_MTU)]
    default_route = {"gateway": cluster.get("network_gateway")}
    return [
        *_link("eth0", mtu=PRIVATE_NETWORK_MTU, routes=[default_route]),
        # Hetzner's DHCP announces resolvers only on public interfaces.
        _document("ResolverConfig", nameservers=[{"address": address} for address in RESOLVERS]),
    ]


def _link(name: str, **fields: Any) -> list[Document]:
    link = _document("LinkConfig", name=name, up=True, **fields)
    return [link, _document("DHCPv4Config", name=name)]


def _document(kind: str, **fields: Any) -> Document:
    return {"apiVersion": "v1alpha1", "kind": kind, **fields}
