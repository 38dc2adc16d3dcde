"""`oxide firewall` against Hetzner's emulator. The lookup of this machine's address is faked."""

import json
import shlex
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from hcloud.firewalls import FirewallResource

from oxide_components.cluster.hetzner import outside_firewalls, temporary_access
from oxide_components.cluster.hetzner.temporary_access import TemporaryFirewalls
from oxide_components.cluster.identity import admin_address
from oxide_components.commands.__main__ import main
from oxide_components.commands.command_line import parse
from oxide_components.commands.dispatch import run_at_hetzner
from oxide_components.common.facts import naming
from tests.support.fakes.commands.surveyed_cluster import NAMES, SurveyedCluster
from tests.support.hetzner_steps import new_server

RUNNER = "93.184.216.34"
OTHER = "198.51.100.9"
STACK = "p.s"
CONTROL_PLANES = set(NAMES[:3])

Failure = Callable[..., str]


@pytest.fixture(autouse=True)
def _behind_a_firewall(demo: SurveyedCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(admin_address, "_fetch", lambda _url: RUNNER)
    servers = demo.cloud.servers.get_all()
    for server in servers:
        role = "control-plane" if server.name in CONTROL_PLANES else "worker"
        server.update(labels=server.labels | {"role": role, "stack": STACK})
    demo.cloud.firewalls.create(
        "own", resources=[FirewallResource("server", server) for server in servers]
    )
    assert demo.run("firewall", "close") == (0, "No IP address has temporary access.\n")


@pytest.fixture
def failure(capsys: pytest.CaptureFixture[str]) -> Failure:
    def run(*arguments: str) -> str:
        assert main(["firewall", *arguments]) != 0
        return capsys.readouterr().err

    return run


def _ok(demo: SurveyedCluster, *arguments: str) -> str:
    code, text = demo.run("firewall", *arguments)
    assert code == 0
    return text


def _follow_advice(demo: SurveyedCluster, advice: str) -> None:
    assert demo.run(*shlex.split(advice.split("`")[1])[1:])[0] == 0


def _reachable_servers(demo: SurveyedCluster, address: str = RUNNER) -> set[str]:
    expected = [("6443", [f"{address}/32"]), ("50000", [f"{address}/32"])]
    return {
        server.name
        for server in demo.cloud.servers.get_all()
        for link in server.public_net.firewalls
        if [(rule.port, rule.source_ips) for rule in link.firewall.rules] == expected
    }


def _cloud_state(demo: SurveyedCluster) -> list[Any]:
    return [demo.cloud.request("GET", path) for path in ("/firewalls", "/servers")]


def _control_plane(demo: SurveyedCluster, cluster: str, stack: str) -> Any:
    labels = naming.labels(cluster, role="control-plane") | {"stack": stack}
    return new_server(demo.cloud, f"{cluster}-cp-9", labels=labels)


def test_open_and_close_can_be_repeated_and_leave_no_trace(demo: SurveyedCluster) -> None:
    before = _cloud_state(demo)
    _ok(demo, "open")
    advice = _ok(demo, "open", "--stack", "s")
    assert _reachable_servers(demo) == CONTROL_PLANES
    assert len(demo.cloud.firewalls.get_all()) == 2
    assert "`oxide firewall close --stack s " in advice

    _follow_advice(demo, advice)
    assert _cloud_state(demo) == before


def test_open_gives_access_only_to_the_stacks_control_planes(demo: SurveyedCluster) -> None:
    _control_plane(demo, "neighbor", "p.other")
    _control_plane(demo, "other-backend", STACK)
    _control_plane(demo, "demo", "p.former-name")
    firewall = demo.cloud.firewalls.get_by_name("own")
    firewall.apply_to_resources([FirewallResource("server", demo.cloud.servers.get_all()[-1])])
    _ok(demo, "open")
    _control_plane(demo, "new", STACK)

    assert _reachable_servers(demo) == {*CONTROL_PLANES, "demo-cp-9", "new-cp-9"}


def test_the_access_to_another_stack_is_left_alone(demo: SurveyedCluster) -> None:
    _control_plane(demo, "neighbor", "p.other")
    TemporaryFirewalls(demo.cloud, "p.other", ["neighbor"]).allow(RUNNER, expiry=1)
    _ok(demo, "open")
    _ok(demo, "close")

    assert _reachable_servers(demo) == {"neighbor-cp-9"}
    assert demo.status()["temporary_access"] == []


def test_jobs_that_run_at_once_keep_their_own_access(demo: SurveyedCluster) -> None:
    def at_once(action: str, *addresses: str) -> None:
        commands = [parse(["firewall", action, "--address", address]) for address in addresses]
        # Not `main`, which replaces the `sys.stdout` that the other threads are printing to.
        with ThreadPoolExecutor() as threads:
            assert set(threads.map(run_at_hetzner, commands)) == {0}

    at_once("open", RUNNER, RUNNER, OTHER)
    assert _reachable_servers(demo) == _reachable_servers(demo, OTHER) == CONTROL_PLANES
    at_once("close", RUNNER, RUNNER)
    assert (_reachable_servers(demo), _reachable_servers(demo, OTHER)) == (set(), CONTROL_PLANES)


@pytest.mark.slow
def test_status_shows_access_and_warns_once_it_has_expired(demo: SurveyedCluster) -> None:
    _ok(demo, "open")
    assert f"temporary access for {RUNNER}" in demo.run("status", "--timeout=20")[1]
    assert demo.findings() == {}

    TemporaryFirewalls(demo.cloud, "pool.stack", ["demo"]).allow(OTHER, expiry=1)
    (finding,) = demo.status()["findings"]
    assert finding["severity"] == "warning"
    _follow_advice(demo, finding["next_step"])
    assert [access["address"] for access in demo.status()["temporary_access"]] == [RUNNER]


@pytest.mark.parametrize(
    ("flags", "seconds"), [((), 21_600), (("--hours", "0.5"), 1_800), (("--hours", "168"), 604_800)]
)
def test_access_expires_after_the_given_hours(
    demo: SurveyedCluster, flags: tuple[str, ...], seconds: int
) -> None:
    start = int(time.time())
    text = _ok(demo, "open", *flags)

    (access,) = TemporaryFirewalls(demo.cloud, STACK, ["demo"]).accesses()
    assert start <= access.expiry.timestamp() - seconds <= time.time()
    assert f"After {access.expiry:%Y-%m-%d %H:%M} UTC" in text


@pytest.mark.parametrize("action", ["open", "close"])
def test_a_later_call_removes_only_expired_access(demo: SurveyedCluster, action: str) -> None:
    _ok(demo, "open", "--address", OTHER)
    _ok(demo, action)
    assert _reachable_servers(demo, OTHER) == CONTROL_PLANES

    _ok(demo, "open", "--address", f"{OTHER}/32", "--hours", "1e-9")
    assert f"Removing the expired access of {OTHER}" in _ok(demo, action)
    assert OTHER not in json.dumps(_cloud_state(demo))


@pytest.mark.slow
def test_the_error_at_the_firewall_limit_has_a_command_that_makes_room(
    demo: SurveyedCluster, failure: Failure
) -> None:
    for number in range(4):
        _ok(demo, "open", "--address", f"192.0.2.{number}")
    before = _cloud_state(demo)
    advice = failure("open")
    assert "already has 5 firewalls" in advice
    assert _cloud_state(demo) == before

    _follow_advice(demo, advice)
    _ok(demo, "open")
    assert _reachable_servers(demo) == CONTROL_PLANES


def test_a_server_without_a_firewall_is_not_cut_off(
    demo: SurveyedCluster, failure: Failure
) -> None:
    _control_plane(demo, "demo", STACK)
    before = _cloud_state(demo)

    assert "no firewall protects demo-cp-9" in failure("open")
    assert _cloud_state(demo) == before


def test_a_foreign_firewall_with_the_same_name_is_not_adopted(
    demo: SurveyedCluster, failure: Failure
) -> None:
    demo.cloud.firewalls.create(f"{STACK}-access-{RUNNER}")
    before = _cloud_state(demo)

    assert "rename it" in failure("open")
    _ok(demo, "close")
    assert _cloud_state(demo) == before


@pytest.mark.parametrize("after", [0, 2, 5], ids=["create", "apply", "remove"])
def test_open_and_close_survive_a_lost_response(demo: SurveyedCluster, after: int) -> None:
    before = _cloud_state(demo)
    demo.fault(kind="lost_response", method="POST", after=after)
    _ok(demo, "open")
    assert _reachable_servers(demo) == CONTROL_PLANES
    _ok(demo, "close")
    assert _cloud_state(demo) == before


@pytest.mark.parametrize(("next_action", "firewalls"), [("open", 2), ("close", 1)])
def test_an_undeletable_firewall_allows_nothing(
    demo: SurveyedCluster,
    failure: Failure,
    monkeypatch: pytest.MonkeyPatch,
    next_action: str,
    firewalls: int,
) -> None:
    _ok(demo, "open")
    demo.fault(kind="error", path="remove_from", status=404, code="firewall_resource_not_found")
    monkeypatch.setattr(outside_firewalls, "CHANGE_TIMEOUT", 0)
    assert "no longer allows" in failure("close")
    assert _reachable_servers(demo) == set()

    _ok(demo, next_action)
    assert len(demo.cloud.firewalls.get_all()) == firewalls
    assert bool(_reachable_servers(demo)) == (next_action == "open")


def test_close_waits_until_hetzner_has_released_the_firewall(demo: SurveyedCluster) -> None:
    _ok(demo, "open")
    demo.fault(kind="error", method="DELETE", status=422, code="resource_in_use")
    _ok(demo, "close")

    assert len(demo.cloud.firewalls.get_all()) == 1


def test_a_close_that_hetzner_rejects_fails(demo: SurveyedCluster, failure: Failure) -> None:
    _ok(demo, "open")
    demo.fault(kind="error", method="POST", status=403, code="token_readonly")

    assert "may still be open" in failure("close")


def test_a_failed_ip_lookup_suggests_a_command_that_needs_no_lookup(
    demo: SurveyedCluster, failure: Failure, monkeypatch: pytest.MonkeyPatch
) -> None:
    _ok(demo, "open")
    monkeypatch.setattr(admin_address, "_fetch", lambda _url: "<html>")
    assert "pass it with --address" in failure("open")

    _follow_advice(demo, failure("close"))
    assert _reachable_servers(demo) == set()


def test_a_project_without_the_cluster_is_an_error(demo: SurveyedCluster, failure: Failure) -> None:
    for server in demo.cloud.servers.get_all():
        server.delete().wait_until_finished()

    for action in ("open", "close"):
        assert "has none of the cluster's objects" in failure(action)
    assert len(demo.cloud.firewalls.get_all()) == 1


def test_temporary_access_is_removed_with_the_stacks_last_cluster(demo: SurveyedCluster) -> None:
    _ok(demo, "open")
    second = _control_plane(demo, "second", STACK)
    TemporaryFirewalls(demo.cloud, STACK, ["demo"]).remove_unneeded()
    assert second.name in _reachable_servers(demo)

    second.delete().wait_until_finished()
    TemporaryFirewalls(demo.cloud, STACK, ["demo"]).remove_unneeded()
    assert len(demo.cloud.firewalls.get_all()) == 1


def test_invalid_arguments_are_explained(failure: Failure) -> None:
    assert "open or close" in failure()
    for address in ("0.0.0.0/0", "2001:db8::1", "office", ""):
        assert "is not one IPv4 address" in failure("open", "--address", address)
    for hours in ("0", "nan", "169", "1h"):
        assert "is not a number of hours" in failure("open", "--hours", hours)


def test_open_claims_no_access_to_private_control_planes(
    demo: SurveyedCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    for name in CONTROL_PLANES:
        server = demo.cloud.servers.get_by_name(name)
        server.power_off().wait_until_finished()
        server.public_net.primary_ipv4.unassign().wait_until_finished()

    assert main(["firewall", "open"]) == 0
    output = capsys.readouterr()
    assert "firewall allows" not in output.out
    assert f"{RUNNER} gets no access to demo" in output.err


def test_access_with_an_unreadable_expiry_is_removed(demo):
    _ok(demo, "open", "--address", OTHER)
    (firewall,) = (firewall for firewall in demo.cloud.firewalls.get_all() if firewall.labels)
    firewall.update(labels=firewall.labels | {temporary_access._LABEL_EXPIRY: "never"})

    _ok(demo, "close")

    assert [firewall.name for firewall in demo.cloud.firewalls.get_all()] == ["own"]
