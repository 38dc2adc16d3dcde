"""
Machine-config documents: what Oxide adds to the configuration that Talos generates.

Pure functions that return documents. `to_patch` turns them into one strategic merge patch;
JSON patches are no option, because Talos generates several documents since 1.12.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NotRequired

import pulumi

from oxide_components.engine.properties import later
from oxide_components.facts.addressing import Ranges
from oxide_components.facts.hetzner_limits import PRIVATE_NETWORK_MTU
from oxide_components.facts.image_factory import installer_image
from oxide_components.facts.naming import NOT_A_LOAD_BALANCER_TARGET, POOL_NODE_LABEL, api_hostname
from oxide_components.facts.ports import KUBEPRISM_PORT, KUBERNETES_API_PORT
from oxide_components.formats import go_yaml
from oxide_components.settings.checks.node_profiles import NodeProfile, Patch
from oxide_components.settings.schema.settings import Settings

Document = dict[str, Any]

# The private lease may bring the same route, with metric 1024; if it came first, it would keep one of equal metric out.
METADATA_ROUTE = {"destination": "169.254.169.254/32", "gateway": "172.31.1.1", "metric": 512}
"""Keeps Hetzner's metadata service on the public link; the private one must never capture it."""

MASK_SIZE_FLAG = "node-cidr-mask-size-ipv4"
"""The flag that Talos gives the controller manager since 1.14. A config can change it."""

RESOLVERS = ("185.12.64.1", "185.12.64.2")
"""Hetzner's own recursive name servers."""

ETCD_BACKUP_ROLE = "os:etcd:backup"
"""Role in Talos that may take snapshots of etcd, and see its members."""


class ClusterFacts(Ranges):
    """What every machine config of one cluster has in common."""

    name: str
    """Name of the cluster: prefix of server names, part of the endpoint's name."""
    control_plane_addresses: Sequence[str]
    """Private addresses of the control planes, in index order."""
    talos_version: pulumi.Input[str]
    """Talos version that nodes are to run, for example v1.13.9."""
    schematic_id: str
    """Image Factory schematic of the nodes."""
    api_hostname: NotRequired[str | None]
    """Public DNS name of the Kubernetes API, for its certificates. Default: none."""
    network_gateway: NotRequired[str]
    """Gateway of the network, its first address; needed by nodes without public addresses. Default: none."""
    schedulable_control_planes: NotRequired[bool]
    """Let control planes take ordinary pods. Default: false."""
    external_cloud_provider: NotRequired[bool]
    """Let a cloud controller initialise the nodes; without one they take no pods. Default: false."""
    kubelet_serving_certificates: NotRequired[bool]
    """Let kubelets ask for serving certificates, which the cluster has to approve. Default: false."""


def facts_of(settings: Settings, talos_version: pulumi.Input[str]) -> ClusterFacts:
    """What the settings of a stack tell all machine configs."""
    plan = settings.address_plan
    addresses = plan.control_plane_addresses(settings.control_planes)
    return {
        **plan.texts,
        "name": settings.cluster_name,
        "control_plane_addresses": [str(address) for address in addresses],
        "talos_version": talos_version,
        "schematic_id": settings.talos.schematic_id,
        "api_hostname": settings.api_hostname,
        "network_gateway": str(plan.gateway),
        "schedulable_control_planes": settings.worker_count == 0,
        "external_cloud_provider": settings.addons.cloud_controller is not None,
        "kubelet_serving_certificates": settings.addons.metrics_server is not None,
    }


@dataclass(frozen=True, kw_only=True)
class NodeFacts:
    """What one node adds."""

    name: str
    """Server name, hostname and Kubernetes node name. Empty for the one that Hetzner tells the node."""
    pool: str
    public: bool = True
    """Whether it has public addresses."""
    labels: Mapping[str, str] = field(default_factory=dict)
    annotations: Mapping[str, str] = field(default_factory=dict)
    taints: Sequence[Mapping[str, str]] = ()
    """Those of a worker, each with key, value and effect."""


def cluster_endpoint(cluster_name: str) -> str:
    """Cluster endpoint in every machine config: token issuer and certificates hang on it."""
    return f"https://{api_hostname(cluster_name)}:{KUBERNETES_API_PORT}"


def control_plane_documents(cluster: ClusterFacts, node: NodeFacts) -> list[Document]:
    """Documents for one control plane, the main one first."""
    machine = _machine(cluster, node)
    if cluster.get("schedulable_control_planes"):
        # The only nodes there are: load balancers must be allowed to send traffic to them.
        machine["nodeLabels"][NOT_A_LOAD_BALANCER_TARGET] = {"$patch": "delete"}
    return _documents(
        cluster,
        node,
        machine,
        allowSchedulingOnControlPlanes=bool(cluster.get("schedulable_control_planes")),
        proxy={"disabled": True},
        controllerManager={"extraArgs": {MASK_SIZE_FLAG: str(int(cluster["node_cidr_mask_size"]))}},
        # The firewall drops node-to-node traffic on public addresses.
        etcd={"advertisedSubnets": [cluster["control_subnet_cidr"]]},
        apiServer={"certSANs": _certificate_names(cluster)},
    )


def api_certificate_patch(names: Sequence[str]) -> str:
    """Patch that adds names and addresses to the certificate of the Kubernetes API."""
    return to_patch([{"cluster": {"apiServer": {"certSANs": list(names)}}}])


def etcd_backup_patch(namespace: str) -> str:
    """Patch of a control plane that lets pods of one namespace take snapshots of etcd, and do nothing else with Talos."""
    access = {
        "enabled": True,
        "allowedRoles": [ETCD_BACKUP_ROLE],
        "allowedKubernetesNamespaces": [namespace],
    }
    return to_patch([{"machine": {"features": {"kubernetesTalosAPIAccess": access}}}])


def worker_documents(cluster: ClusterFacts, node: NodeFacts) -> list[Document]:
    """Documents for one worker, the main one first."""
    machine = _machine(cluster, node)
    if node.taints:
        # A worker's kubelet may set taints only while it registers (NodeRestriction).
        machine["kubelet"]["extraConfig"] = {"registerWithTaints": list(map(dict, node.taints))}
    return _documents(cluster, node, machine)


def to_patch(documents: Sequence[Document]) -> str:
    """One strategic merge patch of all documents; the same documents give the same text."""
    return go_yaml.dump_all(documents, sort_keys=True)


def with_own_patch(profile: NodeProfile, cluster: ClusterFacts, node: NodeFacts) -> NodeProfile:
    """The profile with the documents of one of its nodes before its other patches."""
    documents = worker_documents if profile.is_worker else control_plane_documents
    # The version is only the installer's tag. A fixed one keeps the profile the same in upgrades.
    text = to_patch(documents({**cluster, "talos_version": "v1.0.0"}, node))
    return replace(profile, patches=(Patch(text=text), *profile.patches))


def _machine(cluster: ClusterFacts, node: NodeFacts) -> dict[str, Any]:
    image = installer_image(cluster["schematic_id"], later(cluster["talos_version"]))
    subnets = [cluster["control_subnet_cidr"], cluster["worker_subnet_cidr"]]
    machine: dict[str, Any] = {
        "certSANs": _certificate_names(cluster),
        "install": {"image": image},
        # Without it a kubelet may register the public address, which its peers cannot reach.
        "kubelet": {"nodeIP": {"validSubnets": subnets}},
        "nodeLabels": {POOL_NODE_LABEL: node.pool, **node.labels},
        "features": {
            "kubePrism": {"enabled": True, "port": KUBEPRISM_PORT},
            # Forwarding to the host breaks CoreDNS behind Cilium's BPF masquerade.
            "hostDNS": {"enabled": True, "forwardKubeDNSToHost": False},
        },
    }
    if cluster.get("kubelet_serving_certificates"):
        machine["kubelet"]["extraArgs"] = {"rotate-server-certificates": "true"}
    if node.annotations:
        machine["nodeAnnotations"] = dict(node.annotations)
    return machine


def _certificate_names(cluster: ClusterFacts) -> list[str]:
    # Talos adds each node's own addresses; these are the names that no node carries.
    return list(filter(None, (api_hostname(cluster["name"]), cluster.get("api_hostname"))))


def _documents(
    cluster: ClusterFacts, node: NodeFacts, machine: dict[str, Any], **of_role: Any
) -> list[Document]:
    """All documents of a node; `of_role` is what only its role has in the section `cluster`."""
    network = {
        "cni": {"name": "none"},
        "podSubnets": [cluster["pod_cidr"]],
        "serviceSubnets": [cluster["service_cidr"]],
    }
    main = {"machine": machine, "cluster": {"network": network, **of_role}}
    if cluster.get("external_cloud_provider"):
        # Talos gives the flag to kubelets and to the controller manager.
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
    """One explicit link document switches Talos' default DHCP off for every link, so all are given."""
    if node.public:
        return [*_link("eth0", routes=[METADATA_ROUTE]), *_link("eth1", mtu=PRIVATE_NETWORK_MTU)]
    default_route = {"gateway": cluster.get("network_gateway")}
    return [
        *_link("eth0", mtu=PRIVATE_NETWORK_MTU, routes=[default_route]),
        # Hetzner names resolvers on public interfaces only.
        _document("ResolverConfig", nameservers=[{"address": one} for one in RESOLVERS]),
    ]


def _link(name: str, **fields: Any) -> list[Document]:
    link = _document("LinkConfig", name=name, up=True, **fields)
    return [link, _document("DHCPv4Config", name=name)]


def _document(kind: str, **fields: Any) -> Document:
    return {"apiVersion": "v1alpha1", "kind": kind, **fields}
