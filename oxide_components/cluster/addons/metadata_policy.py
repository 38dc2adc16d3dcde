"""The Cilium network policy that blocks pods from Hetzner's metadata service."""

from collections.abc import Mapping, Sequence
from itertools import product
from typing import Any, Final

METADATA_ADDRESS: Final = "169.254.169.254/32"
"""
The address of Hetzner's metadata service. The service returns a server's user data, which is its
machine config, including all secrets.
"""

_NAMESPACE_KEY: Final = "k8s:io.kubernetes.pod.namespace"

type Literals = frozenset[tuple[str, str]]


def metadata_rules(exceptions: Sequence[Mapping[str, Any]] = ()) -> list[dict[str, Any]]:
    """
    Return the CiliumClusterwideNetworkPolicy rules that block pods from Hetzner's metadata service.

    `exceptions` lists the pods that keep access. Each entry is a mapping with a `namespace` and
    optional pod `labels`. In Cilium, a deny rule overrides every allow rule, so these pods cannot
    get an allow rule, and are excluded from the deny rules' selectors instead. The rules disable
    Cilium's default deny, so other traffic is unaffected. They do not apply to pods on the host
    network.

    New pods are blocked from their first packet, even on a new node, because the Cilium agent loads
    all policies before it gives a pod a network (InitRestore in daemon/cmd/endpoint_restore.go of
    cilium/cilium). Running pods are blocked once the agent has regenerated their endpoints. That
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

    Each selector is a set of (key, value) labels, and matches the pods that have none of them. The
    namespace counts as a label.

    For example, the exception "namespace a, app=b" needs two selectors: "namespace is not a" and
    "app is not b". With several exceptions, there is one selector for each way to pick one label
    from every exception. A selector that is a superset of another one matches no additional pods,
    and is dropped.
    """
    choices = [
        [
            (_NAMESPACE_KEY, str(access["namespace"])),
            *((f"k8s:{key}", str(value)) for key, value in (access.get("labels") or {}).items()),
        ]
        for access in exceptions
    ]
    selectors: set[Literals] = {frozenset(choice) for choice in product(*choices)}
    minimal = [
        selector for selector in selectors if not any(other < selector for other in selectors)
    ]
    return sorted(minimal, key=sorted)


def _selector(excluded: Literals) -> dict[str, Any]:
    # Match only pods. Cilium's own endpoints, such as the Gateway's Envoy, have no namespace.
    expressions: list[dict[str, Any]] = [{"key": _NAMESPACE_KEY, "operator": "Exists"}]
    for key in sorted({key for key, _ in excluded}):
        values = sorted(value for name, value in excluded if name == key)
        expressions.append({"key": key, "operator": "NotIn", "values": values})
    return {"matchExpressions": expressions}
