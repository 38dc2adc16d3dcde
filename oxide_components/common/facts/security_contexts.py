"""Security contexts of the pods that Oxide creates."""

from typing import Final

CONFINED: Final = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "readOnlyRootFilesystem": True,
}
"""Security context for a container that needs no privileges."""

UNPRIVILEGED: Final = {"runAsUser": 65534, "seccompProfile": {"type": "RuntimeDefault"}}
"""Security context for a pod that needs no privileges."""
