"""Recognize and explain an IP address that registry.k8s.io blocks. Such a node runs no pods."""

import re
from typing import Final, NamedTuple

# containerd names the URL that answered, which may be a backend to which the registry redirects.
_FORBIDDEN: Final = re.compile(
    r"https://(registry\.k8s\.io|[\w-]+\.pkg\.dev/v2/k8s-artifacts-prod)/\S*: 403\b"
)


class Explanation(NamedTuple):
    """The cause and the fix, as in a finding: both follow the name of the node."""

    cause: str
    fix: str


def is_blocked(pull_error: str) -> bool:
    """
    Return whether an error of Talos or the kubelet shows a 403 from registry.k8s.io.

    Other registries and mirrors do not count, because they also send a 403 for a private image.
    """
    return _FORBIDDEN.search(pull_error) is not None


def explanation(node: str, address: str, *, is_autoscaled: bool = False) -> Explanation:
    """Explain the 403. `address` is the node's public IPv4 address, or "" if it has none."""
    blocked = f"its IP address {address}" if address else "the IP address of its NAT gateway"
    cause = f"registry.k8s.io blocks {blocked} (403 Forbidden), so it cannot pull images"
    mirror = "use a mirror (docs/recipes.md, 'Registry mirrors')"
    if not address:
        return Explanation(cause, f"give the gateway a different public IP address, or {mirror}")
    if is_autoscaled:
        # The autoscaler's next server would probably get the released address again.
        return Explanation(cause, mirror)
    return Explanation(cause, f"run `oxide replace {node} --new-address`")
