"""
Defines the ports of the APIs on the nodes.

KubePrism is the Kubernetes API proxy on every Talos node. Cilium uses it because it replaces
kube-proxy, and so cannot rely on the `kubernetes` Service.
"""

from typing import Final

KUBEPRISM_HOST: Final = "localhost"
"""Host name under which host-network pods reach KubePrism."""

KUBEPRISM_PORT: Final = 7445
TALOS_API_PORT: Final = 50000
KUBERNETES_API_PORT: Final = 6443

WIREGUARD_PORT: Final = 51871
"""UDP port of Cilium's WireGuard between nodes."""
