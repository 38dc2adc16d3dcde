"""Checks the desired Talos, Kubernetes and Cilium versions of a cluster."""

from collections.abc import Iterator

from oxide_components.common.facts import versions
from oxide_components.common.facts.versions import parse, parse_contract, parse_talos
from oxide_components.common.process.progress import log_warning
from oxide_components.errors import WARNING, Problem
from oxide_components.settings.checks.upgrade_steps import (
    deadline,
)
from oxide_components.settings.checks.version_skew import UNTESTED, skew_problems
from oxide_components.settings.policy import only_warns

from .props import IdentityProps


def too_old_refusal(news: IdentityProps) -> str | None:
    version = parse_talos(news.talos_version)
    oldest = parse_contract(news.contract)
    if version is None or oldest is None or version.series >= oldest:
        return None
    return (
        f"oxide:talosVersion: {news.talos_version} cannot read the cluster's machine configs, "
        f"which have the format of Talos {news.contract}; use {news.contract}.0 or newer"
    )


def skew_refusals(news: IdentityProps) -> list[str]:
    problems = _skew_problems(*news.versions, untested=news.untested_versions)
    return [problem.text() for problem in problems]


@only_warns
def untested_warnings(talos: str, cilium: str, kubernetes: str) -> Iterator[Problem]:
    # Omit the fixes: most are downgrades, which a running cluster cannot make.
    fix = f"try it in a test cluster first ({UNTESTED} allows it)"
    for problem in _skew_problems(talos, cilium, kubernetes, untested=False):
        yield Problem(problem.setting, problem.value, problem.reason, fix, level=WARNING)


@only_warns
def version_warnings(news: IdentityProps) -> Iterator[str]:
    """Yield the warnings about the end of support."""
    if end := deadline(news.kubernetes_version, versions.today()):
        yield f"{end}; `oxide diagnose` shows the next upgrade"


def _skew_problems(talos: str, cilium: str, kubernetes: str, *, untested: bool) -> list[Problem]:
    return skew_problems(parse_talos(talos), parse(kubernetes), parse(cilium), untested=untested)


def _warn_of_gateway_outage(olds: IdentityProps | None, news: IdentityProps) -> None:
    """`olds` must be the old inputs: enabling the Gateway API does not update the outputs."""
    # Earlier releases of Oxide recorded None, with or without the Gateway API.
    if not (olds and olds.gateway_api != "" and news.gateway_api):
        return
    if olds.cilium_version not in ("", news.cilium_version):
        text = "the new Cilium version restarts Envoy, so Gateways can be down for 10 to 40 s"
        log_warning(news.urn, f"{text} (docs/upgrades.md#what-can-still-fail)")
