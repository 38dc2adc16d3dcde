"""Validates that the versions of Talos, Kubernetes and Cilium are compatible."""

import os
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Final

from oxide_components.common.facts import versions
from oxide_components.common.facts.versions import (
    CILIUM_KUBERNETES,
    TALOS_KUBERNETES,
    Minor,
    Version,
    span_text,
    with_successor,
)
from oxide_components.common.formats.paths import value_at
from oxide_components.errors import Problem
from oxide_components.settings.schema.invalid_values import until_invalid
lazy from oxide_components.settings.schema.settings import Settings

UNTESTED: Final = "rollout.untestedVersions"
"""
The key of the setting that allows Talos, Kubernetes and Cilium versions one minor version newer
than those tested with this release of Oxide.
"""

type _Table = Mapping[Minor, tuple[Minor, ...]]
"""The allowed Kubernetes versions, by minor version of Talos or Cilium."""


def version_problems(settings: Settings) -> Iterator[Problem]:
    """
    Yield errors if the Talos, Kubernetes and Cilium versions in the settings are incompatible.

    Versions that are not set are skipped. The `ClusterIdentity` resource fills them in later, and
    then checks all three versions again.
    """
    untested = settings.rollout.untested_versions
    cilium = versions.parse(settings.cilium.version)
    if untested and cilium and cilium.series == max(CILIUM_KUBERNETES).successor:
        # Its limits are only assumed. `ClusterIdentity` applies them if a version changes, so that
        # a running cluster can keep its versions.
        cilium = None
    talos = versions.parse_talos(settings.talos_version)
    kubernetes = versions.parse(settings.kubernetes_version)
    yield from skew_problems(talos, kubernetes, cilium, untested=untested)
    if (problem := kernel_problem(talos, cilium)) and not _has_own_agent(settings):
        yield problem


def kernel_problem(talos: Version | None, cilium: Version | None) -> Problem | None:
    """Return an error if Cilium's agent crashes on the kernel of this Talos version."""
    if not (talos and cilium) or talos.series < versions.STRICT_KERNEL_TALOS:
        return None
    oldest = versions.CILIUM_FOR_STRICT_KERNEL.get(cilium.series)
    if oldest is None or cilium.numbers >= oldest.numbers:
        return None
    reason = f"crashes on the kernel of Talos {talos.series}, so nodes would have no pod network"
    correction = "cilium.version", versions.CILIUM_RELEASES[cilium.series]
    fix = f"use {oldest} or newer"
    return Problem("cilium.version", str(cilium), reason, fix, correction=correction)


def _has_own_agent(settings: Settings) -> bool:
    """A local chart ignores the version, and the values can select another image."""
    cilium = settings.cilium
    keys = ("image.tag", "image.digest", "image.override")
    return os.path.isdir(cilium.chart) or any(value_at(cilium.values, key) for key in keys)


def with_next_conflicts(
    errors: list[Problem], suggested: Mapping[str, str], settings: Settings, *, is_running: bool
) -> list[Problem]:
    """
    If the versions that the errors suggest would be rejected next, add these errors now, and remove
    the commands that set them. `suggested` has the corrected values by setting.
    """
    mistyped = suggested.keys() & {"talosVersion", "kubernetesVersion", "cilium.version"}
    if not mistyped:
        return errors
    conflicts: list[Problem] = []
    with until_invalid():
        conflicts = _conflicts(suggested, settings, is_running=is_running)
    if not conflicts:
        return errors
    without_commands = (
        replace(error, correction=None, replacement="") if error.setting in mistyped else error
        for error in errors
    )
    return [*without_commands, *conflicts]


def _conflicts(
    suggested: Mapping[str, str], settings: Settings, *, is_running: bool
) -> list[Problem]:
    talos = versions.parse_talos(suggested.get("talosVersion") or settings.talos_version)
    kubernetes = versions.parse(suggested.get("kubernetesVersion") or settings.kubernetes_version)
    cilium = versions.parse(suggested.get("cilium.version") or settings.cilium.version)
    default = versions.version_of(versions.DEFAULT_KUBERNETES_VERSION)
    # A running cluster keeps its recorded versions. They allow no newer Kubernetes than these.
    if not is_running or (kubernetes and kubernetes.series > default.series):
        talos = talos or versions.parse_talos(versions.DEFAULT_TALOS_VERSION)
        cilium = cilium or versions.parse(versions.DEFAULT_CILIUM_VERSION)
        kubernetes = kubernetes or default
    return skew_problems(talos, kubernetes, cilium, untested=settings.rollout.untested_versions)


def skew_problems(
    talos: Version | None,
    kubernetes: Version | None,
    cilium: Version | None,
    *,
    untested: bool = False,
) -> list[Problem]:
    """
    Return the incompatibilities between three versions. A version that is None is skipped.

    `untested` allows versions one minor version newer than those tested with this release of Oxide.
    Combinations that Talos itself rejects are still errors.
    """
    skew = _Skew(talos, kubernetes, cilium, untested)
    return [*skew.talos_problems(), *skew.cilium_problems()]


@dataclass(frozen=True)
class _Skew:
    talos: Version | None
    kubernetes: Version | None
    cilium: Version | None
    untested: bool

    @property
    def _talos_table(self) -> _Table:
        table = with_successor(TALOS_KUBERNETES) if self.untested else TALOS_KUBERNETES
        return {minor: table[minor] for minor in table if minor >= versions.MINIMUM_TALOS}

    @property
    def _cilium_table(self) -> _Table:
        if not self.untested:
            return CILIUM_KUBERNETES
        table = with_successor(CILIUM_KUBERNETES)
        return {minor: (*tested, tested[-1].successor) for minor, tested in table.items()}

    def talos_problems(self) -> Iterator[Problem]:
        talos = self.talos
        table = self._talos_table
        if talos is None:
            return
        if talos.series < min(table):
            reason = f"is older than Talos {min(table)}, the first that Oxide can upgrade safely"
            fix = f"use a release of {_listed(self._fitting(table) or table)}"
            yield Problem("talosVersion", f"v{talos}", reason, fix)
        elif talos.series not in table:
            yield self._unknown("talosVersion", f"v{talos}", talos.series, table)
        elif self.kubernetes and self.kubernetes.series not in table[talos.series]:
            verb = "supports" if talos.series in TALOS_KUBERNETES else "is assumed to support"
            supported = span_text(table[talos.series])
            reason = f"does not run on Talos v{talos}, which {verb} Kubernetes {supported}"
            fix = self._kubernetes_fix(table[talos.series])
            if fitting := self._fitting(table):
                fix += f", or set talosVersion to a release of {_listed(fitting)}"
            else:
                fix = self._with_update(fix)
            yield Problem("kubernetesVersion", str(self.kubernetes), reason, fix)

    def cilium_problems(self) -> Iterator[Problem]:
        cilium = self.cilium
        table = self._cilium_table
        if cilium is None:
            return
        if cilium.series not in table:
            yield self._unknown("cilium.version", str(cilium), cilium.series, table)
        elif self.kubernetes and self.kubernetes.series not in table[cilium.series]:
            tested = with_successor(CILIUM_KUBERNETES)[cilium.series]
            verb = "is tested" if cilium.series in CILIUM_KUBERNETES else "is assumed to work"
            reason = (
                f"{verb} with Kubernetes {span_text(tested)} and not with {self.kubernetes.series}"
            )
            fix = self._or_untested(self._cilium_fix(cilium.series))
            yield Problem("cilium.version", str(cilium), reason, fix)

    def _unknown(self, key: str, value: str, series: Minor, table: _Table) -> Problem:
        reason = "is a minor version that this release of Oxide does not know"
        fix = f"use one of {_listed(self._fitting(table) or table)}"
        if series > max(table):
            fix = f"update Oxide, or {fix}"
        return Problem(key, value, reason, self._or_untested(fix))

    def _cilium_fix(self, cilium: Minor) -> str:
        fitting = self._fitting(self._cilium_table)
        if not fitting:
            return self._with_update(self._kubernetes_fix(self._cilium_table[cilium]))
        # Name the nearest version, because a running cluster cannot skip one.
        nearest = min(fitting, key=lambda minor: abs(minor.minor - cilium.minor))
        release = versions.CILIUM_RELEASES.get(nearest, f"a release of {nearest}")
        return f"set cilium.version to {release}"

    def _kubernetes_fix(self, minors: Iterable[Minor]) -> str:
        """Name those of the Kubernetes versions that both Talos and Cilium allow."""
        allowed = set(minors)
        for version, table in ((self.talos, self._talos_table), (self.cilium, self._cilium_table)):
            if version and version.series in table:
                allowed = allowed.intersection(table[version.series]) or allowed
        return f"use Kubernetes {span_text(sorted(allowed))}"

    def _fitting(self, table: _Table) -> list[Minor]:
        """Return the table's versions that allow the Kubernetes version."""
        kubernetes = self.kubernetes and self.kubernetes.series
        return [minor for minor, allowed in table.items() if kubernetes in allowed]

    def _with_update(self, fix: str) -> str:
        newest = CILIUM_KUBERNETES[max(CILIUM_KUBERNETES)][-1]
        if self.kubernetes and self.kubernetes.series > newest:
            return f"update Oxide, or {fix}"
        return fix

    def _or_untested(self, fix: str) -> str:
        if self.untested:
            return fix
        relaxed = replace(self, untested=True)
        if any(relaxed.talos_problems()) or any(relaxed.cilium_problems()):
            return fix
        return f"{fix}, or set {UNTESTED} to true"


def _listed(minors: Iterable[Minor]) -> str:
    return ", ".join(map(str, minors))
