"""The download locations and checksums of upstream Linux releases."""

import os
import platform
import re
from dataclasses import dataclass

PROJECT = ""
"""
Host and path of lab-node's release, like `github.com/OWNER/oxide/releases/download/lab`.

It is empty because nothing is published yet, so lab-node is built unless LAB_MIRROR has it.
"""

_KWOK = {
    "v0.8.0/amd64": "f5a4385a2ae1b9dd7f8acae18e002a75c0ebba124ae9d7259aa8dadb50711f46",
    "v0.8.0/arm64": "628f7d277860f524a2a775c217adcc58828e7b59ab0933680315784f1b8b0e37",
}
"""
SHA-256 of the kwok binaries, as shown on GitHub's release page. Only kwok has no checksum file.
"""


@dataclass(frozen=True)
class Release:
    """
    One published file: a program, or a .tar.gz that contains programs under their usual names.
    """

    path: str
    """The URL without its scheme."""
    checksum: str
    """Its checksum in hex, or host and path of the file that has it."""


def address(path: str) -> str:
    """
    Returns the URL for a host and path. With LAB_MIRROR, both are appended to the mirror's URL.
    """
    return f"{os.environ.get('LAB_MIRROR', '').rstrip('/') or 'https:/'}/{path}"


def pulumi(version: str) -> Release:
    """The CLI with its language host for Python."""
    name = f"pulumi-{version}-linux-{_architecture().replace('amd64', 'x64')}.tar.gz"
    sums = f"pulumi-{version.removeprefix('v')}-checksums.txt"
    return _github("pulumi/pulumi", version, name, sums)


def pulumi_yaml(version: str) -> Release:
    """The language host for YAML, which the CLI's archive lacks."""
    name = f"pulumi-language-yaml-{version}-linux-{_architecture()}.tar.gz"
    sums = f"pulumi-yaml-{version.removeprefix('v')}-checksums.txt"
    return _github("pulumi/pulumi-yaml", version, name, sums)


def plugin(name: str, version: str, server: str = "") -> Release:
    """A provider plugin of Pulumi.

    Args:
        name: `hcloud` for pulumi-resource-hcloud.
        version: without a v.
        server: `server` of the SDK's pulumi-plugin.json; empty for Pulumi's own providers.
    """
    owner = server.removeprefix("github://api.github.com/") or "pulumi"
    file = f"pulumi-resource-{name}-v{version}-linux-{_architecture()}.tar.gz"
    sums = f"pulumi-{name}_{version}_checksums.txt"
    return _github(f"{owner}/pulumi-{name}", f"v{version}", file, sums)


def kubernetes(version: str, component: str) -> Release:
    """One Kubernetes binary, such as kube-apiserver."""
    path = f"dl.k8s.io/release/{version}/bin/linux/{_architecture()}/{component}"
    return Release(path, f"{path}.sha256")


def etcd(version: str) -> Release:
    """The etcd server with its tools."""
    name = f"etcd-{version}-linux-{_architecture()}.tar.gz"
    return _github("etcd-io/etcd", version, name, "SHA256SUMS")


def helm(version: str) -> Release:
    """Helm."""
    path = f"get.helm.sh/helm-{version}-linux-{_architecture()}.tar.gz"
    return Release(path, f"{path}.sha256")


def talosctl(version: str) -> Release:
    """The Talos CLI."""
    name = f"talosctl-linux-{_architecture()}"
    return _github("siderolabs/talos", version, name, "sha256sum.txt")


def talos_backup(version: str) -> Release:
    """The Talos tool for etcd backups."""
    name = f"talos-backup-linux-{_architecture()}"
    return _github("siderolabs/talos-backup", version, name, "sha256sum.txt")


def kwok(version: str) -> Release | None:
    """The pod simulator kwok, or None for a version without a known checksum."""
    arch = _architecture()
    checksum = _KWOK.get(f"{version}/{arch}")
    if checksum is None:
        return None
    path = f"github.com/kubernetes-sigs/kwok/releases/download/{version}/kwok-linux-{arch}"
    return Release(path, checksum)


def lab_node(source: str) -> Release | None:
    """
    The lab-node release for exactly these sources, or None if no location is configured.

    Args:
        source: digest of lab/node.
    """
    if not PROJECT and not os.environ.get("LAB_MIRROR"):
        return None
    path = f"{PROJECT or 'oxide'}/{lab_node_archive(source, _architecture())}"
    return Release(path, f"{path}.sha256")


def lab_node_archive(source: str, architecture: str) -> str:
    """
    Returns the archive's file name. It includes the source hash, so a stale archive is never used.
    """
    return f"lab-node-{source[:16]}-linux-{architecture}.tar.gz"


def checksum_of(name: str, text: str) -> str | None:
    """
    Finds a file's checksum in an upstream checksum file.

    Args:
        name: the file name.
        text: a single checksum, or the output of sha1sum, sha256sum or sha512sum.
    """
    for line in text.splitlines():
        match = re.fullmatch(
            r"([0-9a-f]{40}|[0-9a-f]{64}|[0-9a-f]{128})(?:\s+\*?(?:\./)?(\S+))?\s*", line
        )
        if match and match[2] in (None, name):
            return match[1]
    return None


def _architecture() -> str:
    machine = platform.machine()
    return {"x86_64": "amd64", "aarch64": "arm64"}.get(machine, machine)


def _github(repository: str, tag: str, name: str, checksums: str) -> Release:
    folder = f"github.com/{repository}/releases/download/{tag}"
    return Release(f"{folder}/{name}", f"{folder}/{checksums}")
