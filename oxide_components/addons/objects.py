"""Parts of Kubernetes objects that several add-ons have."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

import pulumi
import pulumi_kubernetes as kubernetes

from oxide_components.facts.kubernetes_labels import CONTROL_PLANE
from oxide_components.kubernetes.helm_history import NAMESPACE

TOLERATIONS: Final = [{"key": CONTROL_PLANE, "operator": "Exists", "effect": "NoSchedule"}]
"""Let a pod run on control planes, too."""

ON_CONTROL_PLANES: Final = {"nodeSelector": {CONTROL_PLANE: ""}, "tolerations": TOLERATIONS}
"""Has a pod run on control planes, because there may be no other node."""

CONFINED: Final = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "readOnlyRootFilesystem": True,
}
"""Security context of a container that needs no rights on its node."""

UNPRIVILEGED: Final = {"runAsUser": 65534, "seccompProfile": {"type": "RuntimeDefault"}}
"""The same of its pod."""

READ: Final = ("get", "list", "watch")
"""What a program may do with objects that it only looks at."""


def may(
    verbs: Sequence[str], group: str, *resources: str, names: Sequence[str] = ()
) -> dict[str, Any]:
    """A rule of a role: what it may do with these resources of an API group, or only with those of these names."""
    rule = {"apiGroups": [group], "resources": list(resources), "verbs": list(verbs)}
    return {**rule, "resourceNames": list(names)} if names else rule


def bound_role(
    name: str,
    metadata: Mapping[str, Any],
    rules: Sequence[Mapping[str, Any]],
    opts: pulumi.ResourceOptions,
    binding_suffix: str = "-binding",
) -> list[pulumi.Resource]:
    """Declare a role and its binding to the service account of the same name; for the whole cluster, unless `metadata` has a namespace."""
    rbac = kubernetes.rbac.v1
    kind, role, bind = "ClusterRole", rbac.ClusterRole, rbac.ClusterRoleBinding
    if "namespace" in metadata:
        kind, role, bind = "Role", rbac.Role, rbac.RoleBinding
    reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": kind, "name": metadata["name"]}
    account = {"kind": "ServiceAccount", **named(metadata["name"])}
    binding = f"{name}{binding_suffix}"
    return [
        role(name, metadata=metadata, rules=rules, opts=opts),
        bind(binding, metadata=metadata, role_ref=reference, subjects=[account], opts=opts),
    ]


def named(name: str, **more: Any) -> dict[str, Any]:
    """Metadata of an object in the namespace of all add-ons."""
    return {"name": name, "namespace": NAMESPACE, **more}


def fixed_secret(
    name: str, metadata: Mapping[str, Any], texts: Mapping[str, Any], opts: pulumi.ResourceOptions
) -> Any:
    """Declare a Secret whose name is fixed, so that a new one cannot stand beside the old one. The SDK has the state encrypt it."""
    opts = pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(delete_before_replace=True))
    return kubernetes.core.v1.Secret(name, metadata=metadata, string_data=texts, opts=opts)


def variables(values: Mapping[str, pulumi.Input[str]]) -> list[dict[str, Any]]:
    """The `env` of a container."""
    return [{"name": name, "value": value} for name, value in values.items()]


def id_text(id_: pulumi.Input[int]) -> pulumi.Output[str]:
    """An id of Hetzner as a text. The engine's numbers are all floats."""
    return pulumi.Output.from_input(id_).apply(lambda number: str(int(number)))


def options_after(
    opts: pulumi.ResourceOptions, resources: Sequence[pulumi.Input[pulumi.Resource]]
) -> pulumi.ResourceOptions:
    """The same options for what waits for these resources."""
    return pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(depends_on=list(resources)))
