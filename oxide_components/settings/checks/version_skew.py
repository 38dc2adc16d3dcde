"""Validates that the versions of Talos, Kubernetes and Cilium are compatible."""

from collections.abc import Collection, Iterable, Iterator
from typing import TYPE_CHECKING, Final

from oxide_components.errors import Problem
from oxide_components.facts import versions
from oxide_components.facts.versions import CILIUM_KUBERNETES, TALOS_KUBERNETES, Minor, Version

if TYPE_CHECKING:
    from oxide_components.settings.schema.settings import Settings

UNTESTED: Final = "rollout.untestedVersions"
"""
The key of the setting that allows Talos, Kubernetes and Cilium versions one minor version newer
than those tested with this release of Oxide.
"""

_OR_UNTESTED: Final = f", or set {UNTESTED} to true"
_UPDATE: Final = "update Oxide, or "
"""
The first words of the advice in an error about a version that is newer than this release of Oxide
knows.
"""


def version_problems(settings: "Settings") -> Iterator[Problem]:
    """
    Yield errors if the Talos, Kubernetes and Cilium versions in the settings are incompatible.

    Versions that are not set are skipped. The `ClusterIdentity` resource fills them in later, and
    then checks all three versions again.
    """
    yield from skew_problems(
        versions.parse_talos(settings.talos_version),
        versions.parse(settings.kubernetes_version),
        versions.parse(settings.cilium.version),
        untested=settings.rollout.untested_versions,
    )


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
    return [
        *_talos_problems(talos, kubernetes, untested=untested),
        *_cilium_problems(talos, kubernetes, cilium, untested=untested),
    ]


def _talos_problems(
    talos: Version | None, kubernetes: Version | None, *, untested: bool
) -> Iterator[Problem]:
    if talos is None:
        return
    oldest = versions.MINIMUM_TALOS
    known = {minor: takes for minor, takes in TALOS_KUBERNETES.items() if minor >= oldest}
    if talos.series < oldest:
        reason = f"is older than Talos {oldest}, the first that Oxide can upgrade safely"
        yield Problem("talosVersion", f"v{talos}", reason, f"use a release of {_listed(known)}")
    elif talos.series not in known:
        yield from _unknown("talosVersion", f"v{talos}", talos.series, known, untested=untested)
    elif kubernetes and kubernetes.series not in known[talos.series]:
        takes = versions.span_text(known[talos.series])
        reason = f"does not run on Talos v{talos}, which supports Kubernetes {takes}"
        fix = f"use Kubernetes {takes}"
        if kubernetes.series > max(minor for taken in known.values() for minor in taken):
            fix = _UPDATE + fix
        if fitting := [one for one, taken in known.items() if kubernetes.series in taken]:
            fix += f", or set talosVersion to a release of {_listed(fitting)}"
        yield Problem("kubernetesVersion", str(kubernetes), reason, fix)


def _cilium_problems(
    talos: Version | None, kubernetes: Version | None, cilium: Version | None, *, untested: bool
) -> Iterator[Problem]:
    if cilium is None:
        return
    key, takes = "cilium.version", CILIUM_KUBERNETES.get(cilium.series)
    if takes is None:
        yield from _unknown(key, str(cilium), cilium.series, CILIUM_KUBERNETES, untested=untested)
    elif kubernetes and kubernetes.series not in takes:
        is_next = kubernetes.series == takes[-1].successor
        if not (untested and is_next):
            reason = (
                f"is tested with Kubernetes {versions.span_text(takes)} and not with "
                f"{kubernetes.series}"
            )
            fix = _cilium_fix(talos, kubernetes.series, cilium.series) + _OR_UNTESTED * is_next
            yield Problem(key, str(cilium), reason, fix)


def _unknown(
    key: str, value: str, series: Minor, known: Collection[Minor], *, untested: bool
) -> Iterator[Problem]:
    """
    Yield an error for the minor version `series`, which is not among the `known` ones.

    If `untested` is true, the minor version right after the newest known one is allowed.
    """
    is_next = series == max(known).successor
    if not (untested and is_next):
        reason = "is a minor version that this release of Oxide does not know"
        fix = _UPDATE * (series > max(known)) + f"use one of {_listed(known)}"
        yield Problem(key, value, reason, fix + _OR_UNTESTED * is_next)


def _listed(minors: Iterable[Minor]) -> str:
    return ", ".join(map(str, minors))


def _cilium_fix(talos: Version | None, kubernetes: Minor, cilium: Minor) -> str:
    fitting = [minor for minor, takes in CILIUM_KUBERNETES.items() if kubernetes in takes]
    if not fitting:
        tested = {minor for takes in CILIUM_KUBERNETES.values() for minor in takes}
        # Suggest only Kubernetes versions that Talos supports too.
        both = sorted(tested & {*TALOS_KUBERNETES.get(talos.series, tested)} if talos else tested)
        return _UPDATE * (kubernetes > max(tested)) + f"use Kubernetes {versions.span_text(both)}"
    if cilium.successor in fitting:
        # A running cluster cannot skip a minor version.
        return f"set cilium.version to {versions.CILIUM_RELEASES[cilium.successor]}"
    if versions.version_of(versions.DEFAULT_CILIUM_VERSION).series in fitting:
        return f"set cilium.version to {versions.DEFAULT_CILIUM_VERSION}"
    return f"set cilium.version to a release of {_listed(fitting)}"
