"""Recognize and explain an IP address that registry.k8s.io blocks. Such a node runs no pods."""

import re
from contextlib import suppress
from typing import Final, NamedTuple

from .node_api import TalosNode
from .talosctl import NoAnswerError, TalosError

_PROBE_IMAGE: Final = "registry.k8s.io/pause:3.10"
_PULL_TIMEOUT: Final = 10.0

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
    mirror = "use a mirror (docs/talos.md, 'Using a registry mirror')"
    if not address:
        return Explanation(cause, f"give the gateway a different public IP address, or {mirror}")
    if is_autoscaled:
        # The autoscaler's next server would probably get the released address again.
        return Explanation(cause, mirror)
    return Explanation(cause, f"run `oxide replace {node} --new-address`")


def probe(node: TalosNode) -> bool | None:
    """Pull a small image, and return whether the node is blocked. None means unknown."""
    try:
        node.run_once("image", "pull", _PROBE_IMAGE, timeout=_PULL_TIMEOUT)
    except NoAnswerError:
        # Talos 1.13 retries a pull for twenty minutes, and only logs the error meanwhile.
        with suppress(TalosError):
            return is_blocked(node.ask("dmesg")) or None
        return None
    except TalosError as error:
        return is_blocked(error.output) or None
    # Talos skips the pull of an image that it has, so the next probe would always pass.
    with suppress(TalosError):
        node.ask("image", "remove", _PROBE_IMAGE)
    return False


def blocked_reason(node: TalosNode, address: str) -> str:
    """Return the cause and the fix for an error message if the node is blocked, else ""."""
    if not probe(node):
        return ""
    cause, fix = explanation(node.name, address)
    return f"{node.name}: {cause}. To fix that, {fix}"
