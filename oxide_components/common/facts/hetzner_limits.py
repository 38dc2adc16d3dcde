"""Static data about Hetzner Cloud: its limits, locations and server types."""

import gzip
from base64 import b64encode
from collections.abc import Iterable
from typing import Final, Literal

Architecture = Literal["x86", "arm"]
"""The CPU architecture of a server or an image, as Hetzner names it."""

MAX_SERVERS_PER_NETWORK: Final = 100
MAX_SOURCES_PER_RULE: Final = 100
MAX_FIREWALLS_PER_SERVER: Final = 5

MAX_RULES_PER_FIREWALL: Final = 50
MAX_RULE_DESCRIPTION: Final = 255

MAX_PLACEMENT_GROUPS: Final = 50
"""
The maximum number of placement groups in one Hetzner project. Each group holds up to ten servers.
"""

MAX_EFFECTIVE_RULES: Final = 500
"""
The maximum number of "effective rules" in one Hetzner firewall. Hetzner counts a rule once for each
of its CIDRs.
"""

MIN_CONTROL_PLANE: Final = (2, 4)
"""
The minimum (CPU cores, GB of memory) that a control plane should have to run etcd, Kubernetes and
Cilium.
"""

MIN_WORKER: Final = (1, 2)
"""
The minimum (CPU cores, GB of memory) that a worker needs to run pods in addition to Talos, the
kubelet and Cilium.
"""

SERVICE_LABEL: Final = "hcloud-ccm/service-uid"
"""
The label that Hetzner's cloud controller puts on the load balancers that it creates for Services.
The controller's source calls it `LabelServiceUID`.
"""

BALANCER_NAME: Final = "load-balancer.hetzner.cloud/name"
"""The Service annotation by which the controller finds a load balancer if none has its UID."""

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
    """
    Compress a server's user data with gzip, and encode it as Base64. On Hetzner, Talos 1.9 and
    newer decode this format.
    """
    # Omit the timestamp, so that the same config always gives the same result.
    return b64encode(gzip.compress(user_data.encode(), compresslevel=9, mtime=0)).decode()


PRIVATE_NETWORK_MTU = 1450
"""The MTU of Hetzner's private networks. The nodes' interfaces and Cilium must both use it."""


def server_type_architecture(server_type: str) -> Architecture:
    """Return the architecture of a server type: `cax` types are Arm, all others x86."""
    return "arm" if server_type.startswith("cax") else "x86"


def alternatives(server_type: str, listed: Iterable[str]) -> tuple[str, ...]:
    """
    Return the server types in `listed` that have the same CPU architecture as `server_type`.
    `server_type` itself is left out.
    """
    own = server_type_architecture(server_type)
    return tuple(
        candidate
        for candidate in listed
        if candidate != server_type and server_type_architecture(candidate) == own
    )
