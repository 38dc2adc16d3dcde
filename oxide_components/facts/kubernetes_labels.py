"""Kubernetes' own rules for labels, taints and annotations, checked before a kubelet can refuse them."""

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
    "use a label of your own domain, or node.kubernetes.io/...; roles that only `kubectl get nodes` shows can be set with "
    "`kubectl label`"
)
"""What to do instead of a label that a worker cannot give itself."""

CONTROL_PLANE: Final = "node-role.kubernetes.io/control-plane"
"""Label and taint of control planes."""


def qualified_name_problem(key: str) -> str | None:
    """Why a text is no key of a label, taint or annotation; None if it is one."""
    prefix, slash, name = key.rpartition("/")
    if not name or len(name) > MAX_NAME_LENGTH or not _NAME.fullmatch(name):
        return (
            f"is not a Kubernetes name: its last part is 1 to {MAX_NAME_LENGTH} letters, digits, '-', '_' or '.', "
            "with a letter or digit at both ends"
        )
    if slash and (len(prefix) > MAX_PREFIX_LENGTH or not _PREFIX.fullmatch(prefix)):
        return "is not a Kubernetes name: the part before '/' is a DNS name in lower case"
    return None


def is_label_value(value: str) -> bool:
    """Whether a text is a value of a label or taint, which may be empty."""
    return not value or (len(value) <= MAX_NAME_LENGTH and _NAME.fullmatch(value) is not None)


def node_label_problem(key: str) -> str | None:
    """Why a worker cannot give itself a label; None if it can.

    Workers label their own Node object, and the NodeRestriction admission plugin lets kubelets set labels of Kubernetes' own
    domains only from a short list.
    """
    if key in _OWNED_LABELS:
        return "is set by the kubelet itself"
    # With a dot before it, a domain ends as those below it do.
    domain = f".{key.rpartition('/')[0]}"
    is_free = key in _KUBELET_LABELS or domain.endswith(_KUBELET_DOMAINS)
    if is_free or not domain.endswith(_RESERVED_DOMAINS):
        return None
    return "is reserved: NodeRestriction lets no kubelet set it"


def taint_effect_problem(effect: str) -> str | None:
    """Why a text is no taint effect; None if it is one."""
    return None if effect in TAINT_EFFECTS else f"is not one of {', '.join(TAINT_EFFECTS)}"


def argument_entries(argument: object) -> list[str]:
    """The entries of a kubelet's argument: a text with commas between them, or a list of such texts."""
    texts = argument if isinstance(argument, list) else [argument]
    entries = [one.strip() for text in texts if isinstance(text, str) for one in text.split(",")]
    return [one for one in entries if one]


def argument_taints(argument: object) -> list[tuple[str, str, str]]:
    """Key, value and effect of each taint in a kubelet's argument `register-with-taints`, where they are KEY=VALUE:EFFECT."""
    found = []
    for entry in argument_entries(argument):
        taint, _, effect = entry.rpartition(":")
        key, _, value = taint.partition("=")
        found.append((key, value, effect))
    return found
