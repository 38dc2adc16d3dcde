"""Patches and firewall rules that Talos and Hetzner accept, and that break or expose a node."""

from typing import Any

import pytest

from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.patch_settings import (
    OLDER_TALOS,
    TAINTS,
    WEB,
    document,
    exempt,
    inbound,
    outbound,
    patches,
    volume,
)
from tests.support.stack_values import pool, raw


def allow(ports: list[Any], *subnets: str, protocol: str = "tcp") -> dict[str, Any]:
    return document(
        "NetworkRuleConfig",
        name=f"{protocol}-{ports[0]}",
        portSelector={"ports": ports, "protocol": protocol},
        ingress=[{"subnet": subnet} for subnet in subnets],
    )


def create(path: str) -> dict[str, Any]:
    return {"machine": {"files": [{"path": path, "op": "create", "content": "a"}]}}


BLOCK = document("NetworkDefaultActionConfig", ingress="block")
BASELINE = {"name": "PodSecurity", "configuration": {"defaults": {"enforce": "baseline"}}}
TIME_SERVERS = {"machine": {"time": {"servers": ["ntp1.hetzner.de"]}}}
MOUNT = {"cluster": {"apiServer": {"extraVolumes": [{"hostPath": "/var/a", "mountPath": "/a"}]}}}
CONTROL_PLANES = ("10.0.0.11/32", "10.0.0.12/32", "10.0.0.13/32")
FIRST = "talos.patches.all[0] "

REJECTED = [
    (patches(exempt(namespaces=["kube-system", "rook"])), FIRST, "kube-system is exempt"),
    (
        patches(exempt(namespaces=["rook"]))
        | patches(exempt(namespaces=["rook"]), place="controlPlanes"),
        "talos.patches.controlPlanes[0] ",
        "exemptions.namespaces: rook is exempt",
    ),
    (patches(exempt(usernames=["a", "a"])), FIRST, "exemptions.usernames: a is exempt"),
    (patches(MOUNT, MOUNT), "talos.patches.all[1] ", "extraVolumes: /a is in the list already"),
    (
        patches(TAINTS, place="workers") | {"workerPools": [pool(configPatches=[TAINTS])]},
        "workerPools[0].configPatches[0] ",
        "a:NoSchedule is in the list already",
    ),
    (
        patches({"cluster": {"apiServer": {"extraArgs": {"encryption-provider-config": "/a"}}}}),
        FIRST,
        "encryption-provider-config: /a overrides a flag that Talos reserves",
    ),
    (patches({"machine": {"kubelet": {"extraArgs": {"config": "/a"}}}}), FIRST, "Talos reserves"),
    (
        patches({"cluster": {"etcd": {"image": "etcd:v3.5.0"}}}, place="controlPlanes"),
        "talos.patches.controlPlanes[0] ",
        "cluster.etcd.image: etcd:v3.5.0 pins etcd",
    ),
    (patches({"machine": {"disks": [{"device": "/dev/sdb"}]}}), FIRST, "/dev/sdb stops the boot"),
    (patches(create("/etc/motd")), FIRST, "/etc/motd stops the boot"),
    (patches(volume("ETCD")), FIRST, "before a restore"),
    *(
        (patches(volume(name)) | OLDER_TALOS, FIRST, f"{name} is a volume of Talos 1.14")
        for name in ("ETCD", "CRI", "KUBELET", "LOG")
    ),
    (patches(BLOCK), FIRST, "blocks the Talos API (tcp 50000) from 10.0.0.0/24"),
    (patches(allow([50000], "203.0.113.7/32")), FIRST, "(tcp 50000) from 10.0.0.0/24"),
    (
        patches(BLOCK, allow([50000], "10.0.0.0/8")) | {"adminCidrs": ["203.0.113.7/32"]},
        "talos.patches.all[1] ",
        "(tcp 50000) from adminCidrs",
    ),
    (outbound(*WEB, "udp 443", "udp 123"), "firewall.rules: ", "drops tcp 4460, which time sync"),
    (outbound(*WEB, "tcp 4460", role="worker"), "firewall.rules: ", "drops udp 123"),
    (
        outbound(*WEB) | patches(TIME_SERVERS, place="controlPlanes"),
        "firewall.rules: ",
        "allow outbound tcp 4460 and udp 123",
    ),
    (
        outbound("tcp any", "udp any", destinationCidrs=["10.0.0.0/8"]),
        "firewall.rules: ",
        "drops tcp 4460 and udp 123",
    ),
    (inbound("udp", "8000-9000"), "firewall.rules[0]: ", "8000-9000 opens UDP port 8472"),
    (inbound("udp", "any", ["2000::/3"]), "firewall.rules[0]: ", "opens UDP port 8472"),
    (
        inbound("udp", "6000-7000") | {"cilium.values": {"tunnelProtocol": "geneve"}},
        "firewall.rules[0]: ",
        "opens UDP port 6081",
    ),
    (
        inbound("udp", "4789") | {"cilium.values": {"tunnelPort": 4789}},
        "firewall.rules[0]: ",
        "opens UDP port 4789",
    ),
]


@pytest.mark.parametrize(("settings", "start", "text"), REJECTED)
def test_a_harmful_patch_or_firewall_rule_gives_a_new_cluster_one_error(
    settings: dict[str, Any], start: str, text: str
) -> None:
    with pytest.raises(ConfigError) as raised:
        ClusterConfig.parse(raw(settings))

    (problem,) = raised.value.problems
    assert problem.startswith(f"oxide:{start}")
    assert text in problem


@pytest.mark.parametrize(
    ("settings", "text"),
    [
        (
            {"adminCidrs": ["0.0.0.0/1"]},
            "adminCidrs: 0.0.0.0/1 opens the Talos and Kubernetes APIs",
        ),
        ({"adminCidrs": ["203.0.113.7", "2000::/3"]}, "to a large part of the internet"),
        ({"adminCidrs": ["3.0.0.0/9", "4.0.0.0/9"]}, "to a large part of the internet"),
        (inbound("tcp", "2379", ["128.0.0.0/1"]), "opens port 2379, etcd"),
        (inbound("tcp", "9000-9999"), "opens port 9962, Cilium's metrics"),
        (outbound(*WEB, "udp 123") | OLDER_TALOS, "at its next boot with Talos 1.14"),
        (outbound("tcp 4460", "udp any"), "drops tcp 443 and tcp 53"),
        (
            patches({"machine": {"disks": [{"device": "/dev/disk/by-id/scsi-0HC_Volume_1"}]}}),
            "every node that does not have this volume",
        ),
        (
            patches(BLOCK, allow([50000, 10250], "0.0.0.0/0"), place="workers"),
            "blocks traffic between nodes: udp 8472 (Cilium's tunnel)",
        ),
        (
            patches(BLOCK, allow([50000, 10250], "0.0.0.0/0"), place="workers")
            | {"cilium.encryption": "wireguard"},
            "udp 51871 (WireGuard)",
        ),
        (
            patches(allow([2380], *CONTROL_PLANES)) | {"controlPlanes": 5},
            "blocks control planes at 10.0.0.14, 10.0.0.15: tcp 2380 (etcd)",
        ),
        (patches(allow([50000], "10.0.0.12/31"), place="workers"), "10.0.0.11: tcp 50000"),
        (patches(allow([50001], "10.0.1.0/25")), "workers in a part of 10.0.1.0/24: tcp 50001"),
        (
            patches(
                allow([50001]) | {"ingress": [{"subnet": "10.0.0.0/8", "except": "10.0.1.9/32"}]}
            ),
            "allow these ports from all of 10.0.1.0/24",
        ),
    ],
)
def test_a_risky_setting_gets_one_warning(settings: dict[str, Any], text: str) -> None:
    (warning,) = ClusterConfig.parse(raw(settings)).warnings

    assert text in warning


@pytest.mark.parametrize(
    "settings",
    [
        patches(exempt(namespaces=["rook"]), exempt(namespaces=["monitoring"])),
        # Workers run no API server.
        patches(exempt(namespaces=["kube-system"]), place="workers"),
        patches(
            {"cluster": {"apiServer": {"admissionControl": {"$patch": "delete"}}}},
            exempt(namespaces=["kube-system"]),
            {"cluster": {"apiServer": {"admissionControl": [BASELINE]}}},
        ),
        patches(create("/var/etc/a"), create("/etc/cri/conf.d/20-customization.part")),
        patches(volume("LOG")),
        patches(
            BLOCK,
            allow(["50000-50001", 6443], "0.0.0.0/0"),
            allow(["2379-2380"], *CONTROL_PLANES),
            allow([10250], "10.0.0.0/21"),
            allow([8472], "10.0.0.0/21", protocol="udp"),
        ),
        patches(allow([9100], "10.0.0.0/21")),
        patches(allow([2380], "10.0.0.11/32")) | {"controlPlanes": 1},
        patches(allow([2380], "10.0.0.0/24")) | {"controlPlanes": 5},
        patches(allow([50001], "10.0.1.0/25", "10.0.1.128/25", "fd00::/8")),
        outbound(*WEB, "udp 123", "tcp 4460"),
        outbound("tcp any", "udp any"),
        outbound(*WEB) | patches(TIME_SERVERS),
        outbound(*WEB) | patches(document("TimeSyncConfig", ntp={"servers": ["10.0.2.2"]})),
        inbound("udp", "8000-8471"),
        inbound("udp", "any", ["203.0.113.0/24"]),
        {"adminCidrs": ["127.0.0.0/8", "198.51.0.0/16", "2a01:4f8::/32"]},
        {"adminCidrs": ["0.0.0.0/1"], "api.allowPublic": True},
    ],
)
def test_a_working_setting_passes_without_a_warning(settings: dict[str, Any]) -> None:
    assert ClusterConfig.parse(raw(settings)).warnings == ()


def test_a_secret_patch_is_named_without_its_values() -> None:
    settings = patches(exempt(usernames=["hunter", "hunter"]), create("/etc/hunter"))

    with pytest.raises(ConfigError) as raised:
        ClusterConfig.parse(raw(settings), secret_keys=["talos"])

    assert len(raised.value.problems) == 2
    assert "hunter" not in str(raised.value)
