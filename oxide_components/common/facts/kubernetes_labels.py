"""
Validates node labels, taints and annotations by Kubernetes' rules, so that mistakes are found
before a kubelet rejects them.
"""

import re
from typing import Final

TAINT_EFFECTS: Final = ("NoSchedule", "PreferNoSchedule", "NoExecute")

MAX_NAME_LENGTH: Final = 63
MAX_PREFIX_LENGTH: Final = 253

_NAME: Final = re.compile(r"[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?")
_PREFIX: Final = re.compile(r"[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*")

_RESERVED_DOMAINS: Final = (".kubernetes.io", ".k8s.io")
_KUBELET_DOMAINS: Final = (".kubelet.kubernetes.io", ".node.kubernetes.io")
_OWNED_LABELS: Final = (
    "kubernetes.io/hostname",
    "kubernetes.io/arch",
    "kubernetes.io/os",
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/os",
)
_KUBELET_LABELS: Final = (
    "beta.kubernetes.io/instance-type",
    "failure-domain.beta.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
    "topology.kubernetes.io/region",
    "topology.kubernetes.io/zone",
)

RESERVED_FIX: Final = (
    "use a label in your own domain or in node.kubernetes.io/; to show a role in `kubectl get "
    "nodes`, set it with `kubectl label`"
)
"""The advice in error messages about a label that a worker's kubelet is not allowed to set."""

CONTROL_PLANE: Final = "node-role.kubernetes.io/control-plane"
"""The key that Kubernetes uses for both the role label and the taint of control plane nodes."""


def qualified_name_problem(key: str) -> str | None:
    """Return why a string is not a valid label, taint or annotation key, or None if it is valid."""
    prefix, slash, name = key.rpartition("/")
    if not name or len(name) > MAX_NAME_LENGTH or not _NAME.fullmatch(name):
        return (
            f"is not a Kubernetes name: its last part must be 1 to {MAX_NAME_LENGTH} letters, "
            "digits, '-', '_' or '.', with a letter or digit at both ends"
        )
    if slash and (len(prefix) > MAX_PREFIX_LENGTH or not _PREFIX.fullmatch(prefix)):
        return "is not a Kubernetes name: the part before '/' must be a lowercase DNS name"
    return None


def is_label_value(value: str) -> bool:
    """Return whether a string is a valid label or taint value. An empty string is valid."""
    return not value or (len(value) <= MAX_NAME_LENGTH and _NAME.fullmatch(value) is not None)


def node_label_problem(key: str) -> str | None:
    """
    Return why a worker's kubelet cannot set the node label `key`, or None if it can.

    The NodeRestriction admission plugin allows kubelets to set only a few labels in the domains
    kubernetes.io and k8s.io.
    """
    if key in _OWNED_LABELS:
        return "is set by the kubelet itself"
    # Prepend a dot, so that one suffix test matches both a domain and its subdomains.
    domain = f".{key.rpartition('/')[0]}"
    is_free = key in _KUBELET_LABELS or domain.endswith(_KUBELET_DOMAINS)
    if is_free or not domain.endswith(_RESERVED_DOMAINS):
        return None
    return "is reserved: NodeRestriction does not allow kubelets to set it"


def taint_effect_problem(effect: str) -> str | None:
    """Return why a string is not a valid taint effect, or None if it is valid."""
    return None if effect in TAINT_EFFECTS else f"is not one of {', '.join(TAINT_EFFECTS)}"


def argument_entries(argument: object) -> list[str]:
    """
    Split the value of a kubelet flag, such as `node-labels`, into its comma-separated entries. The
    value is a string or a list of strings.
    """
    texts = argument if isinstance(argument, list) else [argument]
    entries = [
        entry.strip() for text in texts if isinstance(text, str) for entry in text.split(",")
    ]
    return [entry for entry in entries if entry]


def argument_taints(argument: object) -> list[tuple[str, str, str]]:
    """Parse the kubelet's `register-with-taints` argument into (key, value, effect) tuples."""
    taints = []
    for entry in argument_entries(argument):
        taint, _, effect = entry.rpartition(":")
        key, _, value = taint.partition("=")
        taints.append((key, value, effect))
    return taints
