"""The resources that Network, Firewall, TalosSecrets and CiliumRelease declare."""

from pathlib import Path
from typing import Any

import pulumi
import pulumi_hcloud as hcloud
import pytest

import oxide_components as oxide
from oxide_components import testing
from tests.support.composed_cluster import compose
from tests.support.etcd_files import SNAPSHOT
from tests.support.failed_program import program_failure
from tests.support.recording import Recorder, record, resolve

pytestmark = pytest.mark.usefixtures("offline")

RELEASE = "kubernetes:helm.sh/v3:Release"
UNPROTECTED = {"deletion_protection": False}


def test_a_network_is_protected_and_its_two_subnets_are_not() -> None:
    recorder = record(
        lambda: compose(plane={**UNPROTECTED, "network": oxide.Network("net", protect=True)})
    )

    assert recorder.children_of("net") == [
        ("hcloud:index/network:Network", "net"),
        ("hcloud:index/networkSubnet:NetworkSubnet", "net-control"),
        ("hcloud:index/networkSubnet:NetworkSubnet", "net-worker"),
    ]
    assert [resource.name for resource in recorder.registrations if resource.protect] == ["net"]
    assert recorder.named("net-control").inputs["ipRange"] == "10.0.0.0/24"
    assert recorder.named("net-worker").inputs["ipRange"] == "10.0.1.0/24"


def _firewalls(**args: Any) -> Recorder:
    return record(lambda: compose(firewall=args))


def _open_ports(recorder: Recorder, name: str) -> dict[str, list[str]]:
    return {rule["port"]: rule["sourceIps"] for rule in recorder.named(name).inputs["rules"]}


def test_the_apis_are_open_to_administrators_only() -> None:
    recorder = _firewalls()

    assert recorder.children_of("c-firewall") == [
        ("hcloud:index/firewall:Firewall", "c-firewall-control-plane"),
        ("hcloud:index/firewall:Firewall", "c-firewall-worker"),
    ]
    assert _open_ports(recorder, "c-firewall-control-plane") == {
        "50000": ["203.0.113.7/32"],
        "6443": ["203.0.113.7/32"],
    }
    worker = _open_ports(recorder, "c-firewall-worker")
    assert worker["50000"] == ["203.0.113.7/32"]
    assert worker.keys() == {"50000", "80", "443"}


def test_schedulable_control_planes_open_the_ingress_ports() -> None:
    opened = _open_ports(record(lambda: compose(pools={})), "c-firewall-control-plane")

    assert opened["443"] == ["0.0.0.0/0", "::/0"]


def test_a_firewall_warns_of_a_wide_admin_cidr(caplog: pytest.LogCaptureFixture) -> None:
    _firewalls(admin_cidrs=["0.0.0.0/1"])

    assert caplog.text.count("a large part of the internet") == 1


def test_a_new_firewall_rejects_risky_rules() -> None:
    rules = [
        {"protocol": "udp", "port": "any", "source_cidrs": ["0.0.0.0/0"]},
        {"direction": "out", "protocol": "tcp", "port": "443", "destination_cidrs": ["::/0"]},
    ]

    (_, tunnel, time_sync), _ = program_failure(lambda: compose(firewall={"extra_rules": rules}))

    assert "opens UDP port 8472" in tunnel
    assert "drops tcp 4460" in time_sync


def test_extra_firewall_rules_apply_to_their_role() -> None:
    recorder = _firewalls(
        extra_rules=[
            {
                "role": "worker",
                "direction": "in",
                "protocol": "udp",
                "port": "8000-8100",
                "source_cidrs": ["2001:db8::/32", "203.0.113.7"],
            },
            {"role": "all", "protocol": "icmp", "source_cidrs": ["0.0.0.0/0"]},
            *(
                {
                    "direction": "out",
                    "protocol": protocol,
                    "port": "any",
                    "destination_cidrs": ["0.0.0.0/0"],
                }
                for protocol in ("tcp", "udp")
            ),
        ]
    )

    worker, control_plane = (
        recorder.named(f"c-firewall-{role}").inputs["rules"] for role in ("worker", "control-plane")
    )
    of_workers = {
        "direction": "in",
        "protocol": "udp",
        "port": "8000-8100",
        "sourceIps": ["203.0.113.7/32", "2001:db8::/32"],
    }
    of_all = [
        {"direction": "in", "protocol": "icmp", "sourceIps": ["0.0.0.0/0"]},
        {"direction": "out", "protocol": "tcp", "port": "any", "destinationIps": ["0.0.0.0/0"]},
        {"direction": "out", "protocol": "udp", "port": "any", "destinationIps": ["0.0.0.0/0"]},
    ]
    assert [rule for rule in (of_workers, *of_all) if rule not in worker] == []
    assert [rule for rule in of_all if rule not in control_plane] == []
    assert of_workers not in control_plane


def test_talos_secrets_are_secret_and_ignore_version_changes() -> None:
    planes: list[oxide.ControlPlane] = []
    recorder = record(lambda: planes.append(compose()))
    component = planes[0].spec["secrets"]
    secrets = recorder.named("c-secrets", "talos:machine/secrets:Secrets")

    assert recorder.children_of("c-secrets") == [("talos:machine/secrets:Secrets", "c-secrets")]
    assert secrets.ignore_changes == ["talosVersion"]
    assert resolve(component.machine_secrets)[1]
    assert resolve(component.client_configuration)[1]


def test_cilium_is_one_release_and_the_policy_waits_for_its_pods() -> None:
    recorder = record(lambda: compose(cilium={"chart": "oci://example.com/cilium"}))
    release = recorder.named("c-cilium", RELEASE)
    policy = recorder.named("c-cilium-metadata-policy")

    assert len(recorder.children_of("c-cilium")) == 2
    assert release.inputs["name"] == "cilium"
    assert release.inputs["namespace"] == "kube-system"
    assert release.inputs["atomic"] is False
    assert release.inputs["skipAwait"] is True
    assert "repositoryOpts" not in release.inputs
    assert "c-cp-cilium-rollout" in policy.dependencies


@pytest.mark.parametrize("restored", [True, False])
def test_helm_takes_ownership_of_cilium_only_in_a_restored_cluster(
    tmp_path: Path, *, restored: bool
) -> None:
    (snapshot := tmp_path / "etcd.db").write_bytes(SNAPSHOT)
    backup = {"restore_from": str(snapshot)} if restored else {}
    release = testing.run(lambda: compose(plane={"backup": backup})).named("c-cilium", RELEASE)

    assert release.inputs.get("takeOwnership", False) is restored
    # No release changes when the snapshot's setting is removed.
    assert release.ignore_changes == ["takeOwnership"]


def test_secret_values_of_cilium_stay_secret() -> None:
    def program() -> None:
        compose(cilium={"values": pulumi.Output.secret({"podLabels": {"token": "planted"}})})

    assert "values" in record(program).named("c-cilium", RELEASE).secret_inputs


def test_children_inherit_the_depends_on_of_their_component() -> None:
    def program() -> None:
        first = hcloud.Volume("first", size=10)
        firewall = oxide.Firewall("fw", opts=pulumi.ResourceOptions(depends_on=[first]))
        compose(plane={"firewall": firewall})

    assert "first" in record(program).named("fw-worker").dependencies


def test_components_whose_arguments_are_all_optional_need_none() -> None:
    def program() -> None:
        parts = {
            "network": oxide.Network("network"),
            "firewall": oxide.Firewall("firewall"),
            "image": oxide.Image("image"),
            "secrets": oxide.TalosSecrets("secrets"),
        }
        compose(plane=parts)

    assert len(record(program).of_type("hcloud:index/server:Server")) == 2
