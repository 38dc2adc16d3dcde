"""Warns about patches that change one half of a feature, where a setting manages both halves."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from oxide_components.common.facts.document_kinds import SYSTEM_VOLUMES
from oxide_components.common.formats.paths import as_text
from oxide_components.errors import WARNING, Problem
from oxide_components.settings.policy import never_failing

from .combined_patches import Document, by_object, last_value


@dataclass(frozen=True, kw_only=True)
class _Feature:
    """A feature that needs both a value in the machine config and a workload in the cluster."""

    setting: str
    paths: Sequence[str]
    """The machine config paths that enable the feature. Oxide sets the first."""
    without_workload: str = ""
    """The result of a patch that enables the feature. Empty if that is harmless."""
    without_value: str
    """The result of a patch that disables the feature while the setting is enabled."""
    workload: str = ""
    """A regex that recognizes the workload in the user's manifests, or in their paths."""


_FEATURES: Final = (
    _Feature(
        setting="talos.signedKubeletCertificates",
        paths=(
            "machine.kubelet.extraArgs.rotate-server-certificates",
            "machine.kubelet.extraConfig.serverTLSBootstrap",
        ),
        without_workload=(
            "makes kubelets request certificates: without an approver, `kubectl logs`, "
            "`kubectl exec` and metrics fail"
        ),
        without_value="leaves kubelets with self-signed certificates, which metrics-server rejects",
        workload="approver|talos-cloud-controller-manager",
    ),
    _Feature(
        setting="addons.cloudController",
        paths=(
            "cluster.externalCloudProvider.enabled",
            "machine.kubelet.extraArgs.cloud-provider",
            "cluster.controllerManager.extraArgs.cloud-provider",
        ),
        without_workload=(
            "relies on a cloud controller: without one, new nodes "
            "keep the taint node.cloudprovider.kubernetes.io/uninitialized and run no ordinary pods"
        ),
        without_value=(
            "keeps the cloud controller from initializing new nodes, so load balancers do not "
            "target them"
        ),
        workload="cloud-controller-manager|externalCloudProvider",
    ),
    _Feature(
        setting="backup.schedule",
        paths=("machine.features.kubernetesTalosAPIAccess.enabled",),
        without_value="closes the Talos API to pods, so scheduled etcd snapshots fail",
    ),
)

DISCARDS: Final = "encryption.allowDiscards"
_ENABLED: Final = ("true", "external")
_MANIFESTS: Final = (
    "cluster.extraManifests",
    "cluster.inlineManifests",
    "cluster.externalCloudProvider.manifests",
)
_MANIFEST_KINDS: Final = ("KubeExternalManifestConfig", "KubeInlineManifestConfig")


@never_failing()
def feature_warnings(
    config: Sequence[Document], control_plane: Sequence[Document]
) -> Iterator[Problem]:
    """
    Yield the warnings for the documents of all patches of a node, including Oxide's own.

    `control_plane` has the control planes' documents, whose manifests may install a workload.
    """
    main = [document for document in config if document.kind is None]
    own = [document for document in main if not document.patch.setting]
    manifests = " ".join(map(_manifests, control_plane))
    for feature in _FEATURES:
        if last_value(own, feature.paths[0])[1]:
            yield from _disabled(feature, main)
        elif feature.without_workload and not re.search(feature.workload, manifests):
            yield from _enabled(feature, main)


def _manifests(document: Document) -> str:
    if document.kind in _MANIFEST_KINDS:
        return str(document.content)
    return str({path: entries for path in _MANIFESTS if (entries := document.entries(path))})


def _enabled(feature: _Feature, main: Sequence[Document]) -> Iterator[Problem]:
    for path in feature.paths:
        document, value = last_value(main, path)
        if document and as_text(value) in _ENABLED:
            fix = f"unless you install one yourself, remove it and set {feature.setting} to true"
            yield document.problem(path, value, feature.without_workload, fix, level=WARNING)


def _disabled(feature: _Feature, main: Sequence[Document]) -> Iterator[Problem]:
    path = feature.paths[0]
    document, value = last_value(main, path)
    if document and as_text(value) not in _ENABLED:
        fix = f"remove it, because {feature.setting} manages this value"
        shown = "delete" if value is None else value
        yield document.problem(path, shown, feature.without_value, fix, level=WARNING)


def allows_discards(config: Sequence[Document]) -> bool:
    ephemeral = by_object(config).get(("VolumeConfig", "EPHEMERAL"), [])
    return bool(last_value(ephemeral, DISCARDS)[1])


@never_failing()
def disk_warnings(config: Sequence[Document]) -> Iterator[Problem]:
    own_kinds = [document.kind for document in config if not document.patch.setting]
    main = [document for document in config if document.kind is None]
    objects = by_object(config)
    encrypted: dict[str, tuple[Document, str]] = {}
    for name in SYSTEM_VOLUMES:
        forms = {
            "encryption": objects.get(("VolumeConfig", name), []),
            f"machine.systemDiskEncryption.{name.lower()}": main,
        }
        for path, documents in forms.items():
            document, value = last_value(documents, path)
            if document and value:
                encrypted[name] = document, path
    # With talos.diskEncryption, `patch_protections` names the patch that removes the encryption.
    if len(encrypted) == 1 and "VolumeConfig" not in own_kinds:
        ((name, (document, path)),) = encrypted.items()
        (other,) = set(SYSTEM_VOLUMES) - {name}
        reason = f"is encrypted, but {other} is not, and both partitions hold secrets"
        fix = f"encrypt {other} too, or remove it and set talos.diskEncryption to true"
        yield document.problem(path, name, reason, fix, level=WARNING)
    trim = objects.get(("FilesystemTrimConfig", ""), [])
    is_patched = trim and trim[-1].patch.setting
    if is_patched and "EPHEMERAL" in encrypted and not allows_discards(config):
        reason = f"does not trim EPHEMERAL, which is encrypted without {DISCARDS}"
        fix = f"set talos.filesystemTrim to true, or set {DISCARDS} in your own VolumeConfig"
        yield trim[-1].problem("kind", "FilesystemTrimConfig", reason, fix, level=WARNING)


@never_failing()
def kubespan_warnings(config: Sequence[Document]) -> Iterator[Problem]:
    """For a cluster with BPF host routing, which bypasses the routing rules of KubeSpan."""
    path = "KubeSpanConfig.enabled"
    document, value = last_value(by_object(config).get(("KubeSpanConfig", ""), ()), "enabled")
    if document is None:
        path = "machine.network.kubespan.enabled"
        document, value = last_value(config, path)
    if document and as_text(value) == "true":
        reason = "conflicts with Cilium's bpf.masquerade, so pods may not reach other nodes"
        fix = (
            "remove it, and use cilium.encryption to encrypt pod traffic; or set "
            "cilium.values.bpf.masquerade to false"
        )
        yield document.problem(path, value, reason, fix, WARNING)
