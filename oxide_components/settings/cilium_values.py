"""
Builds Cilium's Helm values for Talos on Hetzner, and merges the user's values into them.

Cilium reaches the Kubernetes API through KubePrism, Talos' load balancer on each node, at
`localhost:7445`. `KUBEPRISM_HOST` and `KUBEPRISM_PORT` become the values `k8sServiceHost` and
`k8sServicePort`. `checks/helm_values` rejects user values that change them.
"""

from collections.abc import Mapping
from typing import Any, Final

from oxide_components.common.facts.hetzner_limits import PRIVATE_NETWORK_MTU
from oxide_components.common.facts.ports import KUBEPRISM_HOST, KUBEPRISM_PORT
from oxide_components.common.facts.versions import DEFAULT_CILIUM_VERSION, Minor, parse

from .schema.charts import CiliumModes, Encryption, Hubble

IPSEC_SECRET: Final = "cilium-ipsec-keys"
"""The name of the kube-system Secret with the IPsec keys. It is the chart's default."""

_CERTIFICATE_JOB: Final = Minor(1, 19)
"""
The first Cilium version in which a job can create Hubble's TLS certificates.

In older charts, the job is a hook. With Helm's own wait, it starts only after Hubble Relay, while
the relay waits for the job's certificates.
"""

HUBBLE_SECRETS: Final = {
    # Helm deletes this Secret, so that the certificate job creates a new CA that is valid for three
    # years.
    "cilium-ca": False,
    "hubble-server-certs": True,
    "hubble-relay-client-certs": True,
}
"""
Maps the name of each of Hubble's TLS Secrets to whether Helm must keep it. This matters when an
upgrade switches from certificates that Helm creates to those of Cilium's certificate job.
"""

_ENCRYPTION: Final[Mapping[Encryption, Mapping[str, Any]]] = {
    "none": {"enabled": False},
    "wireguard": {"enabled": True, "type": "wireguard"},
    "ipsec": {
        "enabled": True,
        "type": "ipsec",
        "ipsec": {"secretName": IPSEC_SECRET, "keyFile": "keys"},
    },
}

_HUBBLE_METRICS: Final = (
    "dns",
    "drop",
    "tcp",
    "flow",
    "port-distribution",
    "icmp",
    "httpV2:exemplars=true;labelsContext=source_ip,source_namespace,source_workload,destination_ip,"
    "destination_namespace,destination_workload,traffic_direction",
)


def cilium_values(
    *,
    control_plane_count: int,
    worker_count: int,
    network_cidr: str,
    pod_cidr: str,
    modes: CiliumModes,
    user_values: Mapping[str, Any] | None = None,
    version: str = DEFAULT_CILIUM_VERSION,
) -> dict[str, Any]:
    """
    Return the Helm values for the Cilium chart.

    Args:
        worker_count: The number of untainted workers, on which Cilium's operator can run.
        network_cidr: The CIDR of the Hetzner network. With native routing, traffic to it is not
            masqueraded.
        pod_cidr: The pod CIDR. In tunnel mode, traffic to it is not masqueraded.
        user_values: Helm values to deep-merge into the result. Lists are replaced, not merged.
    """
    encryption = modes.encryption or "none"
    values: dict[str, Any] = {
        "ipam": {"mode": "kubernetes"},
        "k8s": {"requireIPv4PodCIDR": True},
        "kubeProxyReplacement": True,
        # Without kube-proxy, the API's Service works only once Cilium runs. KubePrism does not need
        # it, and `components/machine_config/documents` enables it on the same port.
        "k8sServiceHost": KUBEPRISM_HOST,
        "k8sServicePort": KUBEPRISM_PORT,
        # Autodetection would use the public interface, whose MTU is larger than the private
        # network's.
        "MTU": PRIVATE_NETWORK_MTU,
        "bpf": _bpf(encryption),
        # Native acceleration fails where the network card lacks XDP. With XDP, a request that one
        # node forwards to another bypasses the encryption.
        "loadBalancer": {"acceleration": "best-effort" if encryption == "none" else "disabled"},
        # Talos mounts cgroups itself.
        "cgroup": {"autoMount": {"enabled": False}, "hostRoot": "/sys/fs/cgroup"},
        "securityContext": {"capabilities": _capabilities()},
        "operator": {
            # The replicas have anti-affinity, so a second one would stay pending on a single node.
            "replicas": 2 if control_plane_count + worker_count >= 2 else 1,
            "rollOutPods": True,
            "prometheus": {"enabled": True},
        },
        "prometheus": {"enabled": True},
        "envoy": {"rollOutPods": True},
        # Restart the agents when their configuration changes, because they read it only at startup.
        "rollOutCiliumPods": True,
        "routingMode": modes.routing_mode,
        # Hetzner networks are layer 3: nodes reach each other only through the gateway.
        "autoDirectNodeRoutes": False,
        **_routing(modes, network_cidr, pod_cidr),
        "encryption": _ENCRYPTION[encryption],
        "hubble": _hubble(modes.hubble),
        # With `auto`, the GatewayClass would depend on whether Helm has discovered the CRDs yet.
        "gatewayAPI": {
            "enabled": modes.gateway_api,
            "gatewayClass": {"create": "true" if modes.gateway_api else "auto"},
        },
        "egressGateway": {"enabled": modes.egress_gateway},
        "bandwidthManager": {"enabled": modes.bandwidth_manager},
        "nodeIPAM": {"enabled": modes.node_ipam},
    }
    values = merge(values, _certificate_renewal(modes.hubble, version))
    return merge(values, user_values or {})


def merge(base: Mapping[str, Any], over: Mapping[str, Any]) -> dict[str, Any]:
    """Deep-merge `over` into a copy of `base`. Mappings are merged; other values are replaced."""
    merged = dict(base)
    for key, value in over.items():
        base_value = merged.get(key)
        if isinstance(base_value, Mapping) and isinstance(value, Mapping):
            value = merge(base_value, value)
        merged[key] = value
    return merged


def _bpf(encryption: Encryption) -> Mapping[str, Any]:
    if encryption == "ipsec":
        # IPsec packets must pass through the kernel's network stack.
        return {"masquerade": True, "hostLegacyRouting": True}
    return {"masquerade": True}


def _capabilities() -> Mapping[str, list[str]]:
    """Omit SYS_MODULE, which Talos denies."""
    return {
        "ciliumAgent": [
            "CHOWN",
            "KILL",
            "NET_ADMIN",
            "NET_RAW",
            "IPC_LOCK",
            "SYS_ADMIN",
            "SYS_RESOURCE",
            "DAC_OVERRIDE",
            "FOWNER",
            "SETGID",
            "SETUID",
        ],
        "cleanCiliumState": ["NET_ADMIN", "SYS_ADMIN", "SYS_RESOURCE"],
    }


def _routing(modes: CiliumModes, network_cidr: str, pod_cidr: str) -> Mapping[str, Any]:
    if modes.routing_mode == "native":
        return {"ipv4NativeRoutingCIDR": network_cidr}
    return {"ipv4NativeRoutingCIDR": pod_cidr, "tunnelProtocol": "vxlan"}


def _hubble(hubble: Hubble) -> Mapping[str, Any]:
    if hubble == "off":
        return {"enabled": False, "relay": {"enabled": False}, "ui": {"enabled": False}}
    return {
        "enabled": True,
        "metrics": {"enabled": list(_HUBBLE_METRICS), "enableOpenMetrics": True},
        "relay": {"enabled": hubble in ("relay", "ui"), "rollOutPods": True},
        "ui": {"enabled": hubble == "ui", "rollOutPods": True},
    }


def _certificate_renewal(hubble: Hubble, version: str) -> Mapping[str, Any]:
    """
    Return the Helm values for a CronJob that renews Hubble's TLS certificates every four months.

    By default, the chart creates the certificates once, and they expire after a year.
    """
    chart = parse(version)
    if hubble not in ("relay", "ui") or chart is None or chart.series < _CERTIFICATE_JOB:
        return {}
    return {
        "hubble": {"tls": {"auto": {"method": "cronJob"}}},
        # Tolerate all taints: the job must be schedulable wherever the relay is.
        "certgen": {"tolerations": [{"operator": "Exists"}]},
    }
