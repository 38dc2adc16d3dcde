"""Warns about the end of support of a cluster's Kubernetes and Talos versions."""

from collections.abc import Iterator
from datetime import date

from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.common.facts import versions
from oxide_components.settings.checks.upgrade_steps import DEADLINE_NOTICE, deadline, upgrade_advice

from .finding import Finding, Severity


def support_findings(cluster: RecordedCluster, today: date) -> Iterator[Finding]:
    talos, cilium, kubernetes = (
        cluster.identity.get(f"{one}_version", "") for one in ("talos", "cilium", "kubernetes")
    )
    if not kubernetes:
        return
    # Do not rely on the recorded `untested_versions`, which is updated only with a version.
    if text := deadline(kubernetes, cilium, talos, today):
        problem, _, step = text.partition(". ")
        yield Finding("support", problem, step, Severity.WARNING)
    if ended := _talos_problem(versions.version_of(talos, "v").series, today):
        step = upgrade_advice((talos, cilium, kubernetes), "talosVersion", untested=False)
        yield Finding("support", ended, step, Severity.WARNING)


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
