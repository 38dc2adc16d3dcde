"""What Oxide knows of Hetzner Cloud without asking it: limits, locations and server types."""

import gzip
from base64 import b64encode
from collections.abc import Iterable
from typing import Final, Literal

Architecture = Literal["x86", "arm"]
"""Architecture of a server and of the image that it boots, in Hetzner's words."""

MAX_SERVERS_PER_NETWORK: Final = 100
MAX_SOURCES_PER_RULE: Final = 100
MAX_RULES_PER_FIREWALL: Final = 50
MAX_RULE_DESCRIPTION: Final = 255

MAX_PLACEMENT_GROUPS: Final = 50
"""Placement groups of one project; each holds ten servers."""

MAX_EFFECTIVE_RULES: Final = 500
"""Effective rules of one firewall: each rule counts once for each of its ranges."""

MIN_CONTROL_PLANE: Final = (2, 4)
"""Cores and GB of memory that a control plane should have for etcd, Kubernetes and Cilium."""

MIN_WORKER: Final = (1, 2)
"""The same for a worker. With less memory, Talos, the kubelet and Cilium leave none for pods."""

SERVICE_LABEL: Final = "hcloud-ccm/service-uid"
"""Label of load balancers that the cloud controller has made (LabelServiceUID in internal/hcops of its source)."""

ZONES: Final[dict[str, str]] = {
    "nbg1": "eu-central",
    "fsn1": "eu-central",
    "hel1": "eu-central",
    "ash": "us-east",
    "hil": "us-west",
    "sin": "ap-southeast",
}
"""Network zone of each location. A network, and so a cluster, lives in one zone."""

USER_DATA_LIMIT = 32 * 1024
"""Hetzner's limit for user_data in bytes."""


def packed(user_data: str) -> str:
    """A machine config that is too long as it is. Talos unpacks base64 of gzip on Hetzner since 1.9."""
    # No time stamp, so that the same config always gives the same text.
    return b64encode(gzip.compress(user_data.encode(), mtime=0)).decode()


PRIVATE_NETWORK_MTU = 1450
"""Hetzner's private networks carry 1450 bytes a packet. The nodes' links and Cilium have to agree on it."""


def server_type_architecture(server_type: str) -> Architecture:
    """Architecture of a server type: `cax` types are Arm, all others x86."""
    return "arm" if server_type.startswith("cax") else "x86"


def alternatives(server_type: str, listed: Iterable[str]) -> tuple[str, ...]:
    """Return the listed types, other than `server_type`, that boot the same image."""
    own = server_type_architecture(server_type)
    return tuple(
        one for one in listed if one != server_type and server_type_architecture(one) == own
    )
