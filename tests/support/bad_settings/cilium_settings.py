"""Mistakes in Cilium's settings and Helm values."""

from oxide_components.settings.helm_switches import POD_ROUTES
from tests.support.bad_settings.builders import Bad, cilium

ROWS = [
    Bad(
        {"cilium.chart": "https://x/y.tgz"},
        "cilium.chart",
        "https://x/y.tgz",
        "reference",
        "oci://",
    ),
    Bad(
        {"cilium.chart": "./charts/cilium", "cilium.repository": "https://helm.cilium.io"},
        "cilium.repository",
        "https://helm.cilium.io",
        "is already a path or an OCI reference",
        "remove cilium.repository",
    ),
    Bad(
        {"cilium.repository": "oci://a/b"},
        "cilium.repository",
        "oci://a/b",
        "is not the URL",
        "cilium.chart",
    ),
    Bad(
        {"cilium.repository": "helm.cilium.io"},
        "cilium.repository",
        "helm.cilium.io",
        "is not the URL",
        "https",
    ),
    Bad(
        {"cilium.values": "hubble"},
        "cilium.values",
        "hubble",
        "is not a mapping",
        "write NAME: VALUE pairs",
    ),
    Bad(
        {"cilium.values": {"k8sServiceHost": "10.0.0.11"}},
        "cilium.values.k8sServiceHost",
        "10.0.0.11",
        "KubePrism",
        "remove it",
    ),
    Bad(
        {"cilium.values": {"k8sServicePort": 6443}},
        "cilium.values.k8sServicePort",
        "6443",
        "7445",
        "remove",
    ),
    Bad(
        {"cilium.values": {"kubeProxyReplacement": False}},
        "cilium.values.kubeProxyReplacement",
        "false",
        "no kube-proxy",
        "remove it",
    ),
    Bad(
        {"cilium.routingMode": "native", "cilium.values": {"routingMode": "tunnel"}},
        "cilium.values.routingMode",
        "tunnel",
        "contradicts cilium.routingMode",
        "set cilium.routingMode to tunnel",
    ),
    Bad(
        {"cilium.gatewayApi": False, "cilium.values": {"gatewayAPI": {"enabled": True}}},
        "cilium.values.gatewayAPI.enabled",
        "true",
        "contradicts cilium.gatewayApi",
        "set cilium.gatewayApi",
    ),
    Bad(
        {"addons.csi.reclaimPolicy": "Recycle"},
        "addons.csi.reclaimPolicy",
        "Recycle",
        "is not a supported value",
        "Retain or Delete",
    ),
    Bad(
        {"cilium.encryption": "wireguard", "cilium.values": {"encryption": {"type": "ipsec"}}},
        "cilium.values.encryption.type",
        "ipsec",
        "contradicts cilium.encryption",
        "set cilium.encryption",
    ),
    *(
        Bad(cilium(path, None), f"cilium.values.{path}", "null", f"Oxide must set {owned}", fix)
        for path, owned, fix in (
            ("k8sServiceHost", "k8sServiceHost", "remove it"),
            ("k8sServicePort", "k8sServicePort", "remove it"),
            ("kubeProxyReplacement", "kubeProxyReplacement", "remove it"),
            ("ipam", "ipam.mode", "podCidr"),
            ("ipam.mode", "ipam.mode", "podCidr"),
            ("cgroup", "cgroup.autoMount.enabled", "remove it"),
            ("cgroup.autoMount", "cgroup.autoMount.enabled", "remove it"),
            ("securityContext", "securityContext.capabilities.ciliumAgent", "SYS_MODULE out"),
            ("routingMode", "routingMode", "set cilium.routingMode"),
            ("encryption", "encryption.enabled", "set cilium.encryption"),
            ("gatewayAPI.enabled", "gatewayAPI.enabled", "set cilium.gatewayApi"),
        )
    ),
    *(
        Bad(
            {**settings, **cilium(path, value)},
            f"cilium.values.{path}",
            str(value).lower(),
            f"contradicts {setting}",
            f"set {setting}",
        )
        for path, value, setting, settings in (
            ("hubble.enabled", False, "cilium.hubble", {"cilium.hubble": "metrics"}),
            ("hubble.enabled", True, "cilium.hubble", {"cilium.hubble": "off"}),
            ("hubble.relay.enabled", True, "cilium.hubble", {"cilium.hubble": "metrics"}),
            ("hubble.relay.enabled", "false", "cilium.hubble", {"cilium.hubble": "ui"}),
            ("hubble.ui.enabled", True, "cilium.hubble", {"cilium.hubble": "relay"}),
            (
                "egressGateway.enabled",
                False,
                "cilium.egressGateway",
                {"cilium.egressGateway": True},
            ),
        )
    ),
    Bad(
        cilium("hubble", None),
        "cilium.values.hubble",
        "null",
        "hubble.enabled",
        "set cilium.hubble",
    ),
    # Values that disable a protection.
    *(
        Bad(cilium(path, value), f"cilium.values.{path}", shown, reason, "remove it")
        for path, value, shown, reason in (
            ("policyAuditMode", True, "true", "disable network policies"),
            ("policyEnforcementMode", "never", "never", "metadata service"),
            ("enableNonDefaultDenyPolicies", False, "false", "block all other egress of pods too"),
            ("operator.setNodeTaints", False, "false", "pod network"),
            ("MTU", 1500, "1500", "is 1450 bytes"),
            ("MTU", None, "null", "is 1450 bytes"),
            ("extraConfig", {"policy-audit-mode": "true"}, "true", "disable network policies"),
            ("extraArgs", ["--enable-policy=never"], "never", "disable network policies"),
            (
                "extraEnv",
                [{"name": "CILIUM_POLICY_AUDIT_MODE", "value": "true"}],
                "true",
                "disable network policies",
            ),
        )
    ),
    *(
        Bad(
            {"addons": {addon: {"values": values}}},
            f"addons.{addon}.values.{path}",
            shown,
            reason,
            "remove it",
        )
        for addon, values, path, shown, reason in (
            (
                "csi",
                {"node": {"hostNetwork": False}},
                "node.hostNetwork",
                "false",
                "identify its server",
            ),
            (
                "csi",
                {"controller": {"volumeExtraLabels": {"cluster": "x"}}},
                "controller.volumeExtraLabels.cluster",
                "x",
                "a destroy can find the volumes",
            ),
        )
    ),
    Bad(cilium("ipv4.enabled", False), "cilium.values.ipv4.enabled", "false", "IPv4", "remove it"),
    Bad(
        cilium("rollOutCiliumPods", False),
        "cilium.values.rollOutCiliumPods",
        "false",
        "running agents",
        "remove it",
    ),
    *(
        Bad(
            {
                "network.cidr": "10.0.0.0/16",
                "cilium.routingMode": mode,
                "podCidr": "10.0.16.0/20" if mode == "native" else "10.96.0.0/20",
                "serviceCidr": "10.97.0.0/20",
                "addons": {"cloudController": {"values": {"env": env}}},
            },
            f"addons.cloudController.values.env.{path}",
            value,
            f"contradicts cilium.routingMode {mode}",
            "sets it from cilium.routingMode",
        )
        for mode, env, path, value in (
            ("native", {POD_ROUTES: {"value": "false"}}, f"{POD_ROUTES}.value", "false"),
            ("native", {POD_ROUTES: None}, POD_ROUTES, "null"),
            ("tunnel", {POD_ROUTES: {"value": "true"}}, f"{POD_ROUTES}.value", "true"),
        )
    ),
    Bad(cilium("ipam", "x"), "cilium.values.ipam", "x", "not a mapping", "remove it"),
    Bad({"cilium.timeout": 0}, "cilium.timeout", "0", "less than 1", "use 1 to"),
    Bad(
        {"cilium.routingMode": "bgp"},
        "cilium.routingMode",
        "bgp",
        "not a supported value",
        "tunnel or native",
    ),
    Bad(
        {"cilium.encryption": "tls"},
        "cilium.encryption",
        "tls",
        "not a supported value",
        "none, wireguard or ipsec",
    ),
    Bad(
        {"cilium.hubble": "true"},
        "cilium.hubble",
        "true",
        "not a supported value",
        "off, metrics, relay or ui",
    ),
    Bad({"cilium.ipsecKeyId": 16}, "cilium.ipsecKeyId", "16", "more than 15", "use 1 to 15"),
    Bad(
        {"cilium.nodeIpam": 1},
        "cilium.nodeIpam",
        "true",
        "would give Services private IP addresses,",
        "set addons.cloudController to true, or",
    ),
    Bad(
        {"cilium.nodeIpam": True}, "cilium.nodeIpam", "true", "ExternalIP", "addons.cloudController"
    ),
    Bad(
        {"cilium.nodeIpam": True, "network.publicNodes": "none", "network.natGateway": "10.0.2.2"},
        "cilium.nodeIpam",
        "true",
        "because network.publicNodes is none",
        "Services of type LoadBalancer",
    ),
    Bad(
        {
            "cilium.nodeIpam": True,
            "network.publicNodes": "controlPlanes",
            "network.natGateway": "10.0.2.2",
            "addons": {"cloudController": True},
        },
        "cilium.nodeIpam",
        "true",
        "because network.publicNodes is controlPlanes and no node has an ExternalIP",
        "Services of type LoadBalancer",
    ),
    Bad(
        {"cilium.routingMode": "native", "network.cidr": "10.0.0.0/16"},
        "cilium.routingMode",
        "native",
        "cloud controller",
        "addons.cloudController",
    ),
    Bad(
        {"cilium.routingMode": "native", "addons": {"cloudController": True}},
        "podCidr",
        "10.0.16.0/20",
        "not inside network.cidr",
        "10.0.0.0/16",
    ),
    Bad(
        {
            "cilium.routingMode": "native",
            "addons": {"cloudController": True},
            "network.cidr": "10.0.0.0/16",
            "network.workerSubnet": "10.0.17.0/24",
        },
        "podCidr",
        "10.0.16.0/20",
        "overlaps network.workerSubnet",
        "do not overlap",
    ),
    Bad(
        {"cilium.gatewayApiManifest": "missing.yaml"},
        "cilium.gatewayApiManifest",
        "missing.yaml",
        "is not a file",
        "remove the key",
    ),
    Bad(
        {"cilium.gatewayApiManifest": "https://mirror.example.com/crds.yaml"},
        "cilium.gatewayApiManifest",
        "https://mirror.example.com/crds.yaml",
        "HTTP(S) URL with a SHA-256 checksum",
        "#sha256=",
    ),
    Bad(
        {"cilium.values": {"ipam": {"mode": "cluster-pool"}}},
        "cilium.values.ipam.mode",
        "pool",
        "pod",
        "podCidr",
    ),
    Bad(
        {"cilium.values": {"ipv6": {"enabled": True}}},
        "cilium.values.ipv6.enabled",
        "true",
        "IPv6",
        "remove",
    ),
    Bad(
        {"cilium.values": {"hubble.ui.enabled": True}},
        "cilium.values.hubble.ui.enabled",
        "true",
        "dot",
        "nest ",
    ),
]
