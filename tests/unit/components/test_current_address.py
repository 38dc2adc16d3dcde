"""`current` in adminCidrs. The look-up of the address is faked."""

import json
import time
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pulumi
import pytest
from hcloud.firewalls import FirewallRule

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running, send_request
from oxide_components import Cluster
from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.hetzner.api import FIREWALL
from oxide_components.cluster.hetzner.temporary_access import TemporaryFirewalls
from oxide_components.cluster.identity import admin_address
from oxide_components.cluster.identity.props import IdentityProps
from oxide_components.cluster.identity.temporary_address import detection_refusal
from oxide_components.cluster.state.preview import read
from oxide_components.common.facts.firewall_rules import FOR_CURRENT
from oxide_components.engine.properties import load
from oxide_components.errors import ConfigError
from oxide_components.provider.identity import cluster_identity
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, this_run
from tests.support.hetzner_steps import client
from tests.support.recording import Recorder, record
from tests.support.stack_values import raw

HOME = "93.184.216.34"
HOTEL = "93.184.217.9"
OFFICE = "203.0.113.7/32"


@pytest.fixture(autouse=True)
def _at_home(monkeypatch: pytest.MonkeyPatch, no_hetzner: None) -> None:
    monkeypatch.setattr(admin_address, "_fetch", lambda _url: HOME)


def _program(*admin_cidrs: str) -> Recorder:
    settings = {"admin_cidrs": admin_cidrs, "control_planes": 1, "workers": 0}
    return record(lambda: Cluster("demo", settings))


def _firewall(*admin_cidrs: str) -> dict[str, Any]:
    return dict(_program(*admin_cidrs).named("demo-firewall-control-plane", FIREWALL).inputs)


@pytest.mark.parametrize(
    ("entries", "sources"),
    [
        (["current"], [[f"{HOME}/32"]]),
        (["Current", OFFICE], [[OFFICE], [f"{HOME}/32"]]),
        (["2001:db8::/64", "current"], [["2001:db8::/64"], [f"{HOME}/32"]]),
        # Hetzner rejects duplicate rules.
        ([HOME, "current"], [[f"{HOME}/32"]]),
    ],
)
def test_the_firewall_allows_the_address_of_this_run(
    entries: list[str], sources: list[list[str]]
) -> None:
    rules = _firewall(*entries)["rules"]

    for port in ("6443", "50000"):
        assert [rule["sourceIps"] for rule in rules if rule["port"] == port] == sources


@pytest.mark.parametrize("answer", ["<html>", "10.0.0.1", "2606:2800:220:1::5"])
def test_a_failed_ip_lookup_fails_the_run(monkeypatch: pytest.MonkeyPatch, answer: str) -> None:
    monkeypatch.setattr(admin_address, "_fetch", lambda _url: answer)

    with pytest.raises(Exception, match=r"admin_cidrs: current: .* replace current with"):
        _program("current")


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"adminCidrs": ["curent"]}, "or current for your own public IP address"),
        ({"adminCidrs": ["current", "203.0.113.7/24"]}, r"adminCidrs\[1\].*has host bits set"),
        (
            {"adminCidrs": ["current", "0.0.0.0/0"]},
            r"0\.0\.0\.0/0, current.* to the whole internet",
        ),
        (
            {"firewall.rules": [{"protocol": "tcp", "port": 22, "sourceCidrs": ["current"]}]},
            "is not a valid CIDR",
        ),
    ],
)
def test_invalid_cidrs_and_misuses_of_current_are_rejected(
    settings: dict[str, Any], message: str
) -> None:
    with pytest.raises(ConfigError, match=message):
        ClusterConfig.parse(raw(settings))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "op"),
    [([OFFICE, "current"], "same"), ([OFFICE], "same"), (["198.51.100.1", "current"], "update")],
)
def test_a_new_address_alone_is_no_change_in_a_plan(
    monkeypatch: pytest.MonkeyPatch, before: list[str], op: str
) -> None:
    old = _firewall(*before)
    monkeypatch.setattr(admin_address, "_fetch", lambda _url: HOTEL)
    state = {"type": FIREWALL, "custom": True}
    outputs = {"rules": [{**rule, "destinationIps": []} for rule in reversed(old["rules"])]}
    step = {
        "urn": "firewall",
        "op": "update",
        "oldState": {**state, "inputs": old, "outputs": outputs},
        "newState": {**state, "inputs": _firewall(OFFICE, "current")},
    }

    assert read(json.dumps({"steps": [step]})).steps["firewall"].op == op


@pytest.mark.parametrize(("address", "warns"), [(HOME, False), (HOTEL, True)])
def test_a_refresh_from_a_new_address_names_the_command_that_opens_the_firewall(
    monkeypatch: pytest.MonkeyPatch, address: str, warns: bool
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(admin_address, "_fetch", lambda _url: address)
    monkeypatch.setattr(cluster_identity, "log_warning", lambda _urn, text: warnings.append(text))
    inputs = _program("current").named("demo-identity").inputs
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        this_run().account = Account(token=TOKEN, endpoint=f"{root}/v1")
        rule = FirewallRule("in", "tcp", source_ips=[f"{HOME}/32"], port="50000")
        client(root).firewalls.create("demo-control-plane", rules=[rule])
        DictLifeCycle(cluster_identity.ClusterIdentityLifeCycle()).read("demo", inputs)

    assert ["pulumi up --target '**Firewall**'" in warning for warning in warnings] == [
        True
    ] * warns


@pytest.fixture
def temporary_access_url(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """The URL of an emulator in which this machine has temporary access."""
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        monkeypatch.setenv("HCLOUD_TOKEN", TOKEN)
        monkeypatch.setenv("HCLOUD_ENDPOINT", f"{root}/v1")
        this_run().account = Account().with_environment()
        TemporaryFirewalls(client(root), "oxide.test", ["demo"]).allow(HOME, time.time() + 3600)
        yield root


def _sources(*admin_cidrs: str) -> set[str]:
    rules = (rule for rule in _firewall(*admin_cidrs)["rules"] if rule["port"] == "50000")
    return {cidr for rule in rules for cidr in rule["sourceIps"]}


def test_a_temporary_address_does_not_become_current(temporary_access_url: str) -> None:
    assert _sources(OFFICE, "current") == {OFFICE}

    rule = FirewallRule("in", "tcp", [f"{HOTEL}/32"], "50000", description=f"Talos{FOR_CURRENT}")
    client(temporary_access_url).firewalls.create("demo-control-plane", [rule], {"cluster": "demo"})
    assert _sources("current") == {f"{HOTEL}/32"}


@pytest.mark.usefixtures("temporary_access_url")
def test_temporary_access_of_another_machine_does_not_affect_current(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(admin_address, "_fetch", lambda _url: HOTEL)

    assert _sources("current") == {f"{HOTEL}/32"}


def test_only_a_temporary_address_is_refused_as_the_default(
    temporary_access_url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    inputs = _program(OFFICE).named("demo-identity").inputs
    news = replace(load(IdentityProps, inputs), detect_admin_cidrs=True, run=this_run())
    assert "`oxide firewall close`" in str(detection_refusal(None, news))
    assert detection_refusal(replace(news, admin_cidrs=[OFFICE]), news) is None
    with monkeypatch.context() as elsewhere:
        elsewhere.setattr(admin_address, "_fetch", lambda _url: HOTEL)
        assert detection_refusal(None, news) is None

    TemporaryFirewalls(client(temporary_access_url), "oxide.test", []).accesses()[0].remove()
    assert detection_refusal(None, news) is None


@pytest.mark.usefixtures("temporary_access_url")
def test_a_cluster_needs_a_permanent_admin_address() -> None:
    with pytest.raises(Exception, match="has no IPv4 address besides current"):
        _program("current")


def test_an_update_fails_if_temporary_firewalls_cannot_be_listed(temporary_access_url: str) -> None:
    fault = {"kind": "error", "path": "firewalls", "status": 403, "code": "forbidden"}
    send_request("POST", f"{temporary_access_url}/_lab/faults", fault)

    with pytest.raises(Exception, match="temporary firewalls: Hetzner"):
        _program(OFFICE, "current")


def test_temporary_access_suppresses_the_new_address_warnings(
    temporary_access_url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(cluster_identity, "log_warning", lambda _urn, text: warnings.append(text))
    inputs = _program(OFFICE, "current").named("demo-identity").inputs
    client(temporary_access_url).firewalls.create("demo-control-plane")
    DictLifeCycle(cluster_identity.ClusterIdentityLifeCycle()).read("demo", inputs)
    assert warnings == []

    def warn_twice() -> None:
        recorded = pulumi.Output.from_input([OFFICE])
        admin_address.warn_of_new_address(recorded, lambda: [f"{HOME}/32"])
        admin_address.warn_of_new_address(recorded, lambda: [f"{HOTEL}/32"])

    monkeypatch.setattr(admin_address, "stranger_address", lambda _cidrs: HOME)
    monkeypatch.setattr(pulumi.log, "warn", warnings.append)
    record(warn_twice)
    assert ["`oxide firewall open`" in text for text in warnings] == [True]


def test_an_address_whose_access_has_expired_becomes_current(temporary_access_url: str) -> None:
    TemporaryFirewalls(client(temporary_access_url), "oxide.test", ["demo"]).allow(HOME, expiry=1)

    assert _sources(OFFICE, "current") == {OFFICE, f"{HOME}/32"}
