"""Warns about the end of support of a cluster's Kubernetes, Talos and CSI driver."""

from collections.abc import Iterator
from datetime import date

from oxide_components.cluster.state.records import HelmReleaseRecord
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.common.facts import versions
from oxide_components.settings.checks.upgrade_steps import (
    DEADLINE_NOTICE,
    deadline,
    upgrade_advice,
    volumes_deadline,
)
from oxide_components.settings.schema.charts import CsiAddon

from .finding import Finding, Severity


def support_findings(cluster: RecordedCluster, today: date) -> Iterator[Finding]:
    talos = cluster.identity.talos_version
    cilium = cluster.identity.cilium_version
    kubernetes = cluster.identity.kubernetes_version
    if not kubernetes:
        return
    if problem := deadline(kubernetes, today):
        step = upgrade_advice((talos, cilium, kubernetes), "kubernetesVersion")
        yield Finding("support", problem, step, Severity.WARNING)
    if ended := _talos_problem(versions.version_of(talos, "v").series, today):
        step = upgrade_advice((talos, cilium, kubernetes), "talosVersion")
        yield Finding("support", ended, step, Severity.WARNING)


def csi_findings(cluster: RecordedCluster, today: date) -> Iterator[Finding]:
    step = (
        "if it does, pods with volumes cannot start on another node after that date. Set "
        "addons.csi.version to the newest release "
        "(https://github.com/hetznercloud/csi-driver/releases), and run `pulumi up`. This warning "
        "remains until you update Oxide"
    )
    for release in cluster.own.of(HelmReleaseRecord):
        problem = volumes_deadline(release.version, today)
        if problem and release.release_name == CsiAddon.chart:
            yield Finding("support", problem, step, Severity.WARNING)


def _talos_problem(minor: versions.Minor, today: date) -> str | None:
    if end := versions.TALOS_ENDS.get(minor):
        if today < end:
            return None
        return f"Talos {minor} reached the end of its community support on {end.day} {end:%b %Y}"
    expected = versions.expected_end_of(minor)
    # Warn after the expected date instead of before it: until then, there is nothing to upgrade to.
    if today < expected + DEADLINE_NOTICE:
        return None
    return (
        f"Talos {minor} has community support only until the release of {minor.successor}, "
        f"which was expected in {expected:%b %Y}"
    )
