"""The Hetzner emulator: actions, errors, faults and accounting."""

import re
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from http.client import RemoteDisconnected
from pathlib import Path
from typing import Any

import pytest
from hcloud import Client
from hcloud.actions import ActionFailedException
from hcloud.server_types import ServerType

from lab import instance
from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running, send_request
from lab.instance import Lab
from tests.support import ROOT
from tests.support.hetzner_steps import api_error_code, new_server, talos, wait_for_actions

pytest_plugins = ["tests.support.hetzner_fixtures"]


def test_actions_are_listed_by_id_and_by_resource(cloud: Client, root: str) -> None:
    created = cloud.servers.create("a", ServerType("cx33"), talos(cloud))
    ids = [created.action.id, created.next_actions[0].id]
    query = "&".join(f"id={key}" for key in ids)
    _, body, _ = send_request("GET", f"{root}/v1/actions?sort=status&sort=id&{query}")
    assert [(a["id"], a["command"]) for a in body["actions"]] == [
        (ids[0], "create_server"),
        (ids[1], "start_server"),
    ]
    wait_for_actions(created.action, *created.next_actions)
    assert {a.status for a in created.server.get_actions()} == {"success"}
    assert send_request("GET", f"{root}/v1/actions")[0] == 410


def test_injected_faults_affect_matching_requests(cloud: Client, root: str) -> None:
    def plan_fault(**fault: Any) -> None:
        assert send_request("POST", f"{root}/_lab/faults", fault)[0] == 201

    plan_fault(kind="no_stock", server_type="cx33", count=1)
    assert api_error_code(new_server, cloud, "a") == "resource_unavailable"
    plan_fault(kind="error", method="GET", path="^/networks", status=503, count=2)
    assert api_error_code(cloud.networks.get_all) == "unavailable"
    plan_fault(kind="action_fails", method="POST", path="^/servers$", code="action_failed")
    with pytest.raises(ActionFailedException):
        new_server(cloud, "b")
    plan_fault(kind="lost_response", method="POST", path="^/networks$")
    with pytest.raises((ConnectionError, RemoteDisconnected)):
        send_request("POST", f"{root}/v1/networks", {"name": "lost", "ip_range": "10.0.0.0/16"})
    assert send_request("DELETE", f"{root}/_lab/faults")[0] == 200
    assert [network.name for network in cloud.networks.get_all()] == ["lost"]
    plan_fault(kind="delay", seconds=0.1)
    began = time.monotonic()
    send_request("GET", f"{root}/v1/locations")
    assert time.monotonic() - began >= 0.1
    plan_fault(kind="rate_limit", seconds=30)
    status, body, headers = send_request("GET", f"{root}/v1/servers")
    assert (status, body["error"]["code"]) == (429, "rate_limit_exceeded")
    assert headers["RateLimit-Remaining"] == "0"
    plan_fault(kind="gateway", status=503)
    with urllib.request.urlopen(f"{root}/_lab/health") as response:
        assert response.status == 200
    assert api_error_code(cloud.servers.get_all) == "503"
    assert (
        send_request("POST", f"{root}/_lab/faults", {"kind": "slow_boot", "server": "*"})[0] == 422
    )


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[Lab]:
    with instance.running(tmp_path / "state") as started:
        yield started


def test_faults_are_injected_listed_and_cleared_from_the_command_line(lab: Lab) -> None:
    def fault(*arguments: str) -> str:
        command = [sys.executable, "-m", "lab", "fault", *arguments]
        return subprocess.run(
            command, cwd=ROOT, env=lab.env(), stdout=subprocess.PIPE, text=True, check=True
        ).stdout

    assert "kind=reboot_never_returns" in fault("reboot_never_returns", "server=nobody")
    assert "server=nobody" in fault("list")
    fault("clear")
    assert fault("list") == ""


def test_requests_are_counted_by_template_and_limited_by_token(root: str) -> None:
    send_request("GET", f"{root}/v1/servers/4711")
    _, body, _ = send_request("GET", f"{root}/_lab/requests")
    assert body["requests"] == {"GET /servers/{id}": 1}
    assert send_request("DELETE", f"{root}/_lab/requests")[1]["total"] == 0
    with running(Settings(token="", requests_per_hour=2)) as other:
        responses = [send_request("GET", f"{other}/v1/locations", token="a") for _ in range(3)]
        assert [status for status, _, _ in responses] == [200, 200, 429]
        assert [headers["RateLimit-Remaining"] for _, _, headers in responses] == ["1", "0", "0"]
        assert send_request("GET", f"{other}/v1/locations", token="b")[0] == 200
        send_request("DELETE", f"{other}/_lab/requests")
        assert send_request("GET", f"{other}/v1/locations", token="a")[0] == 200


def test_errors_have_the_status_and_code_of_the_hetzner_api(root: str) -> None:
    for request, status, code in (
        (("GET", "/v1/servers", None, "wrong"), 401, "unauthorized"),
        (("GET", "/v1/servers", None, ""), 401, "unauthorized"),
        (("GET", "/v1/nonsense", None, TOKEN), 404, "not_found"),
        (("DELETE", "/v1/locations", None, TOKEN), 405, "method_not_allowed"),
        (("GET", "/v1/servers/1", None, TOKEN), 404, "not_found"),
        (("POST", "/v1/servers", b"{", TOKEN), 400, "json_error"),
        (("POST", "/v1/servers", b"[]", TOKEN), 400, "json_error"),
    ):
        method, path, body, token = request
        actual_status, error, _ = send_request(method, root + path, body, token)
        assert (actual_status, error["error"]["code"]) == (status, code), request
        assert re.match(r"\S", error["error"]["message"])
