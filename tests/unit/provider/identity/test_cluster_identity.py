"""The guard for a running cluster's immutable settings, called as the engine calls it."""

from datetime import date
from typing import Any

import pytest

from oxide_components.clients.talos.talosctl import client_problem
from oxide_components.cluster.identity import refusals
from oxide_components.common.facts import versions
from oxide_components.common.facts.versions import DEFAULT_KUBERNETES_VERSION, DEFAULT_TALOS_VERSION
from oxide_components.provider.identity import cluster_identity
from oxide_components.provider.identity.cluster_identity import (
    ClusterIdentity,
)
from tests.support.fakes.pulumi.engine import Engine, FailedError
from tests.support.fakes.pulumi.identities import NEW_CLUSTER, provider


@pytest.fixture(autouse=True)
def _talosctl(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cluster_identity, "client_problem", lambda _talos_version: None)


def _recorded() -> dict[str, Any]:
    chosen = {"kubernetes_version": "1.35.4", "cilium_version": "1.19.6"}
    inputs = provider.check({}, {**NEW_CLUSTER, **chosen}).inputs
    return provider.create(inputs).outs or {}


def test_the_contract_is_the_minor_of_the_first_talos_version_and_stays() -> None:
    recorded = _recorded()
    later = provider.check(recorded, {**NEW_CLUSTER, "talos_version": "v1.14.0"})

    assert recorded["contract"] == "v1.13"
    assert later.failures == []
    assert later.inputs["contract"] == "v1.13"


def test_an_unset_version_defaults_to_the_recorded_version() -> None:
    unset = {**NEW_CLUSTER, "talos_version": None}
    new = provider.check({}, unset).inputs
    assert new["talos_version"] == DEFAULT_TALOS_VERSION
    assert new["kubernetes_version"] == DEFAULT_KUBERNETES_VERSION

    recorded = _recorded()
    assert provider.check(recorded, unset).inputs["talos_version"] == "v1.13.4"
    assert not provider.diff("demo", recorded, provider.check(recorded, unset).inputs).changes

    newer = provider.check(recorded, {**NEW_CLUSTER, "talos_version": "v1.13.5"}).inputs
    assert provider.diff("demo", recorded, newer).changes
    updated = provider.update("demo", recorded, newer).outs
    assert provider.check(updated, unset).inputs["talos_version"] == "v1.13.5"


def test_a_new_default_does_not_concern_a_cluster_that_could_not_run_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    old = {"talos_version": "v1.14.9", "kubernetes_version": "1.32.4", "cilium_version": "1.19.6"}
    recorded = provider.create(provider.check({}, {**NEW_CLUSTER, **old}).inputs).outs
    monkeypatch.setattr(cluster_identity, "client_problem", lambda _: "talosctl is too old")

    checked = provider.check(recorded, {**NEW_CLUSTER, **old, "talos_version": None})

    assert checked.failures == []
    assert checked.inputs["talos_version"] == "v1.14.9"
    assert not provider.diff("demo", recorded, checked.inputs).changes


def test_a_new_kubernetes_version_must_be_compatible_with_the_recorded_cilium() -> None:
    recorded = _recorded()
    (failure,) = provider.check(recorded, {**NEW_CLUSTER, "kubernetes_version": "1.36.0"}).failures

    assert "oxide:cilium.version: 1.19.6 is tested with Kubernetes 1.32 to 1.35" in failure.reason
    # A version that is already running is not rejected.
    old = {**recorded, "cilium_version": "1.2.3"}
    assert provider.check(old, dict(NEW_CLUSTER)).failures == []


def test_secrets_from_a_file_are_for_new_clusters_only() -> None:
    file = {"secrets_file": "./secrets.yaml"}
    (failure,) = provider.check(_recorded(), {**NEW_CLUSTER, **file}).failures
    assert "oxide:backup.secretsFile: ./secrets.yaml is for new clusters only" in failure.reason

    created_with_file = {**_recorded(), **file}
    assert not provider.check(created_with_file, {**NEW_CLUSTER, **file}).failures
    # Removing it changes nothing. The engine saves the inputs in every run, so setting the same
    # file again afterwards is also too late.
    without = provider.check(created_with_file, dict(NEW_CLUSTER))
    assert not without.failures
    assert not provider.diff("demo", created_with_file, without.inputs).changes
    assert provider.check(without.inputs, {**NEW_CLUSTER, **file}).failures


def test_a_preview_of_new_versions_keeps_the_recorded_admin_cidrs() -> None:
    recorded = {**_recorded(), "admin_cidrs": ["203.0.113.7/32"]}
    newer = provider.check(recorded, {**NEW_CLUSTER, "talos_version": "v1.13.5"}).inputs

    previewed = provider.previewed(recorded, newer)
    assert (previewed["talos_version"], previewed["admin_cidrs"]) == ("v1.13.5", ["203.0.113.7/32"])


@pytest.mark.parametrize(
    ("key", "setting", "value"),
    [
        ("cluster_name", "clusterName", "other"),
        ("network_cidr", "network.cidr", "10.1.0.0/21"),
        ("control_subnet_cidr", "network.controlPlaneSubnet", "10.0.2.0/24"),
        ("worker_subnet_cidr", "network.workerSubnet", "10.0.3.0/24"),
        ("pod_cidr", "podCidr", "10.2.0.0/16"),
        ("service_cidr", "serviceCidr", "10.3.0.0/21"),
        ("node_cidr_mask_size", "network.nodeCidrMaskSize", 24),
        ("network_zone", "location", "us-east"),
        ("routing_mode", "cilium.routingMode", "native"),
        ("access", "network.publicNodes (control planes)", "private"),
        ("worker_access", "network.publicNodes (workers)", "private"),
        ("network_id", "network.id", 7),
    ],
)
def test_a_changed_identity_is_rejected_with_setting_values_and_fix(
    key: str, setting: str, value: object
) -> None:
    (failure,) = provider.check(_recorded(), {**NEW_CLUSTER, key: value}).failures

    assert failure.property == ""
    assert f"oxide:{setting}: " in failure.reason
    assert f"cannot become {value}" in failure.reason
    assert "second cluster" in failure.reason


def test_a_renamed_stack_is_told_to_set_the_clusters_name() -> None:
    (failure,) = provider.check(_recorded(), {**NEW_CLUSTER, "cluster_name": "renamed"}).failures

    assert f"`pulumi config set clusterName {NEW_CLUSTER['cluster_name']}`" in failure.reason


def test_a_rejection_names_the_key_with_the_projects_own_prefix() -> None:
    engine = Engine(ClusterIdentity, project="shop")
    engine.up(NEW_CLUSTER)

    with pytest.raises(FailedError, match=r"  shop:podCidr: 10\.0\.16\.0/20 cannot become"):
        engine.up({**NEW_CLUSTER, "pod_cidr": "10.2.0.0/16"})


def test_all_changes_are_rejected_in_one_error() -> None:
    (failure,) = provider.check(
        _recorded(), {**NEW_CLUSTER, "pod_cidr": "10.2.0.0/16", "cluster_name": "other"}
    ).failures

    assert "podCidr" in failure.reason
    assert "clusterName" in failure.reason


def test_a_talos_older_than_the_contract_is_rejected() -> None:
    (failure,) = provider.check(_recorded(), {**NEW_CLUSTER, "talos_version": "v1.12.4"}).failures

    assert "oxide:talosVersion: v1.12.4" in failure.reason
    assert "v1.13.0 or newer" in failure.reason


def test_an_address_is_detected_once_and_never_again(monkeypatch: pytest.MonkeyPatch) -> None:
    calls: list[int] = []

    def detect() -> list[str]:
        calls.append(1)
        return ["203.0.113.7/32"]

    monkeypatch.setattr(cluster_identity, "detect_admin_cidrs", detect)
    wanted = {**NEW_CLUSTER, "detect_admin_cidrs": True}
    recorded = provider.create(provider.check({}, wanted).inputs).outs or {}
    checked = provider.check(recorded, wanted).inputs

    assert recorded["admin_cidrs"] == ["203.0.113.7/32"]
    assert not provider.diff("demo", recorded, checked).changes
    assert provider.update("demo", recorded, checked).outs["admin_cidrs"] == ["203.0.113.7/32"]  # type: ignore[index]
    assert len(calls) == 1


def test_unsetting_admin_cidrs_later_records_an_address(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cluster_identity, "detect_admin_cidrs", lambda: ["203.0.113.9/32"])
    recorded = _recorded()
    checked = provider.check(recorded, {**NEW_CLUSTER, "detect_admin_cidrs": True}).inputs

    assert provider.diff("demo", recorded, checked).changes
    assert provider.update("demo", recorded, checked).outs["admin_cidrs"] == ["203.0.113.9/32"]  # type: ignore[index]


def test_the_preview_warns_of_end_of_life_and_untested_versions_can_be_allowed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(cluster_identity, "log_warning", lambda _urn, text: warnings.append(text))
    monkeypatch.setattr(versions, "today", lambda: date(2027, 1, 15))
    recorded = _recorded()
    provider.diff("demo", recorded, provider.check(recorded, dict(NEW_CLUSTER)).inputs)
    assert [text[:54] for text in warnings] == [
        "Kubernetes 1.35 reaches its end of life on 28 Feb 2027"
    ]

    untested = {**NEW_CLUSTER, "kubernetes_version": "1.36.8", "untested_versions": True}
    checked = provider.check(recorded, untested)
    assert checked.failures == []


@pytest.mark.parametrize(
    ("old_source", "new_source", "version", "warns"),
    [
        ("crds", "crds", "1.19.5", True),
        (None, "crds", "1.19.5", True),
        ("crds", "crds", "1.19.4", False),
        ("", "crds", "1.19.5", False),
        (None, "", "1.19.5", False),
    ],
)
def test_a_cilium_upgrade_warns_only_clusters_with_the_gateway_api(
    monkeypatch, old_source, new_source, version, warns
):
    warnings = []
    monkeypatch.setattr(cluster_identity, "log_warning", lambda _urn, text: warnings.append(text))
    monkeypatch.setattr(refusals, "unavailable_reason", lambda *_: None)
    olds = {**_recorded(), "gateway_api": old_source, "cilium_version": "1.19.4"}
    engine = Engine(ClusterIdentity)
    engine.recorded(olds, olds)

    engine.previewed({**NEW_CLUSTER, "gateway_api": new_source, "cilium_version": version})

    assert any("Gateways can be down" in text for text in warnings) == warns


def test_a_cilium_upgrade_warns_about_gateways_that_were_enabled_after_creation(monkeypatch):
    warnings = []
    monkeypatch.setattr(cluster_identity, "log_warning", lambda _urn, text: warnings.append(text))
    monkeypatch.setattr(refusals, "unavailable_reason", lambda *_: None)
    engine = Engine(ClusterIdentity)
    chosen = {"kubernetes_version": "1.35.4", "cilium_version": "1.19.4"}
    engine.up({**NEW_CLUSTER, **chosen, "gateway_api": ""})
    engine.up({**NEW_CLUSTER, "gateway_api": "crds"})

    engine.previewed({**NEW_CLUSTER, "gateway_api": "crds", "cilium_version": "1.19.5"})

    assert sum("Gateways can be down" in text for text in warnings) == 1


def test_a_missing_talosctl_fails_the_preview_of_a_new_cluster_only(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(cluster_identity, "client_problem", client_problem)
    monkeypatch.setenv("PATH", "")

    (failure,) = provider.check({}, dict(NEW_CLUSTER)).failures
    assert failure.reason.startswith("talosctl is not on PATH; install")
    # An existing cluster is checked without talosctl.
    recorded = provider.check({}, dict(NEW_CLUSTER)).inputs
    assert provider.check(recorded, dict(NEW_CLUSTER)).failures == []


def test_gateway_api_crds_that_cannot_be_downloaded_fail_the_preview(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    downloads: list[tuple[str, str]] = []

    def unavailable(version: str, source: str, _urn: str | None) -> str:
        downloads.append((version, source))
        return f"{source} cannot be downloaded"

    monkeypatch.setattr(refusals, "unavailable_reason", unavailable)
    recorded = {**_recorded(), "gateway_api": ""}
    wanted = {**NEW_CLUSTER, "gateway_api": "kubernetes-sigs/gateway-api"}

    def reasons(olds: dict[str, Any], news: dict[str, Any]) -> list[str]:
        return [failure.reason for failure in provider.check(olds, news).failures]

    assert reasons({}, wanted) == reasons(recorded, wanted) != []
    assert downloads[1] == ("v1.4.1", "kubernetes-sigs/gateway-api")
    # Installed CRDs are not fetched again. An earlier release recorded no source.
    for before in ("kubernetes-sigs/gateway-api", None):
        assert reasons({**recorded, "gateway_api": before}, wanted) == []
    assert reasons({**recorded, "gateway_api": None}, {**wanted, "cilium_version": "1.20.0"})
    assert reasons(recorded, NEW_CLUSTER) == []


@pytest.mark.parametrize("generation", [None, 2])
def test_the_generation_of_the_cas_cannot_be_lowered_or_removed(generation: int | None) -> None:
    raised = provider.check(_recorded(), {**NEW_CLUSTER, "generation": 3})
    (failure,) = provider.check(raised.inputs, {**NEW_CLUSTER, "generation": generation}).failures

    assert raised.failures == []
    assert raised.inputs["first_generation"] is None
    assert "`pulumi config set --path credentials.generation 3`" in str(failure)
