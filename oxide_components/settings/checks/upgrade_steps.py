"""Validates upgrade paths of Talos, Kubernetes and Cilium, and suggests the next upgrade."""

from collections.abc import Sequence
from datetime import date, timedelta
from itertools import product
from typing import Final

from oxide_components.common.facts import versions
from oxide_components.common.facts.talosctl_versions import MINIMUM_TALOSCTL, talosctl_for
from oxide_components.common.facts.versions import TALOS_RELEASES, Minor, Version, parse, version_of
from oxide_components.messages.config_commands import set_command

from .version_skew import UNTESTED, kernel_problem, skew_problems

_READY_FOR_ETCD: Final[dict[Minor, Version]] = {Minor(3, 7): Version(1, 13, 1)}
"""
Maps an etcd minor version to the oldest Talos version that control planes must run before they can
be upgraded to that etcd version.

An upgrade to etcd 3.7 requires all members to run 3.6.11 or newer (upgrade_3_7.md in
etcd-io/website). Talos 1.13.0 has etcd 3.6.9, and Talos 1.13.1 has etcd 3.6.11.
"""

type _Versions = tuple[str, ...]
"""The versions of Talos, Cilium and Kubernetes."""

VERSION_SETTINGS: Final = ("talosVersion", "cilium.version", "kubernetesVersion")
_RELEASES: Final = (
    [f"v{release}" for release in TALOS_RELEASES.values()],
    list(versions.CILIUM_RELEASES.values()),
    list(versions.KUBERNETES_RELEASES.values()),
)
_UNTESTED_RELEASES: Final = (
    [*_RELEASES[0], f"v{max(TALOS_RELEASES).successor}.0"],
    [*_RELEASES[1], f"{max(versions.CILIUM_RELEASES).successor}.0"],
    [*_RELEASES[2], f"{max(versions.KUBERNETES_RELEASES).successor}.0"],
)
"""The known releases, and the first release of each next minor version."""

_RELEASE_PAGES: Final = {
    "talosVersion": "https://github.com/siderolabs/talos/releases",
    "kubernetesVersion": "https://kubernetes.io/releases/",
}
_DEFAULTS: Final = (
    versions.DEFAULT_TALOS_VERSION,
    versions.DEFAULT_CILIUM_VERSION,
    versions.DEFAULT_KUBERNETES_VERSION,
)

DEADLINE_NOTICE: Final = timedelta(days=90)
"""The period before a version's end of life during which Oxide warns about it."""

_VOLUMES_CHANGE: Final = date(2027, 10, 27)
"""
The date on which Hetzner's API renames the field `server` of a volume to `assignee`.

Source: https://docs.hetzner.cloud/changelog#2026-10-27-volumes-allow-generic-resource-targets
"""


def minor_path(current: Minor, wanted: Minor) -> str:
    """Format the upgrade path between two minor versions, such as `1.34 -> 1.35 -> 1.36`."""
    step = 1 if wanted.minor >= current.minor else -1
    minors = range(current.minor, wanted.minor + step, step)
    return " -> ".join(f"{current.major}.{minor}" for minor in minors)


def kubernetes_step_problem(current: str, wanted: str) -> str | None:
    """
    Return an error message if Kubernetes cannot go from `current` to `wanted`, else None.

    Any patch release of the same or the next minor version is allowed. talosctl has the same rule
    (kubernetes/upgrade/path.go in siderolabs/go-kubernetes).
    """
    source = version_of(current)
    target = version_of(wanted)
    if source.major == target.major and target.minor in (source.minor, source.minor + 1):
        return None
    if target.series < source.series:
        return (
            f"Kubernetes {current} cannot be downgraded to {wanted}, an older minor version; run "
            f"{set_command('kubernetesVersion', current)} to stay at {source.series}, or restore a "
            "snapshot into a new cluster (docs/restore.md#restoring-into-a-new-stack)"
        )
    return (
        f"Kubernetes {current} cannot go directly to {wanted}, only one minor version at a time; "
        f"set kubernetesVersion to each of {minor_path(source.series, target.series)}, and run "
        "`pulumi up` after each"
    )


def talos_with_etcd(minor: Minor) -> str | None:
    """Return the oldest suggested Talos release with etcd `minor` or newer, if there is one."""
    for release in _RELEASES[0]:
        etcd = versions.etcd_of(release)
        if etcd and etcd >= minor:
            return release
    return None


def etcd_fix(minor: Minor) -> str:
    """Say how to get a Talos version that can read the data of etcd `minor`."""
    release = talos_with_etcd(minor)
    if release is None:
        return (
            "Update Oxide (docs/upgrades.md) and set talosVersion to the version that the node ran "
            "before, or restore a snapshot (docs/restore.md)"
        )
    return f"Run {set_command('talosVersion', release)}"


def talos_step_problem(current: str, wanted: str, *, runs_etcd: bool = True) -> str | None:
    """
    Return an error message if Talos cannot go from version `current` to `wanted`, else None.

    Talos can be upgraded or downgraded by one minor version. Its installer would accept a
    difference of two (pkg/machinery/compatibility), but Sidero Labs tests and supports only one. On
    a control plane (`runs_etcd`), the running etcd must also be new enough for an upgrade to the
    etcd of `wanted`.
    """
    source = version_of(current, "v")
    target = version_of(wanted, "v")
    if source.major == target.major and abs(source.minor - target.minor) <= 1:
        etcd = versions.etcd_of(wanted)
        oldest = _READY_FOR_ETCD.get(etcd) if etcd else None
        if not runs_etcd or oldest is None or source.numbers >= oldest.numbers:
            return None
        return (
            f"Talos {current} cannot go directly to {wanted}: its etcd is too old to upgrade to "
            f"etcd {etcd}; set talosVersion to v{TALOS_RELEASES[oldest.series]} first, then to "
            f"{wanted}, and run `pulumi up` after each"
        )
    return (
        f"Talos {current} cannot go directly to {wanted}, only one minor version at a time; set "
        f"talosVersion to each of {minor_path(source.series, target.series)}, and run `pulumi up` "
        "after each"
    )


def cilium_step_problem(current: str, wanted: str) -> str | None:
    """
    Return an error message if Cilium cannot go from `current` to `wanted`, else None.

    Cilium supports upgrades and rollbacks only between consecutive minor versions.
    """
    source = parse(current)
    target = parse(wanted)
    if not (source and target) or (
        source.major == target.major and abs(source.minor - target.minor) <= 1
    ):
        return None
    return (
        f"Cilium {current} cannot go directly to {wanted}, only one minor version at a time; set "
        f"cilium.version to each of {minor_path(source.series, target.series)}, and run `pulumi up` "
        "after each"
    )


def order_problem(running: str, talos: str, cilium: str) -> str | None:
    """
    Return an error message if the new Talos or Cilium version does not support the running
    Kubernetes version, else None.

    Talos and Cilium are upgraded before Kubernetes, so they must support the old Kubernetes version
    as well as the new one.
    """
    source = version_of(running)
    for name, setting, version, prefix, table in (
        ("Talos", "talosVersion", talos, "v", versions.TALOS_KUBERNETES),
        ("Cilium", "cilium.version", cilium, "", versions.CILIUM_KUBERNETES),
    ):
        # Skip the check if the version is empty, which means that it is unknown.
        series = version_of(version, prefix).series if version else None
        supported = versions.with_successor(table).get(series) if series else None
        if supported is None or source.series in supported:
            continue
        # Accept Kubernetes one minor version newer than Cilium is tested with. An earlier run may
        # have upgraded the cluster to it with rollout.untestedVersions.
        if name == "Cilium" and source.series == supported[-1].successor:
            continue
        verb = "supports" if series in table else "is assumed to support"
        reason = (
            f"{name} {version} {verb} Kubernetes {versions.span_text(supported)}, but the cluster "
            f"runs {running}"
        )
        if source.series > supported[-1]:
            return (
                f"{reason}, and Kubernetes cannot be downgraded; keep a {setting} that supports "
                f"{running}"
            )
        return (
            f"{reason}, so Kubernetes must be upgraded first; keep {setting}, set "
            f"kubernetesVersion to each of {minor_path(source.series, supported[0])}, run `pulumi up` "
            f"after each, and then change {setting}"
        )
    return None


def is_accepted(before: _Versions, after: _Versions, *, untested: bool = False) -> bool:
    """Return whether a single `pulumi up` can upgrade a cluster from `before` to `after`."""
    talos, cilium, kubernetes = after
    wanted = versions.parse_talos(talos), parse(kubernetes), parse(cilium)
    return not (
        talos_step_problem(before[0], talos)
        or cilium_step_problem(before[1], cilium)
        or kubernetes_step_problem(before[2], kubernetes)
        or order_problem(before[2], talos, cilium)
        or skew_problems(*wanted, untested=untested)
        or kernel_problem(versions.parse_talos(talos), parse(cilium))
    )


def _steps_to_next_minor(
    source: _Versions, setting: str, *, untested: bool
) -> list[tuple[str, str]]:
    """
    Return the shortest list of setting changes that reaches the next minor version of `setting`.

    Each change needs its own `pulumi up`. The list is empty if no upgrade path is known.
    """
    goal = VERSION_SETTINGS.index(setting)
    seen = {source}
    paths: list[tuple[_Versions, list[tuple[str, str]]]] = [(source, [])]
    for now, steps in paths:
        if _numbers(now[goal])[:2] > _numbers(source[goal])[:2]:
            return steps
        candidates = _UNTESTED_RELEASES if untested else _RELEASES
        for index, releases in enumerate(candidates):
            for release in releases:
                then = (*now[:index], release, *now[index + 1 :])
                is_new = then not in seen and _numbers(release) > _numbers(now[index])
                if is_new and is_accepted(now, then, untested=untested):
                    seen.add(then)
                    paths.append((then, [*steps, (VERSION_SETTINGS[index], release)]))
    return []


def upgrade_advice(source: _Versions, setting: str) -> str:
    """Say how this release of Oxide reaches the next minor version of Talos or Kubernetes."""
    if steps := _steps_to_next_minor(source, setting, untested=False):
        return f"Run {_commands(steps)}"
    if steps := _steps_to_next_minor(source, setting, untested=True):
        allow = set_command(UNTESTED, "true")
        text = (
            "This release of Oxide is not tested with the next version. Update Oxide "
            f"(docs/upgrades.md), or run {allow}, then {_commands(steps)}"
        )
        if any(release.endswith(".0") for _, release in steps):
            text += ". Instead of a version that ends in .0, prefer its newest patch release"
        return text
    series = version_of(source[VERSION_SETTINGS.index(setting)].removeprefix("v")).series
    return (
        f"Set {setting} to the newest patch release of {series} ({_RELEASE_PAGES[setting]}), and "
        f"run `pulumi up`. For {series.successor}, update Oxide first (docs/upgrades.md)"
    )


def _commands(steps: Sequence[tuple[str, str]]) -> str:
    commands = ", then ".join(set_command(*step) for step in steps)
    text = f"{commands} and `pulumi up`"
    if len(steps) > 1:
        text = f"{commands}, and `pulumi up` after each"
    talos = dict(steps).get("talosVersion")
    if talos and version_of(talos, "v").series > MINIMUM_TALOSCTL:
        text += f". Install talosctl {talosctl_for(talos)} first"
    return text


def deadline(kubernetes: str, today: date) -> str | None:
    """Return a warning if the Kubernetes version is near or past its end of life."""
    series = version_of(kubernetes).series
    end = versions.KUBERNETES_ENDS.get(series)
    if end is None:
        if series > min(versions.KUBERNETES_ENDS):
            return None
        message = "has reached its end of life and gets no more security fixes"
    elif today < end - DEADLINE_NOTICE:
        return None
    else:
        verb = "reached" if today > end else "reaches"
        message = (
            f"{verb} its end of life on {end.day} {end:%b %Y} and gets no security fixes after that"
        )
    return f"Kubernetes {series} {message}"


def volumes_deadline(csi_chart: str, today: date) -> str | None:
    """Warn of a change of Hetzner's API that no version of the CSI chart is known to support."""
    if today < _VOLUMES_CHANGE - DEADLINE_NOTICE:
        return None
    verb = "ended" if today >= _VOLUMES_CHANGE else "ends"
    return (
        f"Hetzner's support for the field `server` of volumes {verb} on {_VOLUMES_CHANGE.day} "
        f"{_VOLUMES_CHANGE:%b %Y}, and this release of Oxide does not know whether the chart "
        f"hcloud-csi {csi_chart} needs it"
    )


def newer_versions(
    talos: str, cilium: str, kubernetes: str, *, untested: bool = False
) -> str | None:
    """
    Return a message that names the newest Talos, Cilium and Kubernetes versions to which one
    `pulumi up` can upgrade the cluster. Return None if there are no newer versions.

    The message suggests no version newer than the defaults for new clusters.
    """
    source = talos, cilium, kubernetes
    if not (versions.parse_talos(talos) and parse(cilium) and parse(kubernetes)):
        return None
    choices = [
        [
            old,
            *(
                release
                for release in releases
                if _numbers(old) < _numbers(release) <= _numbers(newest)
            ),
        ]
        for old, releases, newest in zip(source, _RELEASES, _DEFAULTS, strict=True)
    ]
    fitting = [
        combination
        for combination in product(*choices)
        if is_accepted(source, combination, untested=untested)
    ]
    # Prefer the newest Kubernetes version.
    best = max(
        fitting, key=lambda combination: [*map(_numbers, reversed(combination))], default=source
    )
    if best == source:
        return None
    changes = zip(VERSION_SETTINGS, source, best, strict=True)
    upgrades = [f"{key} {new}" for key, old, new in changes if new != old]
    return f"you can upgrade in one update to: {', '.join(upgrades)} (docs/upgrades.md)"


def _numbers(version: str) -> tuple[int, int, int]:
    return version_of(version.removeprefix("v")).numbers
