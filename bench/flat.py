"""
The baseline: the provider resources of an Oxide cluster in one flat Pulumi program.

It stands for a hand-written cluster, with no components, custom resource types or health checks. It
reads Oxide's settings and uses Oxide's pure modules, so both programs create the same servers.
"""

import asyncio
import ssl
import urllib.request
from typing import Any
from urllib.error import HTTPError

import pulumi
import pulumi_hcloud as hcloud
import pulumi_kubernetes as kubernetes
import pulumiverse_talos as talos

from oxide_components.clients.kubernetes.kubeconfig import external_kubeconfig, server_url
from oxide_components.cluster.addons.metadata_policy import metadata_rules
from oxide_components.common.facts import naming
from oxide_components.common.facts.firewall_rules import Rule, rules_for
from oxide_components.common.facts.versions import (
    DEFAULT_CILIUM_VERSION,
    DEFAULT_KUBERNETES_VERSION,
    DEFAULT_TALOS_VERSION,
    contract_of,
)
from oxide_components.components.machine_config.documents import (
    ClusterFacts,
    NodeFacts,
    cluster_endpoint,
    control_plane_documents,
    to_patch,
    worker_documents,
)
from oxide_components.components.machine_config.provider_functions import (
    generate_config,
    talosconfig,
)
from oxide_components.settings.cilium_values import cilium_values
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.schema.charts import CiliumModes
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY

config = pulumi.Config()
# Send no request to Hetzner here, because the benchmark counts requests.
cluster_config = ClusterConfig.parse(
    {key: value for key in SETTINGS_BY_KEY if (value := config.get(key)) is not None}
)
cluster = config.require("clusterName")
workers = config.require_int("workers")
addresses = [f"10.0.0.{10 + index}" for index in range(1, config.require_int("controlPlanes") + 1)]
control_planes = [f"{cluster}-cp-{index}" for index in range(1, len(addresses) + 1)]
settings = ClusterFacts(
    name=cluster,
    control_plane_addresses=tuple(addresses),
    control_subnet_cidr=str(cluster_config.network.control_plane_subnet),
    worker_subnet_cidr=str(cluster_config.network.worker_subnet),
    pod_cidr=config.require("podCidr"),
    service_cidr=config.require("serviceCidr"),
    node_cidr_mask_size=cluster_config.network.node_cidr_mask_size,
    talos_version=cluster_config.talos_version or DEFAULT_TALOS_VERSION,
    schematic_id=cluster_config.talos.schematic_id,
    network_gateway="10.0.0.1",
)


def firewall(role: str, rules: list[Rule]) -> hcloud.Firewall:
    """Declare the firewall of a role."""
    return hcloud.Firewall(
        f"firewall-{role}",
        name=f"{cluster}-{role}",
        labels=naming.labels(cluster, role=role),
        rules=[
            hcloud.FirewallRuleArgs(
                direction=rule.direction,
                protocol=rule.protocol,
                port=rule.port,
                source_ips=list(rule.source_ips),
                description=rule.description,
            )
            for rule in rules
        ],
    )


def server(
    index: int, role: str, pool: str, subnet: hcloud.NetworkSubnet, role_firewall: hcloud.Firewall
) -> hcloud.Server:
    """Declare a server with its machine config."""
    name = naming.server_name(cluster, pool, index)
    is_control_plane = role == naming.ROLE_CONTROL_PLANE
    documents = control_plane_documents if is_control_plane else worker_documents
    user_data = generate_config(
        machine_type="controlplane" if is_control_plane else "worker",
        cluster_name=cluster,
        cluster_endpoint=cluster_endpoint(cluster),
        machine_secrets=secrets.machine_secrets,
        config_contract=secrets.talos_version,
        kubernetes_version=cluster_config.kubernetes_version or DEFAULT_KUBERNETES_VERSION,
        patches=[to_patch(documents(settings, NodeFacts(name=name, pool=pool)))],
        parent=secrets,
    )
    return hcloud.Server(
        f"{pool}-{index}",
        name=name,
        server_type=config.require(
            "controlPlaneServerType" if is_control_plane else "workerServerType"
        ),
        location=config.require("location"),
        image=images.images[0].id.apply(str),
        user_data=user_data,
        networks=[
            hcloud.ServerNetworkArgs(
                subnet_id=subnet.id, ip=addresses[index - 1] if is_control_plane else None
            )
        ],
        public_nets=[
            hcloud.ServerPublicNetArgs(
                ipv4_enabled=True,
                ipv4=primary_ips[index - 1].id.apply(int) if is_control_plane else None,
                ipv6_enabled=True,
            )
        ],
        firewall_ids=[role_firewall.id.apply(int)],
        placement_group_id=groups[pool][naming.group_index(index) - 1].id.apply(int),
        keep_disk=True,
        labels=naming.labels(cluster, role=role, pool=pool, index=index),
        opts=pulumi.ResourceOptions(additional_secret_outputs=["userData"]),
    )


async def wait_for_api(kubeconfig: str, host: str) -> str:
    """Return the kubeconfig once the API server responds and requires credentials."""
    unverified_tls = ssl.create_default_context()
    unverified_tls.check_hostname = False
    unverified_tls.verify_mode = ssl.CERT_NONE

    def is_serving() -> bool:
        try:
            url = f"{server_url(host)}/version"
            urllib.request.urlopen(url, context=unverified_tls, timeout=5)  # noqa: S310  always https
        except HTTPError as error:
            error.close()
            return error.code == 401
        except OSError:
            return False
        return True

    while not await asyncio.to_thread(is_serving):
        await asyncio.sleep(1)
    return kubeconfig


network = hcloud.Network(
    "network",
    name=cluster,
    ip_range=str(cluster_config.network.cidr),
    labels=naming.labels(cluster),
)
control_subnet, worker_subnet = (
    hcloud.NetworkSubnet(
        f"network-{role}",
        network_id=network.id.apply(int),
        type="cloud",
        ip_range=ip_range,
        network_zone="eu-central",
    )
    for role, ip_range in (
        ("control", settings["control_subnet_cidr"]),
        ("worker", settings["worker_subnet_cidr"]),
    )
)
admin_cidrs = config.require_object("adminCidrs")
firewalls = {
    naming.ROLE_CONTROL_PLANE: firewall(
        naming.ROLE_CONTROL_PLANE, rules_for("controlPlane", admin_cidrs)
    ),
    naming.ROLE_WORKER: firewall(naming.ROLE_WORKER, rules_for("worker", admin_cidrs, (80, 443))),
}
groups = {
    pool: [
        hcloud.PlacementGroup(
            f"{pool}-group-{number}",
            name=naming.placement_group_name(cluster, pool, number),
            type="spread",
            labels=naming.labels(cluster, role=role, pool=pool),
        )
        for number in range(1, naming.group_count(count) + 1)
    ]
    for pool, role, count in (
        (naming.CONTROL_PLANE_POOL, naming.ROLE_CONTROL_PLANE, len(addresses)),
        (naming.DEFAULT_WORKER_POOL, naming.ROLE_WORKER, workers),
    )
}
primary_ips = [
    hcloud.PrimaryIp(
        f"cp-{index}-ipv4",
        name=f"{name}-ipv4",
        type="ipv4",
        auto_delete=False,
        location=config.require("location"),
        labels=naming.labels(
            cluster, role=naming.ROLE_CONTROL_PLANE, pool=naming.CONTROL_PLANE_POOL, index=index
        ),
    )
    for index, name in enumerate(control_planes, start=1)
]
images = hcloud.get_images_output(
    with_selector=f"os=talos,version={cluster_config.talos_version or DEFAULT_TALOS_VERSION}",
    with_architectures=["x86"],
    with_statuses=["available"],
    most_recent=True,
)
secrets = talos.machine.Secrets(
    "secrets",
    talos_version=contract_of(cluster_config.talos_version or DEFAULT_TALOS_VERSION),
    opts=pulumi.ResourceOptions(
        additional_secret_outputs=["machineSecrets", "clientConfiguration"]
    ),
)
servers = [
    *(
        server(
            index,
            naming.ROLE_CONTROL_PLANE,
            naming.CONTROL_PLANE_POOL,
            control_subnet,
            firewalls[naming.ROLE_CONTROL_PLANE],
        )
        for index in range(1, len(addresses) + 1)
    ),
    *(
        server(
            index,
            naming.ROLE_WORKER,
            naming.DEFAULT_WORKER_POOL,
            worker_subnet,
            firewalls[naming.ROLE_WORKER],
        )
        for index in range(1, workers + 1)
    ),
]
public = [ip.ip_address for ip in primary_ips]
# The SDK has a separate class for each use of these credentials.
credentials: Any = secrets.client_configuration
bootstrap = talos.machine.Bootstrap(
    "bootstrap",
    node=addresses[0],
    endpoint=public[0],
    client_configuration=credentials,
    opts=pulumi.ResourceOptions(depends_on=servers[: len(addresses)]),
)
raw = talos.cluster.Kubeconfig(
    "kubeconfig",
    node=addresses[0],
    endpoint=public[0],
    client_configuration=credentials,
    opts=pulumi.ResourceOptions(depends_on=[bootstrap]),
)
kubeconfig: pulumi.Output[str] = pulumi.Output.all(raw.kubeconfig_raw, *public).apply(
    lambda values: wait_for_api(
        external_kubeconfig(
            values[0], cluster, list(zip(control_planes, values[1:], strict=True)), None
        ),
        values[1],
    )
)
in_cluster = pulumi.ResourceOptions(
    provider=kubernetes.Provider("kubernetes", kubeconfig=kubeconfig, cluster_identifier=cluster)
)
cilium = kubernetes.helm.v3.Release(
    "cilium",
    name="cilium",
    namespace="kube-system",
    chart=cluster_config.cilium.chart,
    version=cluster_config.cilium.version or DEFAULT_CILIUM_VERSION,
    values=cilium_values(
        control_plane_count=len(addresses),
        worker_count=workers,
        network_cidr=str(cluster_config.network.cidr),
        pod_cidr=settings["pod_cidr"],
        modes=CiliumModes(encryption="wireguard"),
    ),
    timeout=900,
    atomic=False,
    skip_await=False,
    max_history=10,
    opts=in_cluster,
)
kubernetes.apiextensions.CustomResource(
    "metadata-policy",
    api_version="cilium.io/v2",
    kind="CiliumClusterwideNetworkPolicy",
    metadata={"name": "oxide-metadata-access"},
    spec=metadata_rules()[0],
    opts=pulumi.ResourceOptions.merge(in_cluster, pulumi.ResourceOptions(depends_on=[cilium])),
)
pulumi.export("kubeconfig", pulumi.Output.secret(kubeconfig))
pulumi.export(
    "talosconfig",
    talosconfig(
        cluster_name=cluster,
        client_configuration=secrets.client_configuration,
        endpoints=public,
        parent=secrets,
    ),
)
