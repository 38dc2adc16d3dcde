"""Documents of Talos 1.14 that bypass the provider, and those that are rejected."""

from typing import Any

import pytest

from oxide_components.common.formats import go_yaml
from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.parsing.stack_file import StackFile
from oxide_components.settings.patches.newer_documents import (
    newer_parts,
    split_patches,
    with_documents,
)
from tests.support.patch_settings import OLDER_TALOS, document, patches
from tests.support.stack_values import raw

MAIN = "version: v1alpha1\nmachine:\n    type: worker\n"
SYSCTLS = "apiVersion: v1alpha1\nkind: SysctlConfig\nparams:\n  a.b: 1.10 # as typed\n"
LINK = "apiVersion: v1alpha1\nkind: LinkConfig\nname: eth2\n"


def problems(settings: dict[str, Any], **options: Any) -> tuple[str, ...]:
    try:
        ClusterConfig.parse(raw({"adminCidrs": ["203.0.113.7/32"], **settings}), **options)
    except ConfigError as error:
        return error.problems
    return ()


def test_patches_that_the_provider_reads_reach_it_unchanged() -> None:
    texts = [f"# kind\nmachine: {{}}\n---\n{LINK}", "not: [yaml, kind", ""]

    assert split_patches(texts) == (texts, [])
    assert with_documents(MAIN, []) is MAIN


def test_a_newer_document_bypasses_the_provider_and_keeps_its_text() -> None:
    older, newer = split_patches([f"# a\n---\n{SYSCTLS}---\n{LINK}", "--- \n" + SYSCTLS.strip()])

    assert older == [f"---\n{LINK}"]
    assert with_documents(MAIN, newer[:1]) == f"{MAIN}---\n{SYSCTLS}"
    assert len(go_yaml.load_all(with_documents(MAIN, newer))) == 2


def test_later_patches_of_a_document_follow_one_with_a_newer_key() -> None:
    size, trim, other = (
        go_yaml.dump(document("VolumeConfig", name=name, **fields))
        for name, fields in (
            ("EPHEMERAL", {"provisioning": {"maxSize": "20GB"}}),
            ("EPHEMERAL", {"trim": {"enabled": False}}),
            ("STATE", {}),
        )
    )

    assert split_patches([size, trim, size, other]) == ([size, other], [trim, size])


@pytest.mark.parametrize(
    ("fields", "parts"),
    [
        (document("ResolverConfig", nameservers=[{"address": "192.0.2.1"}]), []),
        (
            document("ResolverConfig", nameservers=[{}, {"protocol": "DoT"}]),
            ["ResolverConfig.nameservers.protocol"],
        ),
        (document("UserVolumeConfig", name="a", filesystem={"type": "ext4"}), []),
        (
            document("UserVolumeConfig", name="a", filesystem={"type": "btrfs"}),
            ["UserVolumeConfig.filesystem.type=btrfs"],
        ),
        (document("KindOfTalos116"), ["KindOfTalos116"]),
    ],
)
def test_newer_keys_and_values_are_recognized(fields: dict[str, Any], parts: list[str]) -> None:
    assert [part.name for part in newer_parts(go_yaml.dump(fields))] == parts


@pytest.mark.parametrize("is_text", [True, False])
def test_a_secret_patch_is_never_printed(is_text: bool) -> None:
    patch = document("KubeletConfig", extraArgs={"planted-key": "a", "cert-dir": "planted"})
    file = StackFile(mappings=set() if is_text else {"talos.patches.all[0]"})

    (line,) = problems(
        patches(go_yaml.dump(patch) if is_text else patch), secret_keys=["talos"], file=file
    )

    assert "planted" not in line
    assert "KubeletConfig.extraArgs" in line


@pytest.mark.parametrize(
    ("patch", "message"),
    [
        (document("KubeletConfig", image="kubelet:v1"), "use kubernetesVersion"),
        (document("KubeletConfig", extraArgs={"node-labels": "k8s.io/c=d"}), "k8s.io"),
        (document("KubeNodeConfig", taints={"a": "b:NoSchedule"}), "all labels of workers"),
        (document("KubeNodeConfig", labels={"node-role.kubernetes.io/db": ""}), "kubernetes.io"),
        (document("KubeNodeConfig", nodeIP={"validSubnets": ["10.1.0.0/16"]}), "workerSubnet"),
        (document("KubeNetworkConfig", podSubnets=["10.1.0.0/16"]), "use podCidr"),
        (document("KubeProxyConfig", enabled=True), "Cilium replaces kube-proxy"),
        (document("KubeAPIServerCAConfig", issuingCA={"key": "planted"}), "cluster's secrets"),
        (document("KubeEtcdEncryptionConfig", config={"secret": "planted"}), "cluster's secrets"),
        (document("KubeAuthenticationConfig", configuration={}), "is ignored by Talos"),
        (document("KubeAPIServerConfig", startupProbes=True), "has no equivalent"),
        (document("SysctlConfig", params={"vm": {"swappiness": "1"}}), 'params["vm.swappiness"]'),
    ],
)
def test_unsafe_fields_of_talos_1_14_documents_are_rejected(
    patch: dict[str, Any], message: str
) -> None:
    (line,) = problems(patches(patch))

    assert message in line
    assert "planted" not in line


def test_a_talos_1_14_document_is_rejected_on_talos_1_13() -> None:
    assert problems(patches(SYSCTLS)) == ()
    assert problems(patches(SYSCTLS) | OLDER_TALOS) == (
        "oxide:talos.patches.all[0] kind: SysctlConfig needs Talos 1.14 or newer, and talosVersion "
        "is 1.13; remove it, or use Talos 1.14",
    )


@pytest.mark.parametrize(
    ("match", "warnings"),
    [("!system_disk", 1), ("'/dev/disk/by-id/scsi-0HC_Volume_1' in disk.symlinks", 0)],
)
def test_a_volume_group_that_may_take_the_disk_of_a_pvc_gets_a_warning(
    match: str, warnings: int
) -> None:
    group = document(
        "LVMVolumeGroupConfig", name="a", provisioning={"volumeSelector": {"match": match}}
    )
    config = ClusterConfig.parse(raw(patches(group)))

    assert sum("volume of a PVC" in line for line in config.warnings) == warnings


def test_workload_isolation_with_iscsi_gets_a_warning() -> None:
    settings = {"talos.workloadIsolation": True, "talos.extensions": ["siderolabs/iscsi-tools"]}

    assert any("iscsid" in line for line in ClusterConfig.parse(raw(settings)).warnings)


def test_disk_encryption_comes_from_the_setting_or_from_a_patch() -> None:
    volume = document(
        "VolumeConfig", name="EPHEMERAL", encryption={"keys": [{"slot": 1, "kms": {}}]}
    )

    (line,) = problems(patches(volume) | {"talos.diskEncryption": True})

    assert line.endswith("`pulumi config set --path 'talos.diskEncryption' false`")
    assert problems(patches(volume) | {"talos.diskEncryption": False}) == ()
