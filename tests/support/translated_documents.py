"""Documents of a newer Talos config contract, and the patches that Oxide translates them to."""

from typing import Any

from tests.support.patch_settings import document

CONTROL_PLANE = "node-role.kubernetes.io/control-plane"
WEBHOOK = {"name": "hook", "type": "Webhook", "webhook": {"timeout": "3s"}}

TRANSLATED: list[tuple[dict[str, Any], dict[str, Any]]] = [
    (
        document("KubeletConfig", config={"maxPods": 90}, extraArgs={"v": "4"}),
        {"machine": {"kubelet": {"extraConfig": {"maxPods": 90}, "extraArgs": {"v": "4"}}}},
    ),
    (
        document("KubeNodeConfig", labels={CONTROL_PLANE: "", "a": "b"}, annotations={"c": "d"}),
        {"machine": {"nodeLabels": {"a": "b"}, "nodeAnnotations": {"c": "d"}}},
    ),
    (
        document("KubeNodeConfig", taints={CONTROL_PLANE: {"$patch": "delete"}}),
        {"cluster": {"allowSchedulingOnControlPlanes": True}},
    ),
    (
        document("KubeAPIServerConfig", certExtraSANs=["k.example.com"], env={"A": "b"}),
        {"cluster": {"apiServer": {"certSANs": ["k.example.com"], "env": {"A": "b"}}}},
    ),
    (
        document("KubeSchedulerConfig", enabled=False, extraArgs={"v": "2"}),
        {
            "machine": {"controlPlane": {"scheduler": {"disabled": True}}},
            "cluster": {"scheduler": {"extraArgs": {"v": "2"}}},
        },
    ),
    (
        document("KubeControllerManagerConfig", resources={"requests": {"cpu": "1"}}),
        {"cluster": {"controllerManager": {"resources": {"requests": {"cpu": "1"}}}}},
    ),
    (
        document("KubeAdmissionControlConfig", name="PodSecurity", **{"$patch": "delete"}),
        {
            "cluster": {
                "apiServer": {"admissionControl": [{"name": "PodSecurity", "$patch": "delete"}]}
            }
        },
    ),
    (
        document(
            "KubeAdmissionControlConfig",
            name="PodSecurity",
            configuration={"exemptions": {"namespaces": ["kube-system", "storage"]}},
        ),
        {
            "cluster": {
                "apiServer": {
                    "admissionControl": [
                        {
                            "name": "PodSecurity",
                            "configuration": {"exemptions": {"namespaces": ["storage"]}},
                        }
                    ]
                }
            }
        },
    ),
    (
        document("KubeAuthorizerConfig", **WEBHOOK),
        {"cluster": {"apiServer": {"authorizationConfig": [WEBHOOK]}}},
    ),
    (
        document("KubeAuditPolicyConfig", configuration={"kind": "Policy"}),
        {"cluster": {"apiServer": {"auditPolicy": {"kind": "Policy"}}}},
    ),
    (
        document("KubeCredentialProviderConfig", configuration={"providers": []}),
        {"machine": {"kubelet": {"credentialProviderConfig": {"providers": []}}}},
    ),
    (
        document("KubeNetworkConfig", dnsDomain="prod.local"),
        {"cluster": {"network": {"dnsDomain": "prod.local"}}},
    ),
    (
        document("KubeTalosAPIAccessConfig", allowedRoles=["os:reader"]),
        {
            "machine": {
                "features": {
                    "kubernetesTalosAPIAccess": {"enabled": True, "allowedRoles": ["os:reader"]}
                }
            }
        },
    ),
    (
        document("DiscoveryServiceConfig", name="default", endpoint="https://d.example.com/"),
        {
            "cluster": {
                "discovery": {"registries": {"service": {"endpoint": "https://d.example.com/"}}}
            }
        },
    ),
    (
        document("DiscoveryServiceConfig", name="default", **{"$patch": "delete"}),
        {"cluster": {"discovery": {"enabled": False}}},
    ),
    (
        document("ResolverConfig", hostDNS={"resolveMemberNames": True}),
        {"machine": {"features": {"hostDNS": {"resolveMemberNames": True}}}},
    ),
]
"""Conflicting documents for control planes, each with its old form."""
