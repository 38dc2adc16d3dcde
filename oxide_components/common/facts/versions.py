"""The default versions of Talos, Kubernetes, Cilium and the add-ons, and compatibility tables."""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime, timedelta
from typing import Final, Self

DEFAULT_TALOS_VERSION: Final = "v1.15.1"
DEFAULT_KUBERNETES_VERSION: Final = "1.36.8"
DEFAULT_CILIUM_VERSION: Final = "1.20.6"

HCLOUD_CCM_CHART_VERSION: Final = "1.39.3"
"""
The default version of the Helm chart hcloud-cloud-controller-manager. Source: tag v1.39.3 of
hetznercloud/hcloud-cloud-controller-manager, December 2026.
"""

OLDEST_HCLOUD_CCM: Final = "1.30.1"
"""Older ones crash without the servers' `datacenter`, which Hetzner removed in July 2026."""

HCLOUD_CSI_CHART_VERSION: Final = "2.25.0"
"""
The default version of the Helm chart hcloud-csi, which has the version of its driver. Source: tag
v2.25.0 of hetznercloud/csi-driver, December 2026.
"""

OLDEST_HCLOUD_CSI: Final = "2.21.2"
"""Older ones can mistake a late device for an empty one. Source: hetznercloud/csi-driver#1381."""

SAFE_HCLOUD_CSI: Final = "2.24.0"
"""Older ones do not verify a device's serial number. Source: hetznercloud/csi-driver#1457."""

METRICS_SERVER_CHART_VERSION: Final = "3.14.0"
"""
The default version of the Helm chart metrics-server. Source: tag metrics-server-helm-chart-3.14.0
of kubernetes-sigs/metrics-server.
"""

OLDER_METRICS_SERVER_CHART_VERSION: Final = "3.13.1"
"""The default before Kubernetes `METRICS_SERVER_SINCE`. It supports 1.31 and newer."""

CERTIFICATE_APPROVER_IMAGE: Final = "ghcr.io/alex1989hu/kubelet-serving-cert-approver:0.12.1"
"""
The image of the controller that approves the kubelets' serving certificates. Source: release
v0.12.1 of alex1989hu/kubelet-serving-cert-approver. Unlike that project's release names, its image
tags do not start with `v`.
"""

TALOS_BACKUP_IMAGE: Final = "ghcr.io/siderolabs/talos-backup:v0.1.0"
"""
The image for scheduled etcd backups. Source: releases of siderolabs/talos-backup, December 2026.
"""

CLUSTER_AUTOSCALER_IMAGE: Final = "registry.k8s.io/autoscaling/cluster-autoscaler:v1.36.2"
"""
The cluster autoscaler image for the default Kubernetes version. Autoscaler versions before 1.36
cannot put Oxide's labels on the servers that they create. Source: tag cluster-autoscaler-1.36.2 of
kubernetes/autoscaler.
"""

# Release tags have no leading zeros. The length is limited because `int` rejects huge numbers.
_NUMBER: Final = r"(0|[1-9][0-9]{0,8})"
_VERSION: Final = re.compile(
    rf"{_NUMBER}\.{_NUMBER}\.{_NUMBER}(?:-((?:alpha|beta|rc)\.(?:0|[1-9][0-9]{{0,8}})))?"
)


@dataclass(frozen=True, order=True)
class Minor:
    """A major and minor version, such as 1.35."""

    major: int
    minor: int

    def __str__(self) -> str:
        return f"{self.major}.{self.minor}"

    @property
    def successor(self) -> Self:
        return replace(self, minor=self.minor + 1)


AUTOSCALER_SINCE: Final = Minor(1, 34)
"""
The oldest Kubernetes version that `CLUSTER_AUTOSCALER_IMAGE` works with. That autoscaler lists
objects of the API resource.k8s.io/v1, which older Kubernetes versions do not serve.
"""


METRICS_SERVER_SINCE: Final = Minor(1, 34)
"""The oldest Kubernetes version for `METRICS_SERVER_CHART_VERSION`. Source: its README.md."""

SAFE_HCLOUD_CSI_SINCE: Final = Minor(1, 34)
"""The oldest Kubernetes version that `SAFE_HCLOUD_CSI` supports. Source: the driver's changelog."""


@dataclass(frozen=True)
class Version:
    """A full version, such as 1.35.4 or 1.14.0-rc.1."""

    major: int
    minor: int
    patch: int
    pre_release: str = ""

    @property
    def series(self) -> Minor:
        return Minor(self.major, self.minor)

    @property
    def numbers(self) -> tuple[int, int, int]:
        """
        The tuple (major, minor, patch), for comparing versions. A pre-release such as 1.14.0-rc.1
        has the same tuple as 1.14.0.
        """
        return self.major, self.minor, self.patch

    def __str__(self) -> str:
        suffix = f"-{self.pre_release}" if self.pre_release else ""
        return f"{self.major}.{self.minor}.{self.patch}{suffix}"


def _span(first: int, last: int) -> tuple[Minor, ...]:
    return tuple(Minor(1, minor) for minor in range(first, last + 1))


TALOS_KUBERNETES: Final[dict[Minor, tuple[Minor, ...]]] = {
    Minor(1, 11): _span(29, 34),
    Minor(1, 12): _span(30, 35),
    Minor(1, 13): _span(31, 36),
    Minor(1, 14): _span(32, 37),
    Minor(1, 15): _span(33, 38),
}
"""
The Kubernetes minor versions that each Talos minor version supports.

Source: Talos' support matrix and pkg/machinery/compatibility in siderolabs/talos. Tests compare
this table with the Talos Go library in Oxide's test environment (lab/), for the versions that the
library knows.
"""

TALOS_ETCD: Final[dict[Minor, Minor]] = {
    Minor(1, 13): Minor(3, 6),
    Minor(1, 14): Minor(3, 7),
    Minor(1, 15): Minor(3, 7),
}
"""
The etcd minor version of each Talos minor version. Source: `DefaultEtcdVersion` in
pkg/machinery/constants of siderolabs/talos.
"""

LIVE_ETCD_TALOS: Final = Minor(1, 15)
"""
The first Talos version that restarts etcd as soon as its image or arguments change, whatever the
other members do. Source: internal/app/machined/pkg/controllers/etcd/service.go.
"""

CILIUM_KUBERNETES: Final[dict[Minor, tuple[Minor, ...]]] = {
    Minor(1, 18): _span(30, 33),
    Minor(1, 19): _span(32, 35),
    Minor(1, 20): _span(33, 36),
}
"""
The Kubernetes minor versions that each Cilium minor version is tested with.

Source: Documentation/network/kubernetes/compatibility.rst of each release branch of cilium/cilium.
"""

STRICT_KERNEL_TALOS: Final = Minor(1, 15)
"""The first Talos version with Linux 7.2 or newer, which rejects a probe of older Cilium agents."""

CILIUM_FOR_STRICT_KERNEL: Final = {
    Minor(1, 18): Version(1, 18, 14),
    Minor(1, 19): Version(1, 19, 8),
    Minor(1, 20): Version(1, 20, 2),
}
"""The first release of each Cilium minor version that starts there. Source: cilium/cilium#48016."""

CILIUM_GATEWAY_API: Final[dict[Minor, str]] = {
    Minor(1, 18): "v1.3.0",
    Minor(1, 19): "v1.4.1",
    Minor(1, 20): "v1.6.1",
}
"""
The Gateway API version that each Cilium minor version implements.

Source for Cilium 1.19: Documentation/network/servicemesh/gateway-api/gateway-api.rst of
cilium/cilium v1.19.6.

In Cilium v1.18.8, that page still names Gateway API v1.2.0. The table has v1.3.0 instead, because
the go.mod of Cilium v1.18.0 already requires a Gateway API revision later than v1.3.0. Cilium 1.18
also passed the core conformance tests of v1.3.0 (conformance/reports/v1.3.0/cilium-cilium in
kubernetes-sigs/gateway-api). The CRDs of v1.3.0 are a superset of those of v1.2.0.
"""

KUBERNETES_ENDS: Final[dict[Minor, date]] = {
    Minor(1, 33): date(2026, 6, 28),
    Minor(1, 34): date(2026, 10, 27),
    Minor(1, 35): date(2027, 2, 28),
    Minor(1, 36): date(2027, 6, 28),
    Minor(1, 37): date(2027, 10, 28),
    Minor(1, 38): date(2028, 2, 28),
}
"""
The end-of-life date of each Kubernetes minor version, 14 months after its release.

Source: content/en/releases/patch-releases.md in kubernetes/website.
"""

TALOS_ENDS: Final[dict[Minor, date]] = {
    Minor(1, 13): date(2026, 9, 3),
    Minor(1, 14): date(2026, 12, 23),
}
"""
The end of community support of each Talos minor version, which is the release date of the next one.

Source: Talos' support matrix, and the releases of v1.14.0 and v1.15.0.
"""

TALOS_PLANNED_END: Final = Minor(1, 15), date(2027, 4, 22)
"""The newest known Talos version, and its successor's date as estimated from `_TALOS_CADENCE`."""

_TALOS_CADENCE: Final = timedelta(days=120)
"""The usual time between two minor versions of Talos."""

KUBERNETES_RELEASES: Final = {
    Minor(1, 31): "1.31.14",
    Minor(1, 32): "1.32.13",
    Minor(1, 33): "1.33.13",
    Minor(1, 34): "1.34.10",
    Minor(1, 35): "1.35.12",
    Minor(1, 36): "1.36.8",
    Minor(1, 37): "1.37.4",
}

CILIUM_RELEASES: Final = {Minor(1, 18): "1.18.18", Minor(1, 19): "1.19.12", Minor(1, 20): "1.20.6"}

TALOS_RELEASES: Final = {Minor(1, 13): "1.13.14", Minor(1, 14): "1.14.9", Minor(1, 15): "1.15.1"}
"""
The newest patch release of each Talos minor version as of January 2027. Messages suggest these
versions to the user.
"""

MINIMUM_TALOS: Final = Minor(1, 13)
"""
The oldest Talos version that Oxide supports. From this version on, Talos can install an upgrade
without rebooting, which lets Oxide check the other nodes between a node's install and its reboot.
"""

PROVIDER_CONTRACT: Final = Minor(1, 13)
"""
The newest Talos version for which Pulumi's Talos provider can generate machine configs. Talos calls
this version the config's "version contract". pulumiverse-talos 0.8 is built with Talos' machinery
library 1.13.
"""


def parse(text: str) -> Version | None:
    """Parse a version such as 1.35.4 or 1.14.0-rc.1, or return None if it is invalid."""
    match = _VERSION.fullmatch(text)
    if match is None:
        return None
    major, minor, patch, pre_release = match.groups()
    return Version(int(major), int(minor), int(patch), pre_release or "")


def parse_talos(text: str) -> Version | None:
    """Parse a Talos version such as v1.13.9, or return None if it is invalid."""
    return parse(text[1:]) if text.startswith("v") else None


def version_of(text: str, mark: str = "") -> Version:
    """
    Parse a version that must start with the prefix `mark`, such as `v` for Talos versions. Raise
    ValueError if it is invalid.
    """
    version = parse(text.removeprefix(mark)) if text.startswith(mark) else None
    if version is None:
        raise ValueError(f"{text} is not a version")
    return version


def parse_contract(text: str) -> Minor | None:
    """
    Parse a Talos version contract such as v1.13, or return None if it is invalid. The contract is
    the Talos minor version for which a machine config is generated.
    """
    version = parse_talos(f"{text}.0")
    return None if version is None else version.series


def contract_of(talos_version: str) -> str:
    """
    Return the version contract for a new cluster, that is, the Talos minor version for which its
    machine configs are generated.

    The contract is the minor version of `talos_version`, but at most the newest one that Pulumi's
    Talos provider supports. An older contract is safe: Talos loads configs that were generated for
    an older version, but not those for a newer one.
    """
    return f"v{min(version_of(talos_version, 'v').series, PROVIDER_CONTRACT)}"


def today() -> date:
    """Return the date with which the ends of support are compared."""
    return datetime.now(UTC).date()


def with_successor(table: Mapping[Minor, tuple[Minor, ...]]) -> dict[Minor, tuple[Minor, ...]]:
    """
    Add the next minor version to a table of supported Kubernetes versions. It is assumed to drop
    the oldest Kubernetes version of its predecessor, and to add only one.
    """
    newest = max(table)
    return {**table, newest.successor: tuple(minor.successor for minor in table[newest])}


def expected_end_of(talos: Minor) -> date:
    """Estimate the end of support of the newest known Talos version, or of a later one."""
    newest, planned = TALOS_PLANNED_END
    return planned + (talos.minor - newest.minor) * _TALOS_CADENCE


def oldest(tags: Iterable[str]) -> Version | None:
    """Return the lowest of the tags that are versions, with or without a `v` prefix."""
    versions = [version for tag in tags if (version := parse(tag.removeprefix("v")))]
    return min(versions, key=lambda version: version.numbers, default=None)


def newest(tags: Iterable[str]) -> Version | None:
    versions = [version for tag in tags if (version := parse(tag.removeprefix("v")))]
    return max(versions, key=lambda version: version.numbers, default=None)


def etcd_of(talos_version: str) -> Minor | None:
    """
    Return the etcd minor version of a Talos version, or None if that is invalid or too old.

    Each Talos after the newest known one is assumed to have the next etcd. Assuming the same etcd
    could start a downgrade of etcd that no node needs.
    """
    version = parse_talos(talos_version)
    if version is None:
        return None
    newest = max(TALOS_ETCD)
    if version.series <= newest:
        return TALOS_ETCD.get(version.series)
    etcd = TALOS_ETCD[newest]
    return replace(etcd, minor=etcd.minor + max(version.minor - newest.minor, 1))


def has_etcd_controllers(talos_version: str | None) -> bool:
    """
    Return whether this Talos runs etcd through controllers.

    They retry a failed pull of its image, and let an interrupted learner join from scratch.
    """
    version = parse_talos(talos_version or "")
    return version is not None and version.series >= LIVE_ETCD_TALOS


def gateway_api_of(cilium: str) -> str:
    """
    Return the Gateway API version that a Cilium version implements. For an unknown Cilium version,
    return the newest Gateway API version that Oxide knows.
    """
    newest = CILIUM_GATEWAY_API[max(CILIUM_GATEWAY_API)]
    return CILIUM_GATEWAY_API.get(version_of(cilium).series, newest)


def metrics_server_chart_for(kubernetes: str) -> str:
    """Return the default version of the chart metrics-server for a Kubernetes version."""
    if version_of(kubernetes).series < METRICS_SERVER_SINCE:
        return OLDER_METRICS_SERVER_CHART_VERSION
    return METRICS_SERVER_CHART_VERSION


def span_text(minors: Sequence[Minor]) -> str:
    """Format a range of minor versions, such as `1.32 to 1.35`."""
    return f"{minors[0]} to {minors[-1]}"
