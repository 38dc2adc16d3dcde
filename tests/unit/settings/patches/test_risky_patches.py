"""Patches that Talos accepts, and that endanger data or remove a protection."""

from typing import Any

import pytest

from oxide_components.settings.checks.profile_checks import node_problems
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.permanent import for_running_cluster
from tests.support.patch_settings import document, exempt, patches, volume
from tests.support.stack_values import pool, raw

BY_ID = "'/dev/disk/by-id/scsi-0HC_Volume_123' in disk.symlinks"
LUKS = {"provider": "luks2", "keys": [{"slot": 0, "nodeID": {}}]}
ENCRYPTED = {"talos.diskEncryption": True}
ISOLATED = {"talos.workloadIsolation": True}
DELETE = {"$patch": "delete"}
NO_DNS = {"cluster": {"coreDNS": {"disabled": True}}}
KUBESPAN = {"machine": {"network": {"kubespan": {"enabled": True}}}}
MAY_MATCH_PVC = "may also match the volume of a PVC"
NO_POD_SECURITY = "disables Pod Security"


def disk(match: str, kind: str = "UserVolumeConfig", **fields: Any) -> dict[str, Any]:
    provisioning = {"diskSelector": {"match": match}, "minSize": "10GB"}
    return document(kind, **{"name": "data", "provisioning": provisioning, **fields})


def api_server(**fields: Any) -> dict[str, Any]:
    return {"cluster": {"apiServer": fields}}


def enforce(level: str) -> dict[str, Any]:
    plugin = {"name": "PodSecurity", "configuration": {"defaults": {"enforce": level}}}
    return api_server(admissionControl=[plugin])


@pytest.mark.parametrize(
    ("settings", "text"),
    [
        (patches(KUBESPAN), "conflicts with Cilium's bpf.masquerade"),
        (patches(document("KubeSpanConfig", enabled=True)), "conflicts with Cilium's"),
        (patches(disk("!system_disk")), MAY_MATCH_PVC),
        (patches(disk("system_disk == false && disk.size > 10u * GB")), MAY_MATCH_PVC),
        (patches(disk("disk.dev_path == '/dev/sdb'")), MAY_MATCH_PVC),
        (patches(disk(f"{BY_ID} || disk.transport == 'virtio'")), MAY_MATCH_PVC),
        (patches(disk("!system_disk", "RawVolumeConfig")), MAY_MATCH_PVC),
        (patches(disk("!system_disk", "SwapVolumeConfig")), MAY_MATCH_PVC),
        (patches(disk("!system_disk", "VolumeConfig", name="EPHEMERAL")), MAY_MATCH_PVC),
        ({"workerPools": [pool(configPatches=[disk("!(system_disk)")])]}, MAY_MATCH_PVC),
        (patches(disk("system_disk")), "which EPHEMERAL fills"),
        (patches(disk("system_disk", "SwapVolumeConfig")), "which EPHEMERAL fills"),
        (patches(disk(BY_ID)) | ENCRYPTED, "with a static or kms key"),
        (patches(disk("system_disk"), volume("EPHEMERAL")) | ENCRYPTED, "nodeID"),
        (patches(disk(BY_ID, "SwapVolumeConfig")) | ENCRYPTED, "is not encrypted"),
        (patches(api_server(admissionControl=DELETE)), NO_POD_SECURITY),
        (
            patches(api_server(admissionControl=[{"name": "PodSecurity", **DELETE}])),
            NO_POD_SECURITY,
        ),
        (patches(enforce("privileged")), NO_POD_SECURITY),
        (
            patches(api_server(extraArgs={"disable-admission-plugins": "A,PodSecurity"})),
            NO_POD_SECURITY,
        ),
        (patches(api_server(admissionControl=DELETE), exempt(namespaces=["a"])), NO_POD_SECURITY),
        (patches(NO_DNS), "disables CoreDNS"),
        (patches(document("KubeCoreDNSConfig", enabled=False)), "disables CoreDNS"),
        ({"talosVersion": "v1.14.0"} | ISOLATED, "talosVersion: v1.14.0 restarts containerd"),
        (
            {"talosVersion": "v1.14.1"}
            | patches(document("SecurityProfileConfig", workloadIsolation=True)),
            "talosVersion: v1.14.1 restarts containerd",
        ),
    ],
)
def test_a_risky_patch_gets_one_warning(settings: dict[str, Any], text: str) -> None:
    (warning,) = ClusterConfig.parse(raw(settings)).warnings

    assert text in warning


@pytest.mark.parametrize(
    "settings",
    [
        patches(KUBESPAN) | {"cilium.values": {"bpf": {"masquerade": False}}},
        patches(KUBESPAN) | {"cilium.values": {"bpf": {"hostLegacyRouting": True}}},
        patches(KUBESPAN) | {"cilium.encryption": "ipsec"},
        patches(KUBESPAN, {"machine": {"network": {"kubespan": DELETE}}}),
        patches(document("KubeSpanConfig", enabled=False)),
        patches(disk(BY_ID)),
        patches(disk(f"!system_disk && {BY_ID}")),
        patches(disk("!system_disk"), disk(BY_ID)),
        patches(disk("!system_disk"), document("UserVolumeConfig", name="data", **DELETE)),
        patches(disk("system_disk"), volume("EPHEMERAL")),
        patches(disk("system_disk", "VolumeConfig", name="EPHEMERAL")),
        patches(disk(BY_ID), document("UserVolumeConfig", name="data", encryption=LUKS))
        | ENCRYPTED,
        patches(document("UserVolumeConfig", name="data", volumeType="directory")) | ENCRYPTED,
        patches(api_server(admissionControl=DELETE), enforce("restricted")),
        patches(enforce("privileged"), NO_DNS, place="workers"),
        patches(NO_DNS, {"cluster": {"coreDNS": {"disabled": False}}}),
        {"talosVersion": "v1.14.0"},
        {"talosVersion": "v1.14.2"} | ISOLATED,
    ],
)
def test_a_safe_patch_gets_no_warning(settings: dict[str, Any]) -> None:
    assert ClusterConfig.parse(raw(settings)).warnings == ()


def test_a_warning_shows_nothing_of_a_secret_patch() -> None:
    settings = patches(disk("disk.model == 'hush'", name="hush")) | ENCRYPTED

    warnings = ClusterConfig.parse(raw(settings), secret_keys=["talos"]).warnings

    assert len(warnings) == 2
    assert "hush" not in str(warnings)


def test_the_fix_for_an_existing_cluster_notes_that_coredns_keeps_running() -> None:
    (warning,) = node_problems(ClusterConfig.parse(raw(patches(NO_DNS))))

    assert "CoreDNS that already runs stays" in for_running_cluster(warning).fix
