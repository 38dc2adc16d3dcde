"""The document kinds and keys that are new in Talos 1.15, and its config of containerd."""

from typing import Any

import pytest

from oxide_components.cluster.machine_config.config_diff import changed_keys
from oxide_components.cluster.machine_config.config_masks import Masks
from oxide_components.cluster.machine_config.volume_changes import fixed_changes
from oxide_components.cluster.nodes.config_keys import keys_for_reboot
from oxide_components.common.formats import go_yaml
from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.patches.newer_documents import split_patches, unreadable_parts
from oxide_components.settings.patches.translation import translated_patches
from tests.support.patch_settings import document, patches
from tests.support.stack_values import raw

MAIN = "version: v1alpha1\nmachine:\n    type: worker\n"
METRICS = '[metrics]\naddress = "0.0.0.0:11234"\n'
MIRRORS = '[plugins."io.containerd.cri.v1.images"]\ndiscard_unpacked_layers = false\n'


def _parsed(patch: dict[str, Any], talos: str = "v1.15.1") -> ClusterConfig:
    return ClusterConfig.parse(raw({"talosVersion": talos} | patches(patch)))


def _config(patch: dict[str, Any]) -> str:
    return f"{MAIN}---\n{go_yaml.dump(patch)}"


def _tmpfs(size: str) -> dict[str, Any]:
    provisioning = {"maxSize": size}
    return document("UserVolumeConfig", name="a", volumeType="tmpfs", provisioning=provisioning)


def _containerd(text: str) -> dict[str, Any]:
    return document("CRICustomizationConfig", name="a", content=text)


@pytest.mark.parametrize(
    ("patch", "too_old", "needed"),
    [
        (document("DiskSMARTConfig"), "v1.14.9", "1.15"),
        (document("DiskSMARTConfig"), "v1.13.14", "1.15"),
        (document("FilesystemTrimConfig", chunkSize="1GiB"), "v1.14.9", "1.15"),
        (document("EthernetConfig", name="eth0", flowControl={"rx": True}), "v1.14.9", "1.15"),
        (_tmpfs("64MiB"), "v1.14.9", "1.15"),
        (document("ImagePullConfig"), "v1.15.0", "1.15.1"),
    ],
)
def test_a_new_part_bypasses_the_provider_and_reaches_no_older_node(patch, too_old, needed):
    assert not _parsed(patch).warnings
    with pytest.raises(ConfigError, match=f"needs Talos {needed} or newer"):
        _parsed(patch, too_old)

    assert split_patches([go_yaml.dump(patch)])[0] == []
    assert unreadable_parts(_config(patch), too_old)
    assert not unreadable_parts(_config(patch), "v1.15.1")


def test_the_etcd_member_is_translated():
    arguments = {"extraArgs": {"election-timeout": "5000"}}
    patch = go_yaml.dump(document("EtcdMemberConfig", **arguments))

    (translation,) = translated_patches([patch])

    assert go_yaml.load(translation) == {"cluster": {"etcd": arguments}}


@pytest.mark.parametrize(
    ("patch", "message"),
    [
        (document("EtcdCAConfig", issuingCA={"key": "planted"}), "cluster's secrets"),
        (document("EtcdMemberConfig", extraArgs={"data-dir": "/a"}), "a flag that Talos reserves"),
        (document("EtcdMemberConfig", image="etcd:v3.7.5"), "pins etcd's version"),
        (document("EtcdMemberConfig", advertisedSubnets=["10.9.0.0/24"]), "controlPlaneSubnet"),
        (
            document("KubeAuthorizerConfig", name="a", type="Webhook", kubeconfig="planted"),
            "KubeAuthorizerConfig.kubeconfig.* has no equivalent",
        ),
        (document("ResolverConfig", hostDNS={"logLevel": "warn"}), "logLevel.* has no equivalent"),
        (document("KubePrismConfig", readinessCheck=True), "has no equivalent"),
        ({"machine": {"features": {"trustdCheckExtKeyUsage": True}}}, "is too new for Pulumi's"),
    ],
)
def test_a_part_that_conflicts_with_oxides_config_is_rejected(patch, message):
    with pytest.raises(ConfigError, match=message) as raised:
        _parsed(patch)

    assert "planted" not in str(raised.value)


@pytest.mark.parametrize(
    ("patch", "text"),
    [
        (document("NetworkLinkIngressConfig", name="eth1"), "Cilium replaces kube-proxy"),
        (document("ImagePullConfig", enforceDestinationPolicy=False), "lets a registry redirect"),
        (_containerd(METRICS), "io.containerd.server.v1.metrics"),
        (
            {
                "machine": {
                    "files": [
                        {
                            "op": "create",
                            "path": "/etc/cri/conf.d/20-customization.part",
                            "content": METRICS,
                        }
                    ]
                }
            },
            "io.containerd.server.v1.metrics",
        ),
    ],
)
def test_a_risky_or_ignored_part_gets_one_warning(patch, text):
    (warning,) = _parsed(patch).warnings

    assert text in warning


@pytest.mark.parametrize(
    ("text", "talos"),
    [(METRICS, "v1.14.9"), (MIRRORS, "v1.15.1"), ('[debug]\nlevel = "info"', "v1.15.1")],
)
def test_a_table_that_containerd_reads_gets_no_warning(text, talos):
    assert not _parsed(_containerd(text), talos).warnings


@pytest.mark.parametrize(
    ("kind", "reboots"), [("CPUPartitionConfig", True), ("WorkloadResourceConfig", False)]
)
def test_only_a_document_that_is_read_at_boot_needs_a_reboot(kind, reboots):
    keys = changed_keys(MAIN, _config(document(kind)))

    assert bool(keys_for_reboot(keys, "v1.15.1", is_control_plane=False)) == reboots


def test_a_tmpfs_volume_can_shrink():
    assert not [*fixed_changes(_config(_tmpfs("64MiB")), _config(_tmpfs("32MiB")))]


@pytest.mark.parametrize(
    "patch",
    [
        document("KubeAuthenticationWebhookConfig", kubeconfig="{users: [planted]}"),
        document("InlineDataVolumeConfig", name="a", files={"b": {"contents": "planted"}}),
        document("VirtualMachineConfig", name="a", guest={"cloudInit": {"userData": "planted"}}),
        document("BGPInstanceConfig", name="a", neighbors=[{"authPassword": "planted"}]),
    ],
)
def test_what_talos_redacts_is_masked(patch):
    assert "planted" not in Masks([]).config(_config(patch))
