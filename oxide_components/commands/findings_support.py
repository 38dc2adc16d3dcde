"""Warns about the end of support of a cluster's Kubernetes and Talos versions."""

from collections.abc import Iterator
from datetime import date

from oxide_components.errors import set_command
from oxide_components.facts import versions
from oxide_components.settings.checks.upgrade_steps import DEADLINE_NOTICE, deadline, is_accepted

from .finding import Finding, Severity
from .recorded_cluster import RecordedCluster


def support_findings(cluster: RecordedCluster, today: date) -> Iterator[Finding]:
    talos, cilium, kubernetes = (
        cluster.identity.get(f"{one}_version", "") for one in ("talos", "cilium", "kubernetes")
    )
    if not kubernetes:
        return
    untested = bool(cluster.identity.get("untested_versions"))
    if text := deadline(kubernetes, cilium, talos, today, untested=untested):
        problem, _, step = text.partition(". ")
        yield Finding("support", problem, step, Severity.WARNING)
    minor = versions.version_of(talos, "v").series
    newest, planned = versions.TALOS_PLANNED_END
    if (end := versions.TALOS_ENDS.get(minor)) and today >= end:
        problem = f"Talos {minor} reached the end of its community support on {end.day} {end:%b %Y}"
        step = _talos_upgrade(talos, cilium, kubernetes, untested=untested)
        yield Finding("support", problem, step, Severity.WARNING)
    # Warn after the planned date instead of before it: until then, there is nothing to upgrade to.
    elif minor == newest and today >= planned + DEADLINE_NOTICE:
        problem = (
            f"Talos {minor} has community support only until the release of {minor.successor}, "
            f"which was planned for {planned:%b %Y}"
        )
        step = "Update Oxide (docs/project.md): this release knows no newer Talos version"
        yield Finding("support", problem, step, Severity.WARNING)


def _talos_upgrade(talos: str, *others: str, untested: bool) -> str:
    """`others` are the versions of Cilium and Kubernetes."""
    here = versions.version_of(talos, "v")
    # Some early patch releases must get the newest patch before the next minor version.
    for release in map(versions.TALOS_RELEASES.get, (here.series.successor, here.series)):
        target = f"v{release}"
        is_newer = release and versions.version_of(release).numbers > here.numbers
        if is_newer and is_accepted((talos, *others), (target, *others), untested=untested):
            return f"Run {set_command('talosVersion', target)} and `pulumi up`"
    return "Upgrade Kubernetes first, and then Talos (docs/upgrades.md)"
