"""Rejects Talos manifests that install what an add-on installs. Neither takes over the other."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from oxide_components.clients.kubernetes.kube_object import KubeObject
from oxide_components.common.facts.naming import CERTIFICATE_APPROVER
from oxide_components.common.formats.paths import value_at
from oxide_components.errors import Problem
from oxide_components.settings.policy import unless_recorded
lazy from oxide_components.settings.schema.settings import Settings

from .combined_patches import Document, by_object
from .machine_config_patches import documents


@dataclass(frozen=True)
class _Installation:
    name: str
    url: str
    """A regex for the end of its official manifests' URLs."""
    shared_object: tuple[str, str]
    """The kind and name of an object without a namespace that both installations have."""


_APPROVER: Final = _Installation(
    CERTIFICATE_APPROVER,
    rf"{CERTIFICATE_APPROVER}(/.*-install)?\.yaml",
    ("ClusterRoleBinding", CERTIFICATE_APPROVER),
)
_METRICS_SERVER: Final = _Installation(
    "metrics-server",
    r"metrics-server/.*(components|high-availability.*)\.yaml",
    ("APIService", "v1beta1.metrics.k8s.io"),
)
_CLOUD_CONTROLLER: Final = _Installation(
    "Hetzner's cloud controller",
    r"hcloud-cloud-controller-manager/.*ccm(-networks)?\.yaml",
    ("ClusterRole", "system:hcloud-cloud-controller-manager"),
)
_CSI_DRIVER: Final = _Installation(
    "Hetzner's CSI driver", r"/hcloud-csi\.yml", ("CSIDriver", "csi.hetzner.cloud")
)


def duplicate_problems(settings: Settings, config: Sequence[Document]) -> Iterator[Problem]:
    """`config` has the documents of the control planes' patches."""
    for installation, setting in _installations(settings).items():
        reason = f"installs {installation.name}, which conflicts with the one of {setting}"
        fix = "remove the manifest"
        for document, path, url in _urls(config):
            if re.search(f"{installation.url}$", str(url)):
                yield unless_recorded(document.problem(path, url, reason, fix))
        for document, path, manifest in _inline_manifests(config):
            if installation.shared_object in _objects(str(manifest)):
                yield unless_recorded(document.problem(path, installation.name, reason, fix))


def _installations(settings: Settings) -> dict[_Installation, str]:
    """Return what Oxide installs, each with a setting that asks for it."""
    enabled = {}
    if settings.talos.given("signed_kubelet_certificates") is True:
        enabled[_APPROVER] = "talos.signedKubeletCertificates"
    if settings.addons.given("metrics_server"):
        enabled[_APPROVER] = enabled[_METRICS_SERVER] = "addons.metricsServer"
    if settings.addons.given("cloud_controller"):
        enabled[_CLOUD_CONTROLLER] = "addons.cloudController"
    if settings.addons.given("csi"):
        enabled[_CSI_DRIVER] = "addons.csi"
    return enabled


def _urls(config: Sequence[Document]) -> Iterator[tuple[Document, str, object]]:
    for document in config:
        for path in ("cluster.extraManifests", "cluster.externalCloudProvider.manifests"):
            yield from ((document, path, url) for url in document.entries(path))
    for document in _of_kind(config, "KubeExternalManifestConfig"):
        yield document, "url", document.at("url")


def _inline_manifests(config: Sequence[Document]) -> Iterator[tuple[Document, str, object]]:
    path = "cluster.inlineManifests"
    for document in config:
        for entry in document.entries(path):
            yield document, path, value_at(entry, "contents")
    for document in _of_kind(config, "KubeInlineManifestConfig"):
        yield document, "manifest", document.at("manifest")


def _of_kind(config: Sequence[Document], kind: str) -> Iterator[Document]:
    for (actual_kind, _), merged in by_object(config).items():
        if actual_kind == kind:
            yield from merged


def _objects(manifest: str) -> list[tuple[object, object]]:
    return [(entry.kind, entry.name) for entry in map(KubeObject, documents(manifest))]
