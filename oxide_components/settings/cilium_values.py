"""What Cilium is told: Helm values that fit Talos at Hetzner, with the user's over them."""

from collections.abc import Mapping
from typing import Any, Final

from oxide_components.facts.hetzner_limits import PRIVATE_NETWORK_MTU
from oxide_components.facts.ports import KUBEPRISM_HOST, KUBEPRISM_PORT
from oxide_components.facts.versions import DEFAULT_CILIUM_VERSION, Minor, parse

from .schema.charts import CiliumModes, Encryption, Hubble

IPSEC_SECRET: Final = "cilium-ipsec-keys"
"""Secret in kube-system with the IPsec keys, under the key `keys`: the chart's default names."""

_CERTIFICATE_JOB: Final = Minor(1, 19)
"""First version whose job for certificates does not wait for Hubble's relay, which waits for them."""

HUBBLE_SECRETS: Final = {
    # A new one begins its three years with the job.
    "cilium-ca": False,
    "hubble-server-certs": True,
    "hubble-relay-client-certs": True,
}
"""Secrets that the chart writes, or the job that it starts: whether they are kept when the job takes over."""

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
    kubeprism_host: str = KUBEPRISM_HOST,
    kubeprism_port: int = KUBEPRISM_PORT,
    user_values: Mapping[str, Any] | None = None,
    version: str = DEFAULT_CILIUM_VERSION,
) -> dict[str, Any]:
    """Helm values for the Cilium chart.

    Args:
        worker_count: Workers that the operator may run on; those with taints of their own do not count.
        network_cidr: Range of the Hetzner network, which native routing reaches without masquerading.
        pod_cidr: Range of all pods, which a tunnel reaches so.
        user_values: Merged over everything else, mapping by mapping; lists are replaced whole.
    """
    native = modes.routing_mode == "native"
    values: dict[str, Any] = {
        "ipam": {"mode": "kubernetes"},
        "k8s": {"requireIPv4PodCIDR": True},
        "kubeProxyReplacement": True,
        "k8sServiceHost": kubeprism_host,
        "k8sServicePort": kubeprism_port,
        # Detection looks at the public interface, whose packets are larger than the private network's.
        "MTU": PRIVATE_NETWORK_MTU,
        "bpf": {
            "masquerade": True,
            # Packets that the kernel encrypts have to pass its own stack.
            **({"hostLegacyRouting": True} if modes.encryption == "ipsec" else {}),
        },
        # Native acceleration fails where the network card lacks XDP.
        "loadBalancer": {"acceleration": "best-effort"},
        # Talos mounts cgroups itself and lets no container load kernel modules.
        "cgroup": {"autoMount": {"enabled": False}, "hostRoot": "/sys/fs/cgroup"},
        "securityContext": {
            "capabilities": {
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
        },
        "operator": {
            # Two replicas never share a node, so on a single one the second would stay pending.
            "replicas": 2 if control_plane_count + worker_count >= 2 else 1,
            "rollOutPods": True,
            "prometheus": {"enabled": True},
        },
        "prometheus": {"enabled": True},
        "envoy": {"rollOutPods": True},
        # Agents read their configuration at start only.
        "rollOutCiliumPods": True,
        "routingMode": modes.routing_mode,
        # Hetzner routes a network through its gateway, so pods cannot be routed to neighbours directly.
        "autoDirectNodeRoutes": False,
        "ipv4NativeRoutingCIDR": network_cidr if native else pod_cidr,
        **({} if native else {"tunnelProtocol": "vxlan"}),
        "encryption": _ENCRYPTION[modes.encryption],
        "hubble": _hubble(modes.hubble),
        # With `auto` the class depends on whether Helm has noticed the definitions yet.
        "gatewayAPI": {
            "enabled": modes.gateway_api,
            "gatewayClass": {"create": "true" if modes.gateway_api else "auto"},
        },
        "egressGateway": {"enabled": modes.egress_gateway},
        "bandwidthManager": {"enabled": modes.bandwidth_manager},
        "nodeIPAM": {"enabled": modes.node_ipam},
    }
    return merge(merge(values, _renewal(modes.hubble, version)), user_values or {})


def merge(base: Mapping[str, Any], over: Mapping[str, Any]) -> dict[str, Any]:
    """Two value trees as one; where both have a mapping they are merged, elsewhere `over` wins."""
    merged = dict(base)
    for key, value in over.items():
        below = merged.get(key)
        if isinstance(below, Mapping) and isinstance(value, Mapping):
            value = merge(below, value)
        merged[key] = value
    return merged


def _hubble(hubble: Hubble) -> Mapping[str, Any]:
    if hubble == "off":
        return {"enabled": False, "relay": {"enabled": False}, "ui": {"enabled": False}}
    return {
        "enabled": True,
        "metrics": {"enabled": list(_HUBBLE_METRICS), "enableOpenMetrics": True},
        "relay": {"enabled": hubble in ("relay", "ui"), "rollOutPods": True},
        "ui": {"enabled": hubble == "ui", "rollOutPods": True},
    }


def _renewal(hubble: Hubble, version: str) -> Mapping[str, Any]:
    """
    Values by which the certificates between Hubble's parts are renewed every four months.

    The chart's own method writes them once, and they end after a year. Before 1.19, Helm waited for the relay before it started the
    job that makes the certificates of the relay.
    """
    chart = parse(version)
    if hubble not in ("relay", "ui") or chart is None or chart.series < _CERTIFICATE_JOB:
        return {}
    return {
        "hubble": {"tls": {"auto": {"method": "cronJob"}}},
        # It has to run wherever the relay may wait for it.
        "certgen": {"tolerations": [{"operator": "Exists"}]},
    }
