"""A user who never updates Oxide follows its advice about versions, month after month."""

import re
from dataclasses import dataclass, replace
from datetime import date, timedelta
from functools import cache
from itertools import product
from types import SimpleNamespace

import pytest

from oxide_components.commands.findings.support import support_findings
from oxide_components.common.facts import versions
from oxide_components.common.facts.talosctl_versions import talosctl_problem
from oxide_components.common.facts.versions import parse, parse_talos
from oxide_components.errors import ConfigError
from oxide_components.settings.checks import upgrade_steps
from oxide_components.settings.checks.upgrade_steps import is_accepted, newer_versions
from oxide_components.settings.checks.version_skew import kernel_problem, skew_problems
from oxide_components.settings.cluster_config import ClusterConfig

DAYS = [date(2027, 1, 1) + timedelta(days=30 * month) for month in range(20)]
FIELDS = {
    "talosVersion": "talos_version",
    "cilium.version": "cilium_version",
    "kubernetesVersion": "kubernetes_version",
}


@dataclass(frozen=True)
class Stack:
    talos_version: str
    cilium_version: str
    kubernetes_version: str
    untested_versions: bool

    @property
    def versions(self):
        return self.talos_version, self.cilium_version, self.kubernetes_version

    def problems(self):
        talos, cilium, kubernetes = self.versions
        return skew_problems(
            parse_talos(talos), parse(kubernetes), parse(cilium), untested=self.untested_versions
        )

    def with_setting(self, key, value):
        if key == "rollout.untestedVersions":
            return replace(self, untested_versions=value == "true")
        return replace(self, **{FIELDS[key]: value})

    def up(self, wanted):
        assert is_accepted(self.versions, wanted.versions, untested=wanted.untested_versions)
        return wanted


SETTINGS = [
    Stack(*values)
    for values in product(
        ("v1.12.3", "v1.13.0", "v1.13.14", "v1.14.2", "v1.14.9", "v1.15.1", "v1.16.0"),
        ("1.17.4", "1.18.0", "1.19.6", "1.20.5", "1.21.1", "1.22.0"),
        [f"1.{minor}.1" for minor in range(30, 41)],
        (False, True),
    )
]
RUNNING = [
    stack
    for stack in SETTINGS
    if not stack.problems()
    and not kernel_problem(versions.parse_talos(stack.talos_version), parse(stack.cilium_version))
]


@pytest.fixture(autouse=True)
def _cached_checks(monkeypatch):
    """The search for an upgrade path checks the same steps in every month."""
    monkeypatch.setattr(upgrade_steps, "is_accepted", cache(is_accepted))


def _status(stack, day):
    """`oxide status` and `oxide diagnose` print the same findings."""
    cluster = SimpleNamespace(identity=stack)
    return [finding.next_step for finding in support_findings(cluster, day)]


def _follow(stack, advice):
    talosctl = max("v1.14.9", stack.talos_version)
    if installed := re.search(r"Install talosctl (\S+)", advice):
        talosctl = installed[1]
    for key, value in re.findall(r"`pulumi config set (?:--path )?'?([\w.]+)'? (\S+)`", advice):
        stack = stack.up(stack.with_setting(key, value))
        assert talosctl_problem(talosctl, stack.talos_version) is None, advice
    if patch := re.search(r"Set (\w+) to the newest patch release of (\S+) ", advice):
        key, minor = patch.groups()
        # Only the last versions that this release can reach have no next step.
        assert minor in ("1.16", "1.38"), advice
        prefix = "v" if key == "talosVersion" else ""
        stack = stack.up(stack.with_setting(key, f"{prefix}{minor}.20"))
    return stack


@pytest.mark.slow
def test_each_warning_names_an_upgrade_that_is_accepted():
    cases = {(stack, advice) for stack in RUNNING for day in DAYS for advice in _status(stack, day)}

    assert len(cases) >= len(RUNNING)
    for stack, advice in cases:
        assert _follow(stack, advice).versions != stack.versions, advice


@pytest.mark.slow
def test_following_the_warnings_keeps_a_cluster_supported_for_over_a_year():
    for stack in RUNNING:
        for day in DAYS:
            while advice := [text for text in _status(stack, day) if "config set" in text]:
                stack = _follow(stack, advice[0])
            end = versions.KUBERNETES_ENDS[parse(stack.kubernetes_version).series]
            assert day < end or day > date(2028, 2, 28)
        assert stack.talos_version.startswith("v1.16.")


def test_the_newer_versions_of_a_preview_are_accepted_together():
    for stack in RUNNING:
        text = newer_versions(*stack.versions, untested=stack.untested_versions) or ""
        wanted = stack
        for key, value in re.findall(r"([\w.]+) (v?\d+\.\d+\.\d+)", text):
            wanted = wanted.with_setting(key, value)
        stack.up(wanted)


def _alternatives(stack, problem):
    """The settings that result from each choice that an error offers."""
    fix = problem.fix
    changes = []
    if span := re.search(r"use Kubernetes 1\.(\d+) to 1\.(\d+)", fix):
        minors = range(int(span[1]), int(span[2]) + 1)
        changes += [("kubernetesVersion", f"1.{minor}") for minor in minors]
    if listed := re.search(r"use (?:one|a release) of ([\d., ]+\d)", fix):
        changes += [(problem.setting, minor) for minor in listed[1].split(", ")]
    for key, minors in re.findall(r"set (\S+) to (?:a release of )?(\d[\d., ]+\d)", fix):
        changes += [(key, minor) for minor in minors.split(", ")]
    for key, value in changes:
        release = value if value.count(".") == 2 else f"{value}.5"
        yield stack.with_setting(key, f"v{release}" if key == "talosVersion" else release)
    if "set rollout.untestedVersions to true" in fix:
        yield replace(stack, untested_versions=True)


def test_each_choice_that_an_error_offers_removes_that_error():
    for stack in SETTINGS:
        problems = stack.problems()
        for problem in problems:
            choices = [*_alternatives(stack, problem)]
            assert choices, problem
            for choice in choices:
                remaining = choice.problems()
                assert problem not in remaining
                is_range = choice.kubernetes_version != stack.kubernetes_version
                if is_range and not any("does not know" in error.reason for error in problems):
                    assert not remaining or _share_no_kubernetes(stack), (problem, choice)


def _share_no_kubernetes(stack):
    minors = (replace(stack, kubernetes_version=f"1.{minor}.1") for minor in range(30, 41))
    return all(candidate.problems() for candidate in minors)


def test_assumed_limits_do_not_reject_the_settings_of_a_running_cluster():
    values = {"kubernetesVersion": "1.33.4", "cilium": {"version": "1.21.0"}}

    config = ClusterConfig.parse({**values, "rollout": {"untestedVersions": True}})

    assert config.cilium.version == "1.21.0"


def _errors(values):
    try:
        ClusterConfig.parse(values)
    except ConfigError as error:
        return error.problems
    return ()


@pytest.mark.parametrize("key", FIELDS)
@pytest.mark.parametrize("cilium", [None, "1.19.6"])
@pytest.mark.parametrize("untested", [False, True])
def test_a_full_version_gets_a_command_only_if_it_is_accepted(key, cilium, untested):
    defaults = Stack(
        versions.DEFAULT_TALOS_VERSION,
        cilium or versions.DEFAULT_CILIUM_VERSION,
        versions.DEFAULT_KUBERNETES_VERSION,
        untested,
    )
    releases = {
        "talosVersion": versions.TALOS_RELEASES,
        "cilium.version": versions.CILIUM_RELEASES,
        "kubernetesVersion": versions.KUBERNETES_RELEASES,
    }
    for minor, release in releases[key].items():
        values = {"cilium": {"version": cilium} if cilium else {}}
        values["rollout"] = {"untestedVersions": untested}
        values |= {"cilium": {"version": str(minor)}} if "." in key else {key: str(minor)}
        full = f"v{release}" if key == "talosVersion" else release
        conflicts = defaults.with_setting(key, full).problems()

        first, *others = _errors(values)

        assert f"write {full}" in first
        assert ("`pulumi config set" in first) == (not conflicts)
        assert others == [conflict.text() for conflict in conflicts]


@pytest.mark.parametrize("addon", ["csi", "cloudController", "metricsServer"])
@pytest.mark.parametrize("typed", ["latest", "1.39", "2.24", "3.13"])
def test_a_chart_is_never_offered_the_version_of_another(addon, typed):
    own = {
        "csi": versions.HCLOUD_CSI_CHART_VERSION,
        "cloudController": versions.HCLOUD_CCM_CHART_VERSION,
        "metricsServer": versions.METRICS_SERVER_CHART_VERSION,
    }

    (error,) = _errors({"addons": {addon: {"version": typed}}})

    assert set(re.findall(r"\d+\.\d+\.\d+", error)) == {own[addon]}
