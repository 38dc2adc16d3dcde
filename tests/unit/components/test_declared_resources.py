"""The resources that Network, Firewall, TalosSecrets and CiliumRelease declare."""

import pulumi
import pytest

from oxide_components import (
    CiliumRelease,
    CiliumReleaseArgs,
    ExtraRule,
    Firewall,
    FirewallArgs,
    Network,
    NetworkArgs,
    TalosSecrets,
    TalosSecretsArgs,
)
from tests.support.recording import Recorder, record, resolve


def test_a_network_is_protected_and_its_two_subnets_are_not() -> None:
    recorder = record(
        lambda: Network(
            "net",
            NetworkArgs(
                cluster_name="demo",
                cidr="10.0.0.0/21",
                control_subnet_cidr="10.0.0.0/24",
                worker_subnet_cidr="10.0.1.0/24",
                network_zone="eu-central",
            ),
            protect=True,
        )
    )

    assert recorder.children_of("net") == [
        ("hcloud:index/network:Network", "net"),
        ("hcloud:index/networkSubnet:NetworkSubnet", "net-control"),
        ("hcloud:index/networkSubnet:NetworkSubnet", "net-worker"),
    ]
    assert [resource.name for resource in recorder.registrations if resource.protect] == ["net"]
    assert recorder.named("net-control").inputs["ipRange"] == "10.0.0.0/24"
    assert recorder.named("net-worker").inputs["ipRange"] == "10.0.1.0/24"


def _firewalls(**more: object) -> Recorder:
    args = FirewallArgs(cluster_name="demo", admin_cidrs=["203.0.113.7/32"])
    return record(lambda: Firewall("fw", {**args, **more}))  # type: ignore[typeddict-item]


def _open_ports(recorder: Recorder, name: str) -> dict[str, list[str]]:
    return {rule["port"]: rule["sourceIps"] for rule in recorder.named(name).inputs["rules"]}


def test_the_apis_are_open_to_administrators_only() -> None:
    recorder = _firewalls()

    assert recorder.children_of("fw") == [
        ("hcloud:index/firewall:Firewall", "fw-control-plane"),
        ("hcloud:index/firewall:Firewall", "fw-worker"),
    ]
    assert _open_ports(recorder, "fw-control-plane") == {
        "50000": ["203.0.113.7/32"],
        "6443": ["203.0.113.7/32"],
    }
    worker = _open_ports(recorder, "fw-worker")
    assert worker["50000"] == ["203.0.113.7/32"]
    assert worker.keys() == {"50000", "80", "443"}


def test_schedulable_control_planes_open_the_ingress_ports() -> None:
    opened = _open_ports(_firewalls(control_plane_ingress_ports=[443]), "fw-control-plane")

    assert opened["443"] == ["0.0.0.0/0", "::/0"]


def test_a_firewall_without_a_cluster_warns_of_risky_rules(
    caplog: pytest.LogCaptureFixture,
) -> None:
    _firewalls(
        admin_cidrs=["0.0.0.0/1"],
        extra_rules=[
            ExtraRule(protocol="udp", port="any", source_cidrs=("0.0.0.0/0",)),
            ExtraRule(direction="out", protocol="tcp", port="443", destination_cidrs=("::/0",)),
        ],
    )

    for risk in ("a large part of the internet", "opens UDP port 8472", "drops tcp 4460"):
        assert caplog.text.count(risk) == 1


def test_extra_firewall_rules_apply_to_their_role() -> None:
    recorder = _firewalls(
        extra_rules=[
            ExtraRule(
                role="worker",
                direction="in",
                protocol="udp",
                port="8000-8100",
                source_cidrs=("2001:db8::/32", "203.0.113.7"),
            ),
            ExtraRule(
                role="all", direction="out", protocol="icmp", destination_cidrs=("0.0.0.0/0",)
            ),
        ]
    )

    def extra(name: str) -> list[object]:
        return list(recorder.named(name).inputs["rules"][-2:])

    inbound, outbound = extra("fw-worker")
    assert inbound == {
        "direction": "in",
        "protocol": "udp",
        "port": "8000-8100",
        "sourceIps": ["203.0.113.7/32", "2001:db8::/32"],
    }
    assert outbound == {"direction": "out", "protocol": "icmp", "destinationIps": ["0.0.0.0/0"]}
    assert extra("fw-control-plane")[-1] == outbound
    assert inbound not in extra("fw-control-plane")


def test_talos_secrets_are_secret_and_ignore_version_changes() -> None:
    components: list[TalosSecrets] = []
    recorder = record(
        lambda: components.append(TalosSecrets("s", TalosSecretsArgs(config_contract="v1.13")))
    )
    secrets = recorder.named("s", "talos:machine/secrets:Secrets")

    assert recorder.children_of("s") == [("talos:machine/secrets:Secrets", "s")]
    assert secrets.ignore_changes == ["talosVersion"]
    assert resolve(components[0].machine_secrets)[1]
    assert resolve(components[0].client_configuration)[1]


def test_cilium_is_one_release_and_the_policy_waits_for_it() -> None:
    recorder = record(
        lambda: CiliumRelease(
            "cilium",
            CiliumReleaseArgs(version="1.19.6", values={"a": 1}, chart="./chart"),
        )
    )
    release = recorder.named("cilium", "kubernetes:helm.sh/v3:Release")
    policy = recorder.named("cilium-metadata-policy")

    assert len(recorder.children_of("cilium")) == 2
    assert release.inputs["name"] == "cilium"
    assert release.inputs["namespace"] == "kube-system"
    assert release.inputs["atomic"] is False
    assert release.inputs["skipAwait"] is False
    assert "repositoryOpts" not in release.inputs
    assert policy.dependencies == ["cilium"]


@pytest.mark.parametrize("restored", [True, False])
def test_helm_takes_ownership_of_cilium_only_in_a_restored_cluster(*, restored: bool) -> None:
    args = CiliumReleaseArgs(version="1.19.6", values={}, take_ownership=restored)
    recorder = record(lambda: CiliumRelease("cilium", args))
    release = recorder.named("cilium", "kubernetes:helm.sh/v3:Release")

    assert release.inputs.get("takeOwnership", False) is restored
    # No release changes when the snapshot's setting is removed.
    assert release.ignore_changes == ["takeOwnership"]


def test_secret_values_of_cilium_stay_secret() -> None:
    recorder = record(
        lambda: CiliumRelease(
            "cilium",
            CiliumReleaseArgs(version="1.19.6", values=pulumi.Output.secret({"token": "planted"})),
        )
    )

    assert "values" in recorder.named("cilium", "kubernetes:helm.sh/v3:Release").secret_inputs


def test_children_inherit_the_depends_on_of_their_component() -> None:
    def build() -> None:
        first = TalosSecrets("first", TalosSecretsArgs(config_contract="v1.13"))
        Firewall(
            "fw",
            FirewallArgs(cluster_name="demo", admin_cidrs=["203.0.113.7/32"]),
            pulumi.ResourceOptions(depends_on=[first]),
        )

    assert "first" in record(build).named("fw-worker").dependencies
