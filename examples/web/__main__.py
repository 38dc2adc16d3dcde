"""A cluster that serves the apps of a Git repository at https://*.<zone>."""

import pulumi
import pulumi_hcloud as hcloud
import pulumi_kubernetes as kubernetes

import oxide_components as oxide

settings = oxide.load_config()
zone = pulumi.Config("dns").require("zone")
dns_token = pulumi.Config("dns").require_secret("token")
repository = pulumi.Config("flux").require("repository")

cluster = oxide.Cluster("cluster", settings)
for name, value in cluster.outputs.items():
    pulumi.export(name, value)

# The IP address and its DNS record

address = hcloud.PrimaryIp(
    "ingress",
    name=f"{settings.cluster_name}-ingress",
    type="ipv4",
    location=settings.location,  # must be the load balancer's location
    auto_delete=False,  # keeps it when the load balancer is deleted
    delete_protection=True,
    opts=pulumi.ResourceOptions(protect=True),
)
hcloud.ZoneRrset(
    "wildcard",
    zone=zone,
    name="*",
    type="A",
    ttl=300,
    records=[{"value": address.ip_address}],
    opts=pulumi.ResourceOptions(provider=hcloud.Provider("dns", token=dns_token)),
)
pulumi.export("ingressAddress", address.ip_address)

# Helpers for objects in the cluster


def inside(*after):
    return cluster.kubernetes_options.merge(pulumi.ResourceOptions(depends_on=list(after)))


def namespace(name):
    return kubernetes.core.v1.Namespace(name, metadata={"name": name}, opts=inside()).metadata.name


def chart(url, version, into, **values):
    source, _, name = url.rpartition("/")
    oci = url.startswith("oci:")
    return kubernetes.helm.v3.Release(
        name,
        name=name,
        chart=url if oci else name,
        repository_opts=None if oci else {"repo": source},
        version=version,
        namespace=into,
        values=values,
        opts=inside(),
    )


# TLS certificates. Let's Encrypt issues wildcard certificates only through DNS-01 challenges.

manager = chart(
    "https://charts.jetstack.io/cert-manager",
    "v1.21.1",
    namespace("cert-manager"),
    crds={"enabled": True},
    config={"gatewayAPI": {"enabled": True}},
)
webhook = chart(
    "https://charts.hetzner.cloud/cert-manager-webhook-hetzner",
    "0.9.0",
    manager.status.namespace,  # installs it after cert-manager
)
token = kubernetes.core.v1.Secret(
    "dns-token",
    metadata={"name": "hetzner", "namespace": manager.status.namespace},
    string_data={"token": dns_token},
    opts=inside(),
)
solver = {
    "groupName": "acme.hetzner.com",
    "solverName": "hetzner",
    "config": {"tokenSecretKeyRef": {"name": token.metadata.name, "key": "token"}},
}
issuer = kubernetes.apiextensions.CustomResource(
    "letsencrypt",
    api_version="cert-manager.io/v1",
    kind="ClusterIssuer",
    metadata={"name": "letsencrypt"},
    spec={
        "acme": {
            "server": "https://acme-v02.api.letsencrypt.org/directory",
            "privateKeySecretRef": {"name": "letsencrypt"},
            "solvers": [{"dns01": {"webhook": solver}}],
        }
    },
    opts=inside(webhook),
)

# The Gateway. It has its own namespace, because that namespace holds the certificate's key.

edge = namespace("gateway")
gateway = kubernetes.apiextensions.CustomResource(
    "gateway",
    api_version="gateway.networking.k8s.io/v1",
    kind="Gateway",
    metadata={
        "name": "web",
        "namespace": edge,
        "annotations": {"cert-manager.io/cluster-issuer": "letsencrypt"},
    },
    spec={
        "gatewayClassName": "cilium",
        # Cilium copies these annotations to the Gateway's Service.
        "infrastructure": {
            "annotations": {
                "load-balancer.hetzner.cloud/public-net-ipv4": address.id,
                # Notice a crashed node in about 10 seconds instead of 45.
                "load-balancer.hetzner.cloud/health-check-interval": "3s",
                "load-balancer.hetzner.cloud/health-check-timeout": "3s",
                "load-balancer.hetzner.cloud/health-check-retries": "3",
            }
        },
        "listeners": [
            {"name": "http", "protocol": "HTTP", "port": 80},
            {
                "name": "https",
                "protocol": "HTTPS",
                "port": 443,
                "hostname": f"*.{zone}",
                "tls": {"certificateRefs": [{"name": "web-tls"}]},
                "allowedRoutes": {"namespaces": {"from": "All"}},
            },
        ],
    },
    opts=inside(issuer),
)
redirect = {"type": "RequestRedirect", "requestRedirect": {"scheme": "https", "statusCode": 301}}
kubernetes.apiextensions.CustomResource(
    "redirect",
    api_version="gateway.networking.k8s.io/v1",
    kind="HTTPRoute",
    metadata={"name": "redirect", "namespace": edge},
    spec={
        "parentRefs": [{"name": "web", "sectionName": "http"}],
        "rules": [{"filters": [redirect]}],
    },
    opts=inside(gateway),
)

# Flux

flux = "oci://ghcr.io/controlplaneio-fluxcd/charts"
operator = chart(f"{flux}/flux-operator", "0.49.0", namespace("flux-system"))
sync = {
    "kind": "GitRepository",
    "url": repository,
    "ref": "refs/heads/main",
    "path": f"clusters/{settings.cluster_name}",
}
chart(f"{flux}/flux-instance", "0.49.0", operator.status.namespace, instance={"sync": sync})
