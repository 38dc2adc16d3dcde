"""Versions of Talos, Kubernetes, Cilium and the add-ons, and the tables of what runs with what."""

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import date
from typing import Final, Self

DEFAULT_TALOS_VERSION: Final = "v1.14.8"
DEFAULT_KUBERNETES_VERSION: Final = "1.36.8"
DEFAULT_CILIUM_VERSION: Final = "1.20.5"

HCLOUD_CCM_CHART_VERSION: Final = "1.39.0"
"""Chart hcloud-cloud-controller-manager. Source: releases of hetznercloud/hcloud-cloud-controller-manager, October 2026."""

HCLOUD_CSI_CHART_VERSION: Final = "2.22.1"
"""Chart hcloud-csi. Source: chart/Chart.yaml of hetznercloud/csi-driver, August 2026."""

METRICS_SERVER_CHART_VERSION: Final = "3.13.1"
"""Chart metrics-server. Source: charts/metrics-server/Chart.yaml of kubernetes-sigs/metrics-server, August 2026."""

CERTIFICATE_APPROVER_IMAGE: Final = "ghcr.io/alex1989hu/kubelet-serving-cert-approver:0.11.0"
"""Approver of kubelets' serving certificates. Source: release v0.11.0 of alex1989hu/kubelet-serving-cert-approver, whose images carry the version without v."""

TALOS_BACKUP_IMAGE: Final = "ghcr.io/siderolabs/talos-backup:v0.1.0"
"""Talos' own program for backups of etcd. Source: releases of siderolabs/talos-backup, December 2026."""

CLUSTER_AUTOSCALER_IMAGE: Final = "registry.k8s.io/autoscaling/cluster-autoscaler:v1.36.1"
"""The autoscaler of the default Kubernetes minor. Source: tag cluster-autoscaler-1.36.1 of kubernetes/autoscaler, July 2026. Versions before 1.36 give servers no labels."""

# Releases are tagged without leading zeros, and Python reads no number of thousands of digits.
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
"""Oldest Kubernetes that `CLUSTER_AUTOSCALER_IMAGE` works with: it lists objects of resource.k8s.io/v1."""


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
        """What versions are ordered by; a pre-release counts as its release."""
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
}
"""Kubernetes minors that each Talos minor runs.

Source: the support matrix of each Talos release and the tables of talosctl (pkg/machinery/compatibility of siderolabs/talos), with which
tests compare those minors that the lab's Talos library knows.
"""

TALOS_ETCD: Final[dict[Minor, Minor]] = {Minor(1, 13): Minor(3, 6), Minor(1, 14): Minor(3, 7)}
"""Minor of etcd that each Talos minor runs. Source: DefaultEtcdVersion of siderolabs/talos, pkg/machinery/constants, at the tags."""

CILIUM_KUBERNETES: Final[dict[Minor, tuple[Minor, ...]]] = {
    Minor(1, 18): _span(30, 33),
    Minor(1, 19): _span(32, 35),
    Minor(1, 20): _span(33, 36),
}
"""Kubernetes minors that each Cilium minor is tested with.

Source: Documentation/network/kubernetes/compatibility.rst of each release branch of cilium/cilium.
"""

CILIUM_GATEWAY_API: Final[dict[Minor, str]] = {
    Minor(1, 18): "v1.3.0",
    Minor(1, 19): "v1.4.1",
    Minor(1, 20): "v1.6.1",
}
"""Version of the Gateway API that each Cilium minor implements.

Sources: for 1.19 Documentation/network/servicemesh/gateway-api/gateway-api.rst of v1.19.6. That page of v1.18.8 still names v1.2.0, which
its operator is no longer built with: go.mod has had a successor of v1.3.0 since v1.18.0, and what became 1.18 has passed the core
conformance tests of v1.3.0 (conformance/reports/v1.3.0/cilium-cilium of kubernetes-sigs/gateway-api). The definitions of v1.3.0 have all of v1.2.0.
"""

KUBERNETES_ENDS: Final[dict[Minor, date]] = {
    Minor(1, 33): date(2026, 6, 28),
    Minor(1, 34): date(2026, 10, 27),
    Minor(1, 35): date(2027, 2, 28),
    Minor(1, 36): date(2027, 6, 28),
    Minor(1, 37): date(2027, 10, 28),
}
"""Last day with security fixes of each Kubernetes minor.

Source: content/en/releases/patch-releases.md of kubernetes/website: fourteen months after the release.
"""

KUBERNETES_RELEASES: Final = {
    Minor(1, 33): "1.33.10",
    Minor(1, 34): "1.34.10",
    Minor(1, 35): "1.35.12",
    Minor(1, 36): "1.36.8",
    Minor(1, 37): "1.37.4",
}

CILIUM_RELEASES: Final = {Minor(1, 19): "1.19.11", Minor(1, 20): "1.20.5"}

TALOS_RELEASES: Final = {Minor(1, 13): "1.13.13", Minor(1, 14): "1.14.8"}
"""Newest releases that are known in December 2026, for advice."""

MINIMUM_TALOS: Final = Minor(1, 13)
"""From this minor on, Talos can be installed without a reboot, so that the other nodes are looked at in between."""

PROVIDER_CONTRACT: Final = Minor(1, 13)
"""Newest config contract of the Talos library inside the provider (pulumiverse-talos 0.8, machinery 1.13)."""


def parse(text: str) -> Version | None:
    """The version that a text like 1.35.4 or 1.14.0-rc.1 names, or None."""
    match = _VERSION.fullmatch(text)
    if match is None:
        return None
    major, minor, patch, pre_release = match.groups()
    return Version(int(major), int(minor), int(patch), pre_release or "")


def parse_talos(text: str) -> Version | None:
    """The version that a Talos tag like v1.13.9 names, or None."""
    return parse(text[1:]) if text.startswith("v") else None


def version_of(text: str, mark: str = "") -> Version:
    """The version that a text names behind its mark, v for Talos. Raises ValueError for one that names none."""
    found = parse(text.removeprefix(mark)) if text.startswith(mark) else None
    if found is None:
        raise ValueError(f"{text} is not a version")
    return found


def parse_contract(text: str) -> Minor | None:
    """The minor that a config contract like v1.13 names, or None."""
    version = parse_talos(f"{text}.0")
    return None if version is None else version.series


def contract_of(talos_version: str) -> str:
    """Config contract for a cluster created with that Talos version: its own minor, but none that the provider cannot generate.

    A config with an older contract loads on a newer Talos, never the other way round.
    """
    return f"v{min(version_of(talos_version, 'v').series, PROVIDER_CONTRACT)}"


def etcd_of(talos_version: str) -> Minor | None:
    """Minor of etcd that a Talos version runs; None where it is not known."""
    version = parse_talos(talos_version)
    return None if version is None else TALOS_ETCD.get(version.series)


def gateway_api_of(cilium: str) -> str:
    """Version of the Gateway API for a Cilium version; a minor that is not known yet gets the newest."""
    newest = CILIUM_GATEWAY_API[max(CILIUM_GATEWAY_API)]
    return CILIUM_GATEWAY_API.get(version_of(cilium).series, newest)


def span_text(minors: Sequence[Minor]) -> str:
    """First and last of some minors, as people write them."""
    return f"{minors[0]} to {minors[-1]}"
