"""Cilium's Helm values for Talos at Hetzner, and the user's overrides."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from oxide_components.common.facts import ports
from oxide_components.settings.checks.helm_values import contradictions, weaknesses
from oxide_components.settings.cilium_values import cilium_values, merge
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.schema.charts import CiliumModes
from tests.support.stack_values import raw


def values(**keys: Any) -> dict[str, Any]:
    return cilium_values(
        **{
            "control_plane_count": 3,
            "worker_count": 2,
            "network_cidr": "10.0.0.0/16",
            "pod_cidr": "10.0.16.0/20",
            "modes": CiliumModes(),
            **keys,
        }
    )


def test_cilium_reaches_the_api_through_kubeprism_and_replaces_kube_proxy() -> None:
    helm_values = values()
    assert helm_values["kubeProxyReplacement"] is True
    assert (helm_values["k8sServiceHost"], helm_values["k8sServicePort"]) == ("localhost", 7445)
    assert (ports.KUBEPRISM_HOST, ports.KUBEPRISM_PORT) == ("localhost", 7445)


def test_values_fit_talos_and_hetzner() -> None:
    helm_values = values()
    assert helm_values["ipam"]["mode"] == "kubernetes"
    assert (helm_values["routingMode"], helm_values["tunnelProtocol"], helm_values["MTU"]) == (
        "tunnel",
        "vxlan",
        1450,
    )
    assert helm_values["loadBalancer"]["acceleration"] == "best-effort"
    assert helm_values["cgroup"] == {"autoMount": {"enabled": False}, "hostRoot": "/sys/fs/cgroup"}
    assert "SYS_MODULE" not in helm_values["securityContext"]["capabilities"]["ciliumAgent"]
    assert helm_values["nodeIPAM"]["enabled"] is False
    assert helm_values["gatewayAPI"]["enabled"] is False
    assert helm_values["rollOutCiliumPods"] is True


@pytest.mark.parametrize("encryption", ["wireguard", "ipsec"])
def test_encrypted_clusters_do_not_forward_with_xdp(encryption: Any) -> None:
    helm_values = values(modes=CiliumModes(encryption=encryption))
    assert helm_values["loadBalancer"]["acceleration"] == "disabled"


@pytest.mark.parametrize(
    "user_values",
    [
        {"loadBalancer": {"acceleration": "native"}},
        {"extraConfig": {"bpf-lb-acceleration": "best-effort"}},
        {"loadBalancer": {"mode": "dsr"}},
    ],
)
def test_a_value_that_bypasses_the_encryption_gets_a_warning(user_values: dict[str, Any]) -> None:
    native = {"network.cidr": "10.0.0.0/16", "addons.cloudController": True}
    plain = {**native, "cilium.routingMode": "native", "cilium.values": user_values}

    (warning,) = ClusterConfig.parse(raw({**plain, "cilium.encryption": "wireguard"})).warnings

    assert "unencrypted" in warning
    assert ClusterConfig.parse(raw(plain)).warnings == ()


@pytest.mark.parametrize(
    ("control_planes", "workers", "replicas"), [(1, 0, 1), (1, 1, 2), (3, 0, 2), (3, 5, 2)]
)
def test_the_operator_has_two_replicas_where_two_nodes_can_run_it(
    control_planes: int, workers: int, replicas: int
) -> None:
    helm_values = values(control_plane_count=control_planes, worker_count=workers)
    assert helm_values["operator"]["replicas"] == replicas


@pytest.mark.parametrize(
    "modes",
    [
        CiliumModes(),
        CiliumModes(routing_mode="native", encryption="ipsec", gateway_api=True, node_ipam=True),
    ],
    ids=["default", "others"],
)
def test_oxides_own_values_have_no_problem(modes: CiliumModes) -> None:
    assert list(contradictions(values(modes=modes), modes)) == []
    assert list(weaknesses("cilium", values(modes=modes))) == []


def test_zero_is_accepted_for_a_value_that_oxide_disables() -> None:
    off = {"autoDirectNodeRoutes": 0, "cgroup": {"autoMount": {"enabled": 0}}}
    assert list(contradictions(off, CiliumModes())) == []


def test_stricter_policy_enforcement_is_accepted() -> None:
    strict = {"policyEnforcementMode": "always", "policyAuditMode": False, "MTU": 1400}
    assert list(weaknesses("cilium", {**strict, "extraConfig": {"enable-policy": "always"}})) == []


def test_user_values_are_merged_last_and_deep() -> None:
    helm_values = values(
        user_values={"hubble": {"ui": {"enabled": True}}, "bpf": {"masquerade": False}}
    )
    assert helm_values["hubble"]["ui"]["enabled"] is True
    assert helm_values["hubble"]["enabled"] is True
    assert helm_values["bpf"] == {"masquerade": False}


@pytest.mark.parametrize(
    ("hubble", "version", "method"),
    [
        ("relay", "1.20.5", "cronJob"),
        ("ui", "1.19.0", "cronJob"),
        ("metrics", "1.20.5", None),
        # Helm would wait for the relay, and the relay for the job that comes after it.
        ("relay", "1.18.9", None),
    ],
)
def test_certificates_between_hubbles_parts_are_renewed(
    hubble: Any, version: str, method: str | None
) -> None:
    helm_values = values(modes=CiliumModes(hubble=hubble), version=version)
    assert helm_values["hubble"].get("tls", {}).get("auto", {}).get("method") == method


trees = st.recursive(
    st.one_of(st.integers(0, 9), st.lists(st.integers(0, 9), max_size=2)),
    lambda inner: st.dictionaries(st.sampled_from("abc"), inner, max_size=3),
    max_leaves=8,
)
mappings = st.dictionaries(st.sampled_from("abc"), trees, max_size=3)


@given(mappings, mappings)
def test_merging_is_idempotent_keeps_all_keys_and_mutates_no_input(
    base: dict[str, Any], overrides: dict[str, Any]
) -> None:
    before = repr((base, overrides))
    merged = merge(base, overrides)
    assert merge(merged, overrides) == merged
    assert set(merged) == set(base) | set(overrides)
    assert repr((base, overrides)) == before
