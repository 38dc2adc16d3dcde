"""Fragments of Kubernetes objects that several add-ons share."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

import pulumi
import pulumi_kubernetes as kubernetes

from oxide_components.clients.kubernetes.helm_history import NAMESPACE
from oxide_components.common.facts.kubernetes_labels import CONTROL_PLANE
from oxide_components.settings.chart_lists import TOLERATE_CONTROL_PLANES

TOLERATIONS: Final = [TOLERATE_CONTROL_PLANES]
"""Tolerations that allow a pod to run on control planes."""

ON_CONTROL_PLANES: Final = {"nodeSelector": {CONTROL_PLANE: ""}, "tolerations": TOLERATIONS}
"""
Pod spec fields that schedule a pod only on control planes. Add-ons use them because a cluster may
have no workers.
"""

READ: Final = ("get", "list", "watch")
"""The RBAC verbs for read-only access."""


def may(
    verbs: Sequence[str], group: str, *resources: str, names: Sequence[str] = ()
) -> dict[str, Any]:
    """
    Return an RBAC rule that allows `verbs` on the `resources` of an API `group`. If `names` is
    given, the rule applies only to objects with these names.
    """
    rule = {"apiGroups": [group], "resources": list(resources), "verbs": list(verbs)}
    return {**rule, "resourceNames": list(names)} if names else rule


def bound_role(
    name: str,
    metadata: Mapping[str, Any],
    rules: Sequence[Mapping[str, Any]],
    opts: pulumi.ResourceOptions,
    binding_suffix: str = "-binding",
) -> list[pulumi.Resource]:
    """
    Declare an RBAC role, and bind it to the ServiceAccount in kube-system that has the same name as
    the role.

    The role is a Role if `metadata` has a namespace, and a ClusterRole otherwise.
    """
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
    """Return the metadata for an object in kube-system."""
    return {"name": name, "namespace": NAMESPACE, **more}


def fixed_secret(
    name: str, metadata: Mapping[str, Any], texts: Mapping[str, Any], opts: pulumi.ResourceOptions
) -> Any:
    """
    Declare a Kubernetes Secret with the exact name in `metadata`, instead of a name that Pulumi
    generates.

    Two Secrets cannot have the same name, so in a replacement Pulumi deletes the old Secret first.
    Pulumi's Kubernetes SDK encrypts the Secret's data in the Pulumi state.
    """
    opts = pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(delete_before_replace=True))
    return kubernetes.core.v1.Secret(name, metadata=metadata, string_data=texts, opts=opts)


def variables(values: Mapping[str, pulumi.Input[str]]) -> list[dict[str, Any]]:
    """Convert a mapping into a container's `env` list."""
    return [{"name": name, "value": value} for name, value in values.items()]


def id_text(id_: pulumi.Input[int]) -> pulumi.Output[str]:
    """
    Convert a numeric Hetzner ID to a string. Pulumi passes numbers as floats, so a plain `str`
    would give `123.0` instead of `123`.
    """
    return pulumi.Output.from_input(id_).apply(lambda number: str(int(number)))


def options_after(
    opts: pulumi.ResourceOptions, resources: Sequence[pulumi.Input[pulumi.Resource]]
) -> pulumi.ResourceOptions:
    """Return `opts` with an added dependency on `resources`."""
    return pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(depends_on=list(resources)))
