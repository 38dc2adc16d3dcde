"""What keeps pods from Hetzner's metadata service."""

from collections.abc import Mapping, Sequence
from itertools import product
from typing import Any, Final

METADATA_ADDRESS: Final = "169.254.169.254/32"
"""Hetzner's metadata service, which hands out a server's machine config with all its secrets."""

_NAMESPACE_KEY: Final = "k8s:io.kubernetes.pod.namespace"

Literals = frozenset[tuple[str, str]]


def metadata_rules(exceptions: Sequence[Mapping[str, Any]] = ()) -> list[dict[str, Any]]:
    """The rules of CiliumClusterwideNetworkPolicies that keep pods from the metadata service.

    An exception is a mapping with `namespace` and, optionally, `labels` that its pods carry.
    A deny rule beats every allow rule, so pods that may read it are left out by the selectors. Nothing else is denied: the
    rules switch the default deny off, which a policy otherwise brings with it. Pods in the host's network are not covered.

    A pod that starts later is covered from its first packet on, also on a new node: Cilium's agent gives it no network before it has all
    policies (InitRestore in daemon/cmd/endpoint_restore.go of cilium/cilium). One that runs already is covered when the agent has rebuilt
    its network, which takes seconds, while the agent itself starts half a minute.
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
    """The pods outside all exceptions, as label pairs to exclude: one selector per element.

    A selector can only say "and". A pod is outside an exception if its namespace or one of its labels differs, so every choice of
    one difference per exception is a selector; choices that contain another choice select nothing new.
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
    # Only pods have a namespace; Cilium's own endpoints, such as the Gateway's Envoy, have none.
    expressions: list[dict[str, Any]] = [{"key": _NAMESPACE_KEY, "operator": "Exists"}]
    for key in sorted({key for key, _ in excluded}):
        values = sorted(value for name, value in excluded if name == key)
        expressions.append({"key": key, "operator": "NotIn", "values": values})
    return {"matchExpressions": expressions}
