"""Which steps lead a running cluster from one version to another, and when the next one is due."""

import re
from datetime import date, timedelta
from itertools import product
from typing import Final

from oxide_components.errors import set_command
from oxide_components.facts import versions
from oxide_components.facts.versions import TALOS_RELEASES, Minor, Version, parse, version_of

from .version_skew import skew_problems

TALOSCTL_PAGE: Final = "https://www.talos.dev/latest/talos-guides/install/talosctl/"

_TALOSCTL: Final = re.compile(r"v(\d{1,9})\.(\d{1,9})\.\d")

_READY_FOR_ETCD: Final[dict[Minor, Version]] = {Minor(3, 7): Version(1, 13, 1)}
"""Oldest Talos whose control planes may go to a minor of etcd.

etcd 3.7 wants members of 3.6.11 or newer (upgrade_3_7.md of etcd-io/website). Talos 1.13.0 has 3.6.9, 1.13.1 has 3.6.11.
"""

_Versions = tuple[str, ...]
"""Versions of Talos, Cilium and Kubernetes, in the order in which they change."""

_SETTINGS: Final = ("talosVersion", "cilium.version", "kubernetesVersion")
_RELEASES: Final = (
    [f"v{release}" for release in TALOS_RELEASES.values()],
    list(versions.CILIUM_RELEASES.values()),
    list(versions.KUBERNETES_RELEASES.values()),
)
_DEFAULTS: Final = (
    versions.DEFAULT_TALOS_VERSION,
    versions.DEFAULT_CILIUM_VERSION,
    versions.DEFAULT_KUBERNETES_VERSION,
)

DEADLINE_NOTICE: Final = timedelta(days=90)
"""How long before its end a version is announced."""

_VOLUMES_CHANGE: Final = date(2027, 10, 27)
"""Day from which Hetzner's API takes a volume's server as `assignee`, and no longer as `server`."""

_CSI_BEFORE_CHANGE: Final = Version(2, 22, 1)
"""Newest known release of chart hcloud-csi that says `server`. Source: go.mod of hetznercloud/csi-driver, whose hcloud-go knows no `assignee` of volumes."""

MINIMUM_TALOSCTL: Final = Minor(1, 14)
"""`talosctl upgrade --no-reboot` exists from this minor on."""


def minor_path(current: Minor, wanted: Minor) -> str:
    """The steps from one minor to another of the same major as text: `1.34 -> 1.35 -> 1.36`."""
    step = 1 if wanted.minor >= current.minor else -1
    minors = range(current.minor, wanted.minor + step, step)
    return " -> ".join(f"{current.major}.{minor}" for minor in minors)


def kubernetes_step_problem(current: str, wanted: str) -> str | None:
    """Why a running cluster cannot go from one Kubernetes version to another, with the fix; None if it can.

    Kubernetes moves within its minor, to an older patch too, or one minor up, never to an older minor. talosctl has the same rule
    (kubernetes/upgrade/path.go of siderolabs/go-kubernetes).
    """
    here, there = version_of(current), version_of(wanted)
    if here.major == there.major and there.minor in (here.minor, here.minor + 1):
        return None
    if there.series < here.series:
        return (
            f"Kubernetes {current} cannot go back to {wanted}, an older minor; "
            f"stay at {here.series}, or restore a snapshot into a new cluster"
        )
    return (
        f"Kubernetes {current} cannot go to {wanted} at once, only one minor at a time; "
        f"set kubernetesVersion along {minor_path(here.series, there.series)}, one `pulumi up` each"
    )


def talos_with_etcd(minor: Minor) -> str | None:
    """Newest known release of the first Talos minor that runs this minor of etcd, or a newer one. None where no known one does."""
    found = [talos for talos, etcd in versions.TALOS_ETCD.items() if etcd >= minor]
    return f"v{TALOS_RELEASES[min(found)]}" if found else None


def talos_step_problem(current: str, wanted: str, *, runs_etcd: bool = True) -> str | None:
    """Why existing nodes cannot go from one Talos version to another, with the fix; None if they can.

    Talos moves one minor at a time, upwards or back. Its installers would also take hosts two minors older
    (pkg/machinery/compatibility), but Sidero Labs tests and supports one.
    On a control plane (`runs_etcd`), etcd has to take the step as well.
    """
    here, there = version_of(current, "v"), version_of(wanted, "v")
    if here.major == there.major and abs(here.minor - there.minor) <= 1:
        etcd = versions.TALOS_ETCD.get(there.series)
        oldest = _READY_FOR_ETCD.get(etcd) if etcd else None
        if not runs_etcd or oldest is None or here.numbers >= oldest.numbers:
            return None
        return (
            f"Talos {current} cannot go to {wanted} at once: etcd {etcd} does not join members as old as its own; "
            f"set talosVersion to v{TALOS_RELEASES[oldest.series]} first, then to {wanted}, one `pulumi up` each"
        )
    return (
        f"Talos {current} cannot go to {wanted} at once, only one minor at a time; "
        f"set talosVersion along {minor_path(here.series, there.series)}, one `pulumi up` each"
    )


def order_problem(running: str, talos: str, cilium: str) -> str | None:
    """Why a running cluster cannot take both Talos and Cilium versions, with the fix; None if it can.

    Both are rolled out before Kubernetes moves, so what is fit for the wanted Kubernetes has to be fit for the running one as well.
    """
    here = version_of(running)
    for name, setting, version, series, table in (
        ("Talos", "talosVersion", talos, version_of(talos, "v").series, versions.TALOS_KUBERNETES),
        ("Cilium", "cilium.version", cilium, version_of(cilium).series, versions.CILIUM_KUBERNETES),
    ):
        takes = table.get(series)
        if takes is None or here.series in takes:
            continue
        # A cluster that runs beyond what Cilium was tested with has been allowed to.
        if name == "Cilium" and here.series == takes[-1].successor:
            continue
        reason = f"{name} {version} takes Kubernetes {versions.span_text(takes)}, and the cluster runs {running}"
        if here.series > takes[-1]:
            return f"{reason}, which cannot go back; keep a {setting} that takes it"
        return (
            f"{reason} until {name} has moved; keep {setting}, set kubernetesVersion along "
            f"{minor_path(here.series, takes[0])}, one `pulumi up` each, and then {setting}"
        )
    return None


def talosctl_problem(client: str, wanted: str) -> str | None:
    """Why a talosctl cannot bring nodes to a Talos version, with the fix; None if it can.

    Its minor must not be older, because its tables of what is compatible end there. Newer ones know the older minors.
    """
    match = _TALOSCTL.match(client)
    if match is None:
        raise ValueError(f"{client} is not a Talos version")
    needed = max(version_of(wanted, "v").series, MINIMUM_TALOSCTL)
    if Minor(int(match[1]), int(match[2])) >= needed:
        return None
    known = TALOS_RELEASES.get(needed)
    return (
        f"talosctl {client} is older than {needed}; "
        f"install talosctl {f'v{known}' if known else wanted} ({TALOSCTL_PAGE}) and run `pulumi up` again"
    )


def is_accepted(before: _Versions, after: _Versions, *, untested: bool = False) -> bool:
    """Whether one `pulumi up` brings a cluster from some versions to others."""
    talos, cilium, kubernetes = after
    wanted = versions.parse_talos(talos), parse(kubernetes), parse(cilium)
    return not (
        talos_step_problem(before[0], talos)
        or kubernetes_step_problem(before[2], kubernetes)
        or order_problem(before[2], talos, cilium)
        or skew_problems(*wanted, untested=untested)
    )


def _steps_to_next_kubernetes(here: _Versions, *, untested: bool) -> list[tuple[str, str]]:
    """Settings that lead to a newer minor of Kubernetes, for one `pulumi up` each. Empty where this release knows no way."""
    seen = {here}
    ways: list[tuple[_Versions, list[tuple[str, str]]]] = [(here, [])]
    for now, steps in ways:
        if version_of(now[2]).series > version_of(here[2]).series:
            return steps
        for index, releases in enumerate(_RELEASES):
            for release in releases:
                then = (*now[:index], release, *now[index + 1 :])
                is_new = then not in seen and _numbers(release) > _numbers(now[index])
                if is_new and is_accepted(now, then, untested=untested):
                    seen.add(then)
                    ways.append((then, [*steps, (_SETTINGS[index], release)]))
    return []


def deadline(
    kubernetes: str, cilium: str, talos: str, today: date, *, untested: bool = False
) -> str | None:
    """When the security fixes of a cluster's Kubernetes end, and the commands of the next step. None as long as that is far away, or not known."""
    here = version_of(kubernetes).series
    end = versions.KUBERNETES_ENDS.get(here)
    if end is None:
        if here > min(versions.KUBERNETES_ENDS):
            return None
        said = "has ended: there are no security fixes any more"
    elif today < end - DEADLINE_NOTICE:
        return None
    else:
        verb = "ended" if today > end else "ends"
        said = f"{verb} on {end.day} {end:%b %Y}: there are no security fixes afterwards"
    steps = _steps_to_next_kubernetes((talos, cilium, kubernetes), untested=untested)
    fix = "Update Oxide (docs/project.md): this release knows no newer versions that fit"
    if steps:
        commands = ", then ".join(set_command(*step) for step in steps)
        last = ", and `pulumi up` after each" if len(steps) > 1 else " and `pulumi up`"
        fix = f"Run {commands}{last}"
    return f"Kubernetes {here} {said}. {fix}"


def volumes_deadline(csi_chart: str, today: date) -> str | None:
    """When the CSI driver of a cluster ceases to attach volumes, and what to do. None as long as that is far away, or not to be expected."""
    chart, is_near = parse(csi_chart), today >= _VOLUMES_CHANGE - DEADLINE_NOTICE
    if not is_near or not chart or chart.numbers > _CSI_BEFORE_CHANGE.numbers:
        return None
    verb = "ended" if today >= _VOLUMES_CHANGE else "ends"
    return (
        f"The way in which chart hcloud-csi {csi_chart} attaches volumes {verb} at Hetzner on "
        f"{_VOLUMES_CHANGE.day} {_VOLUMES_CHANGE:%b %Y}: pods with volumes do not start on another node afterwards. "
        "Update Oxide, or give addons.csi.version a release whose notes name the change (https://github.com/hetznercloud/csi-driver/releases)"
    )


def newer_versions(
    talos: str, cilium: str, kubernetes: str, *, untested: bool = False
) -> str | None:
    """What one `pulumi up` can bring of what new clusters get, as settings in the order of an upgrade. None where there is nothing newer."""
    here = talos, cilium, kubernetes
    if not (versions.parse_talos(talos) and parse(cilium) and parse(kubernetes)):
        return None
    choices = [
        [old, *(one for one in releases if _numbers(old) < _numbers(one) <= _numbers(newest))]
        for old, releases, newest in zip(here, _RELEASES, _DEFAULTS, strict=True)
    ]
    fitting = [one for one in product(*choices) if is_accepted(here, one, untested=untested)]
    # The newest Kubernetes counts first.
    best = max(fitting, key=lambda one: [*map(_numbers, reversed(one))], default=here)
    if best == here:
        return None
    changes = zip(_SETTINGS, here, best, strict=True)
    found = [f"{key} {new}" for key, old, new in changes if new != old]
    return f"newer versions are tested together: {', '.join(found)} (docs/operations.md, Upgrades)"


def _numbers(version: str) -> tuple[int, int, int]:
    return version_of(version.removeprefix("v")).numbers
