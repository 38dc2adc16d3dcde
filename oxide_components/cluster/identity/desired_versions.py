"""Chooses and checks the desired Talos, Kubernetes and Cilium versions of a cluster."""

from collections.abc import Iterator
from dataclasses import replace

from oxide_components.common.facts import versions
from oxide_components.common.facts.versions import (
    DEFAULT_CILIUM_VERSION,
    DEFAULT_KUBERNETES_VERSION,
    DEFAULT_TALOS_VERSION,
    contract_of,
    parse,
    parse_contract,
    parse_talos,
)
from oxide_components.errors import WARNING, Problem
from oxide_components.settings.checks.upgrade_steps import (
    VERSION_SETTINGS,
    cilium_step_problem,
    deadline,
)
from oxide_components.settings.checks.version_skew import UNTESTED, kernel_problem, skew_problems
from oxide_components.settings.policy import never_failing

from .props import IdentityProps


def with_default_versions(olds: IdentityProps | None, news: IdentityProps) -> IdentityProps:
    """Fill in what is not set from the state, or with the default for a new cluster."""
    recorded = olds.versions if olds else ("", "", "")
    at_creation = DEFAULT_TALOS_VERSION, DEFAULT_CILIUM_VERSION, DEFAULT_KUBERNETES_VERSION
    talos, cilium, kubernetes = (
        new or old or default
        for new, old, default in zip(news.versions, recorded, at_creation, strict=True)
    )
    chosen = zip(VERSION_SETTINGS, news.versions, (talos, cilium, kubernetes), strict=True)
    return replace(
        news,
        unpinned={setting: used for setting, given, used in chosen if not given} or None,
        talos_version=talos,
        cilium_version=cilium,
        kubernetes_version=kubernetes,
        contract=(olds and olds.contract) or contract_of(talos),
    )


def has_new_versions(olds: IdentityProps | None, news: IdentityProps) -> bool:
    return olds is None or olds.versions != news.versions


def version_refusals(olds: IdentityProps | None, news: IdentityProps) -> list[str]:
    if too_old := _too_old_refusal(news):
        return [too_old]
    # Check compatibility only for a new cluster or when a version changes, so that an existing
    # cluster can always keep its versions.
    if not has_new_versions(olds, news):
        return []
    problems = _skew_problems(*news.versions, untested=news.untested_versions)
    refusals = [problem.text() for problem in problems]
    if olds and (step := cilium_step_problem(olds.cilium_version, news.cilium_version)):
        refusals.append(f"oxide:cilium.version: {step}")
    if crash := _kernel_refusal(olds, news):
        refusals.append(crash)
    return refusals


def _kernel_refusal(olds: IdentityProps | None, news: IdentityProps) -> str | None:
    """Refuse a Cilium that would crash on the nodes' Talos, during the update or after it."""
    cilium = parse(news.cilium_version)
    if problem := kernel_problem(parse_talos(news.talos_version), cilium):
        # If both are set, the check of the settings has decided. It also knows the agent's image.
        is_judged = {"talosVersion", "cilium.version"}.isdisjoint(news.unpinned or ())
        return None if is_judged else problem.text()
    if olds is None or olds.cilium_version == news.cilium_version:
        return None
    if kernel_problem(parse_talos(olds.talos_version), cilium) is None:
        return None
    return (
        f"oxide:cilium.version: {cilium} crashes on the kernel of Talos {olds.talos_version}, and "
        f"an update changes Cilium before Talos; keep {olds.cilium_version} until `pulumi up` has "
        f"brought all nodes to Talos {news.talos_version}"
    )


def _too_old_refusal(news: IdentityProps) -> str | None:
    version = parse_talos(news.talos_version)
    oldest = parse_contract(news.contract)
    if version is None or oldest is None or version.series >= oldest:
        return None
    return (
        f"oxide:talosVersion: {news.talos_version} cannot read the cluster's machine configs, "
        f"which have the format of Talos {news.contract}; use {news.contract}.0 or newer"
    )


@never_failing()
def untested_warnings(talos: str, cilium: str, kubernetes: str) -> Iterator[Problem]:
    # Omit the fixes: most are downgrades, which a running cluster cannot make.
    fix = f"try it in a test cluster first ({UNTESTED} allows it)"
    for problem in _skew_problems(talos, cilium, kubernetes, untested=False):
        yield Problem(problem.setting, problem.value, problem.reason, fix, level=WARNING)


@never_failing()
def version_warnings(news: IdentityProps) -> Iterator[str]:
    """Yield the warnings about the end of support."""
    if end := deadline(news.kubernetes_version, versions.today()):
        yield f"{end}; `oxide diagnose` shows the next upgrade"


def _skew_problems(talos: str, cilium: str, kubernetes: str, *, untested: bool) -> list[Problem]:
    return skew_problems(parse_talos(talos), parse(kubernetes), parse(cilium), untested=untested)


def gateway_outage_warning(olds: IdentityProps | None, news: IdentityProps) -> str | None:
    """`olds` must be the old inputs: enabling the Gateway API does not update the outputs."""
    # Earlier releases of Oxide recorded None, with or without the Gateway API.
    if not (olds and olds.gateway_api != "" and news.gateway_api):
        return None
    if olds.cilium_version in ("", news.cilium_version):
        return None
    return (
        "the new Cilium version restarts Envoy, so Gateways can be down for 10 to 40 s "
        "(docs/upgrades.md#what-can-still-fail)"
    )
