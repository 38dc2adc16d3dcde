"""Static data about Hetzner Cloud: its limits, locations and server types."""

import gzip
from base64 import b64encode
from collections.abc import Iterable
from typing import Final, Literal

Architecture = Literal["x86", "arm"]
"""The CPU architecture of a server or an image, as Hetzner names it."""

MAX_SERVERS_PER_NETWORK: Final = 100
MAX_SOURCES_PER_RULE: Final = 100
MAX_RULES_PER_FIREWALL: Final = 50
MAX_RULE_DESCRIPTION: Final = 255

MAX_PLACEMENT_GROUPS: Final = 50
"""The most placement groups in one Hetzner project. Each holds ten servers."""

MAX_EFFECTIVE_RULES: Final = 500
"""The most effective rules in one firewall. A rule counts once for each of its CIDRs."""

MIN_CONTROL_PLANE: Final = (2, 4)
"""Cores and GB of memory that a control plane should have for etcd, Kubernetes and Cilium."""

MIN_WORKER: Final = (1, 2)
"""The cores and GB of memory that a worker needs to run pods besides Talos, kubelet and Cilium."""

SERVICE_LABEL: Final = "hcloud-ccm/service-uid"
"""
The label on load balancers that the cloud controller creates (`LabelServiceUID` in its source).
"""

ZONES: Final[dict[str, str]] = {
    "nbg1": "eu-central",
    "fsn1": "eu-central",
    "hel1": "eu-central",
    "ash": "us-east",
    "hil": "us-west",
    "sin": "ap-southeast",
}
"""The network zone of each location. A network, and therefore a cluster, is in a single zone."""

USER_DATA_LIMIT = 32 * 1024
"""Hetzner's limit for user_data in bytes."""


def packed(user_data: str) -> str:
    """Compress user data with gzip and base64, which Talos 1.9 and newer decode on Hetzner."""
    # Omit the timestamp, so that the same config always gives the same result.
    return b64encode(gzip.compress(user_data.encode(), mtime=0)).decode()


PRIVATE_NETWORK_MTU = 1450
"""The MTU of Hetzner's private networks. The nodes' interfaces and Cilium must both use it."""


def server_type_architecture(server_type: str) -> Architecture:
    """Return the architecture of a server type: `cax` types are Arm, all others x86."""
    return "arm" if server_type.startswith("cax") else "x86"


def alternatives(server_type: str, listed: Iterable[str]) -> tuple[str, ...]:
    """Return the listed types that have the architecture of `server_type`, except that type."""
    own = server_type_architecture(server_type)
    return tuple(
        one for one in listed if one != server_type and server_type_architecture(one) == own
    )
