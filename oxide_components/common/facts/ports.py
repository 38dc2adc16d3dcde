"""
Defines the ports of the APIs on the nodes.

KubePrism is the Kubernetes API proxy on every Talos node. Cilium reaches the API through KubePrism:
Cilium replaces kube-proxy, so the `kubernetes` Service does not work until Cilium itself is
running.
"""

from typing import Final

KUBEPRISM_HOST: Final = "localhost"
"""Host name under which host-network pods reach KubePrism."""

KUBEPRISM_PORT: Final = 7445
TALOS_API_PORT: Final = 50000
KUBERNETES_API_PORT: Final = 6443

WIREGUARD_PORT: Final = 51871
"""UDP port of Cilium's WireGuard between nodes."""
