"""The security context that each of Oxide's pods needs."""

from collections.abc import Mapping
from typing import Any

_RESTRICTIONS = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "privileged": None,
    "readOnlyRootFilesystem": True,
    "runAsNonRoot": True,
    "seccompProfile": {"type": "RuntimeDefault"},
}


def missing_restrictions(pod_spec: Mapping[str, Any]) -> list[str]:
    (container,) = pod_spec["containers"]
    context = pod_spec["securityContext"] | container["securityContext"]
    return [key for key, value in _RESTRICTIONS.items() if context.get(key) != value]
