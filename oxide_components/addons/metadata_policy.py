"""The Cilium network policy that blocks pods from Hetzner's metadata service."""

from collections.abc import Mapping, Sequence
from itertools import product
from typing import Any, Final

METADATA_ADDRESS: Final = "169.254.169.254/32"
"""Hetzner's metadata service, which serves a server's machine config with all its secrets."""

_NAMESPACE_KEY: Final = "k8s:io.kubernetes.pod.namespace"

Literals = frozenset[tuple[str, str]]


def metadata_rules(exceptions: Sequence[Mapping[str, Any]] = ()) -> list[dict[str, Any]]:
    """Return the CiliumClusterwideNetworkPolicy rules that block the metadata service.

    Each exception is a mapping with a `namespace` and optional pod `labels`. A deny rule overrides
    every allow rule, so exceptions are excluded from the selectors instead. The rules disable
    default deny, so other traffic is unaffected. They do not cover pods on the host network.

    New pods are covered from their first packet, even on a new node, because the Cilium agent loads
    all policies before it gives a pod a network (InitRestore in daemon/cmd/endpoint_restore.go of
    cilium/cilium). Running pods are covered once the agent has regenerated their endpoints. That
    takes seconds, or up to half a minute while the agent starts.
    """
    return [
        {
            "description": "Keeps pods from the cloud's metadata service.",
            "endpointSelector": _selector(excluded),
            "enableDefaultDeny": {"egress": False, "ingress": False},
            "egressDeny": [{"toCIDR": [METADATA_ADDRESS]}],
        }
        for excluded in protected_selectors(exceptions)
    ]


def protected_selectors(exceptions: Sequence[Mapping[str, Any]]) -> list[Literals]:
    """
    Return label selectors that together match all pods except those in `exceptions`.

    Each selector is a set of (key, value) labels that a pod must not have. A pod is outside one
    exception if its namespace or any one label differs, but a selector cannot express OR. So there
    is one selector for each way to pick one namespace or label from every exception. A selector
    that is a superset of another is redundant, and is dropped.
    """
    choices = [
        [
            (_NAMESPACE_KEY, str(access["namespace"])),
            *((f"k8s:{key}", str(value)) for key, value in (access.get("labels") or {}).items()),
        ]
        for access in exceptions
    ]
    selectors: set[Literals] = {frozenset(choice) for choice in product(*choices)}
    minimal = [one for one in selectors if not any(other < one for other in selectors)]
    return sorted(minimal, key=sorted)


def _selector(excluded: Literals) -> dict[str, Any]:
    # Match only pods. Cilium's own endpoints, such as the Gateway's Envoy, have no namespace.
    expressions: list[dict[str, Any]] = [{"key": _NAMESPACE_KEY, "operator": "Exists"}]
    for key in sorted({key for key, _ in excluded}):
        values = sorted(value for name, value in excluded if name == key)
        expressions.append({"key": key, "operator": "NotIn", "values": values})
    return {"matchExpressions": expressions}
