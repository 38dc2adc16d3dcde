"""Helm values with which Cilium's agent does not start, or does not fit the nodes' network."""

from typing import Any

import pytest

from oxide_components.errors import ConfigError
from oxide_components.settings.checks.helm_values import own_cilium_values, weaknesses
from oxide_components.settings.cilium_values import merge
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.stack_values import raw

NATIVE = {
    "cilium.routingMode": "native",
    "network.cidr": "10.0.0.0/16",
    "addons.cloudController": True,
}
IPSEC = {"cilium.encryption": "ipsec"}
EGRESS = {"cilium.egressGateway": True}
BANDWIDTH = {"cilium.bandwidthManager": True}
DSR = {"loadBalancer": {"mode": "dsr"}}
GENEVE_DSR = {"loadBalancer": {"mode": "dsr", "dsrDispatch": "geneve"}}
NO_CONNTRACK = {"installNoConntrackIptablesRules": True}
IPTABLES = {"bpf": {"masquerade": False}}
BBR = {"bandwidthManager": {"bbr": True}}

CONFLICTS = [
    ({}, DSR, "loadBalancer.mode: dsr", "Geneve"),
    ({}, {"loadBalancer": {"mode": "hybrid"}}, "loadBalancer.mode: hybrid", "Geneve"),
    ({}, {**DSR, "tunnelProtocol": "geneve"}, "loadBalancer.mode: dsr", "dsrDispatch"),
    ({}, GENEVE_DSR, "loadBalancer.mode: dsr", "tunnelProtocol"),
    (NATIVE, GENEVE_DSR, "loadBalancer.mode: dsr", "tunnelProtocol"),
    ({}, {"bpf": {"lbModeAnnotation": True}}, "bpf.lbModeAnnotation: true", "Geneve"),
    ({}, {"extraConfig": {"bpf-lb-mode": "dsr"}}, "extraConfig.bpf-lb-mode: dsr", "Geneve"),
    ({}, {"extraArgs": ["--install-no-conntrack-iptables-rules"]}, "extraArgs", "native routing"),
    ({}, {"loadBalancer": {"mode": "maglev"}}, "loadBalancer.mode: maglev", "use snat"),
    ({}, {"tunnelProtocol": "disabled"}, "tunnelProtocol: disabled", "use vxlan"),
    ({}, NO_CONNTRACK, "installNoConntrackIptablesRules: true", "native routing"),
    (NATIVE, {**NO_CONNTRACK, **IPTABLES}, "bpf.masquerade: false", "installNoConntrack"),
    (EGRESS, IPTABLES, "bpf.masquerade: false", "cilium.egressGateway"),
    (EGRESS, {"enableIPv4Masquerade": False}, "enableIPv4Masquerade: false", "egressGateway"),
    ({}, {"ipMasqAgent": {"enabled": True}, **IPTABLES}, "bpf.masquerade: false", "ipMasqAgent"),
    (IPSEC, {"hostFirewall": {"enabled": True}}, "hostFirewall.enabled: true", "IPsec"),
    ({**IPSEC, **BANDWIDTH}, BBR, "bandwidthManager.bbr: true", "BPF host routing"),
    (BANDWIDTH, {**BBR, **IPTABLES}, "bandwidthManager.bbr: true", "BPF host routing"),
    (NATIVE, {"ipv4NativeRoutingCIDR": ""}, "ipv4NativeRoutingCIDR", "not an IPv4 CIDR"),
    ({}, {"ipv4NativeRoutingCIDR": "${POD_CIDR}"}, "ipv4NativeRoutingCIDR", "not an IPv4 CIDR"),
]


def _parse(settings: dict[str, Any], values: dict[str, Any]) -> ClusterConfig:
    return ClusterConfig.parse(raw({**settings, "cilium.values": values}))


@pytest.mark.parametrize(("settings", "values", "start", "reason"), CONFLICTS)
def test_a_new_cluster_rejects_values_that_stop_the_agents(
    settings: dict[str, Any], values: dict[str, Any], start: str, reason: str
) -> None:
    with pytest.raises(ConfigError) as raised:
        _parse(settings, values)

    (problem,) = raised.value.problems
    assert problem.startswith(f"oxide:cilium.values.{start}")
    assert reason in problem


@pytest.mark.parametrize(("settings", "values", "start", "_reason"), CONFLICTS)
def test_conflicts_are_also_found_in_the_merged_values_of_a_release(
    settings: dict[str, Any], values: dict[str, Any], start: str, _reason: str
) -> None:
    oxide_values = own_cilium_values(_parse(settings, {}))

    assert list(weaknesses("cilium", oxide_values)) == []
    (problem,) = weaknesses("cilium", merge(oxide_values, values))
    assert problem.setting == start.partition(":")[0]


@pytest.mark.parametrize(
    ("settings", "values"),
    [
        ({}, {**GENEVE_DSR, "tunnelProtocol": "geneve"}),
        ({}, {"loadBalancer": {"mode": "snat", "algorithm": "maglev"}}),
        (NATIVE, {**DSR, **NO_CONNTRACK}),
        ({}, IPTABLES),
        ({"cilium.encryption": "wireguard"}, {"hostFirewall": {"enabled": True}}),
        (BANDWIDTH, BBR),
        ({}, {"devices": "eth+"}),
        ({}, {"devices": ["eth0", "eth1"]}),
        ({}, {"ipv4NativeRoutingCIDR": "10.0.16.0/20"}),
        (NATIVE, {"ipv4NativeRoutingCIDR": "10.0.16.0/20"}),
        (NATIVE, {"ipv4NativeRoutingCIDR": "10.0.0.0/8"}),
        ({}, {"securityContext": {"privileged": True, "capabilities": {"ciliumAgent": []}}}),
    ],
)
def test_working_combinations_pass_without_a_warning(
    settings: dict[str, Any], values: dict[str, Any]
) -> None:
    assert _parse(settings, values).warnings == ()


@pytest.mark.parametrize(
    ("key", "value", "reason"),
    [
        ("devices", "bond+", "leaves out eth0 or eth1"),
        ("devices", ["eth0"], "leaves out eth0 or eth1"),
        ("ipv4NativeRoutingCIDR", "10.42.0.0/16", "replaces 10.0.16.0/20"),
        ("ipv4NativeRoutingCIDR", "10.0.0.0/8", "replaces 10.0.16.0/20"),
    ],
)
def test_values_for_another_network_get_a_warning(key: str, value: Any, reason: str) -> None:
    (warning,) = _parse({}, {key: value}).warnings

    assert warning.startswith(f"oxide:cilium.values.{key}: ")
    assert reason in warning
