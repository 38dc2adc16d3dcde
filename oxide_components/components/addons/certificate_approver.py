"""Deploy kubelet-serving-cert-approver, which approves the kubelets' serving certificates."""

from typing import Any, Final

import pulumi
import pulumi_kubernetes as kubernetes

from oxide_components.cluster.addons.cloud_controller import UNINITIALISED
from oxide_components.common.facts.naming import CERTIFICATE_APPROVER
from oxide_components.common.facts.security_contexts import CONFINED, UNPRIVILEGED
from oxide_components.common.facts.versions import CERTIFICATE_APPROVER_IMAGE

from .objects import READ, TOLERATIONS, bound_role, may, named
from .rollouts import Rollouts

NAME: Final = CERTIFICATE_APPROVER
"""The name that all Kubernetes objects of kubelet-serving-cert-approver share."""

_LABELS: Final = {"app.kubernetes.io/name": NAME}

RULES: Final = [
    may(READ, "certificates.k8s.io", "certificatesigningrequests"),
    may(["update"], "certificates.k8s.io", "certificatesigningrequests/approval"),
    # Allow only this signer. Approving others could let any client become a node.
    may(["approve"], "certificates.k8s.io", "signers", names=["kubernetes.io/kubelet-serving"]),
    may(["create"], "authorization.k8s.io", "subjectaccessreviews"),
    may(["create", "patch"], "", "events"),
]


def certificate_approver(
    name: str, rollouts: Rollouts, opts: pulumi.ResourceOptions
) -> list[pulumi.Resource]:
    """
    Declare the Deployment, ServiceAccount and RBAC objects of kubelet-serving-cert-approver in
    kube-system.

    The approver has an effect only if the kubelets are configured to request serving certificates
    (`ClusterArgs.kubelet_serving_certificates`). There is no upstream Helm chart, so these objects
    follow the manifests in deploy/ of alex1989hu/kubelet-serving-cert-approver.
    """
    here = named(NAME, labels=_LABELS)
    everywhere = {"name": NAME, "labels": _LABELS}
    template = {"metadata": {"labels": _LABELS}, "spec": _pod()}
    return [
        kubernetes.core.v1.ServiceAccount(f"{name}-serviceaccount", metadata=here, opts=opts),
        *bound_role(f"{name}-clusterrole", everywhere, RULES, opts, binding_suffix="binding"),
        rollouts.deployment(
            f"{name}-deployment",
            metadata=here,
            spec={"replicas": 1, "selector": {"matchLabels": _LABELS}, "template": template},
            opts=opts,
        ),
    ]


def _pod() -> dict[str, Any]:
    own_namespace = {"fieldRef": {"fieldPath": "metadata.namespace"}}
    container = {
        "name": "approver",
        "image": CERTIFICATE_APPROVER_IMAGE,
        "args": ["serve"],
        "env": [{"name": "NAMESPACE", "valueFrom": own_namespace}],
        "ports": [{"name": "health", "containerPort": 8080}],
        "startupProbe": {"httpGet": {"path": "/healthz", "port": "health"}, "failureThreshold": 30},
        "livenessProbe": {"httpGet": {"path": "/healthz", "port": "health"}},
        "readinessProbe": {"httpGet": {"path": "/readyz", "port": "health"}},
        "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"memory": "32Mi"}},
        "securityContext": {**CONFINED, "runAsNonRoot": True},
    }
    return {
        "serviceAccountName": NAME,
        "priorityClassName": "system-cluster-critical",
        "securityContext": {**UNPRIVILEGED, "runAsGroup": 65534},
        # `kubectl logs` needs the approver, also to show why the cloud controller is failing.
        "tolerations": [
            *TOLERATIONS,
            {"key": UNINITIALISED, "operator": "Exists", "effect": "NoSchedule"},
        ],
        "containers": [container],
    }
