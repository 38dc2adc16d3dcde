"""A Helm value selects its setting, unless the user has set that setting to something else."""

import re
import shlex
from typing import Any

import pytest

import oxide_components as oxide
from oxide_components.errors import ConfigError
from oxide_components.settings.checks.helm_values import own_cilium_values
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.schema.declaration import name_of
from tests.support.composed_cluster import compose
from tests.support.failed_program import program_failure
from tests.support.output_arguments import PLANTED, cluster, inputs, output, secret
from tests.support.recording import record
from tests.support.stack_values import raw

pytestmark = pytest.mark.usefixtures("offline")

ON = {"enabled": True}
OFF = {"enabled": False}
FOR_NATIVE = {"addons.cloudController": True, "network.cidr": "10.0.0.0/16"}
ROUTES = "addons.cloudController.values.env.HCLOUD_NETWORK_ROUTES_ENABLED.value"
FEATURES = {"hubble": {"ui": ON}, "gatewayAPI": ON, "encryption": ON}
SETTINGS_OF_FEATURES = {"hubble": "ui", "gateway_api": True, "encryption": "ipsec"}

CHOICES = [
    ({"hubble": {"ui": ON}}, "hubble", "ui", "metrics"),
    ({"hubble": {"relay": ON, "ui": ON}}, "hubble", "ui", "off"),
    ({"hubble": {"relay": ON, "ui": OFF}}, "hubble", "relay", "ui"),
    ({"hubble": {"relay": OFF}}, "hubble", "metrics", "ui"),
    ({"hubble": OFF}, "hubble", "off", "metrics"),
    ({"encryption": ON}, "encryption", "ipsec", "none"),
    ({"encryption": {**ON, "type": "wireguard"}}, "encryption", "wireguard", "ipsec"),
    ({"encryption": {**OFF, "type": "wireguard"}}, "encryption", "none", "wireguard"),
    ({"gatewayAPI": ON}, "gatewayApi", True, False),
    ({"egressGateway": ON}, "egressGateway", True, False),
    ({"bandwidthManager": ON}, "bandwidthManager", True, False),
    ({"nodeIPAM": ON}, "nodeIpam", True, False),
    ({"routingMode": ""}, "routingMode", "tunnel", "native"),
]
"""Helm values, their setting, the mode that they select, and a mode that they contradict."""


def _parse(settings: dict[str, Any], **options: Any) -> ClusterConfig:
    return ClusterConfig.parse(raw(settings), **options)


def _errors(settings: dict[str, Any], **options: Any) -> tuple[str, ...]:
    with pytest.raises(ConfigError) as raised:
        _parse(settings, **options)
    return raised.value.problems


def _after_suggested_fixes(settings: dict[str, Any]) -> ClusterConfig:
    """Follow the command of each error, or remove the value if the error has no command."""
    corrected = dict(settings)
    for error in _errors(settings):
        if command := re.search("`pulumi config set --path (.*)`", error):
            path, value = shlex.split(command[1])
            corrected[path] = value
        else:
            assert "; remove it" in error
            del corrected[error.split(":")[1]]
    return _parse(corrected)


@pytest.mark.parametrize(("values", "key", "mode", "_other"), CHOICES)
def test_a_helm_value_selects_a_setting_that_is_not_set(values, key, mode, _other):
    config = _parse({"addons.cloudController": True, "cilium.values": values})

    assert getattr(config.cilium, name_of(key)) == mode
    assert config.warnings == ()


@pytest.mark.parametrize(("values", "key", "mode", "other"), CHOICES)
def test_a_value_that_contradicts_its_setting_is_rejected_with_a_working_fix(
    values, key, mode, other
):
    settings = {"addons.cloudController": True, "cilium.values": values, f"cilium.{key}": other}

    assert getattr(_after_suggested_fixes(settings).cilium, name_of(key)) == mode


@pytest.mark.parametrize(("_values", "key", "mode", "_other"), CHOICES)
def test_the_values_of_a_setting_select_that_setting(_values, key, mode, _other):
    values = own_cilium_values(_parse({"addons.cloudController": True, f"cilium.{key}": mode}))

    config = _parse({"addons.cloudController": True, "cilium.values": values})

    assert own_cilium_values(config) == values


def test_a_value_that_agrees_with_a_setting_does_not_lower_it():
    values = {"hubble": {"relay": ON}, "encryption": ON}

    config = _parse({"cilium": {"hubble": "ui", "encryption": "wireguard", "values": values}})

    assert (config.cilium.hubble, config.cilium.encryption) == ("ui", "wireguard")


@pytest.mark.parametrize("pod_cidr", ["10.0.16.0/20", "10.0.128.0/17", "10.244.0.0/16"])
@pytest.mark.parametrize("setting", [{}, {"cilium.routingMode": "tunnel"}])
def test_values_from_a_home_network_are_valid_after_one_round_of_fixes(pod_cidr, setting):
    values = {
        "cilium.values.routingMode": "native",
        "cilium.values.autoDirectNodeRoutes": True,
        "cilium.values.ipv4NativeRoutingCIDR": "${POD_CIDR}",
        "cilium.values.loadBalancer.mode": "dsr",
    }

    config = _after_suggested_fixes({"podCidr": pod_cidr, **setting, **values})

    assert config.cilium.values == {"routingMode": "native", "loadBalancer": {"mode": "dsr"}}
    assert config.warnings == ()


def test_the_pod_routes_of_the_cloud_controller_select_native_routing():
    assert _after_suggested_fixes({ROUTES: "true"}).cilium.routing_mode == "native"


def test_direct_routes_that_skip_the_gateway_are_accepted_with_native_routing():
    values = {"autoDirectNodeRoutes": True, "directRoutingSkipUnreachable": True}
    native = {**FOR_NATIVE, "cilium.values": {**values, "routingMode": "native"}}

    assert _parse(native).warnings == ()
    assert "autoDirectNodeRoutes" in _errors({"cilium.values": values})[0]


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"hubble": {**OFF, "ui": ON}}, "hubble.ui.enabled: .* set hubble.enabled to true$"),
        ({"encryption": {**ON, "type": "tls"}}, "encryption.type: tls .* ipsec or wireguard$"),
        ({"gatewayAPI": {"enabled": "yes"}}, "gatewayAPI.enabled: yes .* false or true$"),
        ({"nodeIPAM": ON}, "nodeIPAM.enabled: true .* set addons.cloudController to true"),
        ({**FEATURES, "policyAuditMode": True}, "policyAuditMode: true would disable"),
    ],
)
def test_an_error_names_the_helm_value_that_the_user_wrote(values, message):
    (error,) = _errors({"cilium.values": values})

    assert re.match(f"oxide:cilium.values.{message}", error)


def test_a_secret_switch_selects_its_setting_and_reaches_helm_as_a_boolean():
    config = _parse({"cilium.values": {"hubble": {"enabled": "false"}}}, secret_keys=["cilium"])

    assert config.cilium.hubble == "off"
    assert config.cilium.values == {"hubble": OFF}


def test_an_error_hides_a_secret_switch():
    (error,) = _errors({"cilium.values.routingMode": PLANTED}, secret_keys=["cilium"])

    assert PLANTED not in error


def test_helm_values_of_a_component_declare_the_same_resources_as_its_settings():
    by_values = record(lambda: compose(cilium={"values": FEATURES}))
    by_settings = record(lambda: compose(cilium=SETTINGS_OF_FEATURES))

    assert by_values.of_type("oxide:index:GatewayApi")
    assert inputs(by_values) == inputs(by_settings)


def test_plain_switches_select_their_settings_next_to_an_output():
    def labels():
        return {"podLabels": {"token": secret(PLANTED)}}

    by_values = cluster(lambda: {"cilium": {"values": FEATURES | labels()}})
    by_settings = cluster(lambda: {"cilium": {**SETTINGS_OF_FEATURES, "values": labels()}})

    assert inputs(by_values) == inputs(by_settings)


@pytest.mark.parametrize(
    "values",
    [lambda: secret({"gatewayAPI": ON}), lambda: {"gatewayAPI": {"enabled": output(True)}}],
)
def test_a_switch_in_an_output_is_rejected_with_the_argument_to_pass(values):
    lines, created = program_failure(lambda: oxide.Cluster("c", {"cilium": {"values": values()}}))

    assert re.search("depends on an Output.* set cilium.gateway_api to true$", lines[1])
    assert created == []
    corrected = cluster(lambda: {"cilium": {"gateway_api": True, "values": values()}})
    assert corrected.of_type("oxide:index:GatewayApi")


@pytest.mark.parametrize(
    ("switch", "value", "others"),
    [
        (ROUTES, "true", {}),
        ("cilium.values.routingMode", "native", {"addons.cloudController": True}),
        ("cilium.values.routingMode", "tunnel", {ROUTES: "true"}),
        ("cilium.values.egressGateway.enabled", True, {"cilium.values.bpf.masquerade": False}),
    ],
)
def test_the_error_of_another_key_names_the_switch_and_not_its_setting(switch, value, others):
    (error,) = _errors({switch: value, **others})

    assert switch in error
    assert not re.search(r"cilium\.(?!values)", error)
