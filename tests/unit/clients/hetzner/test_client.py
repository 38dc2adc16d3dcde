"""Which requests the Hetzner client retries, and for how long."""

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from unittest.mock import MagicMock, patch

import pytest
from hcloud import APIException, Client
from requests import Session

from oxide_components.clients.hetzner import api, client
from oxide_components.clients.hetzner.client import hetzner_client
from oxide_components.common.process import progress
from tests.support.fakes.clock import Clock
from tests.support.fakes.servers.serving import serving

TOKEN = "planted"


class FakeHetzner:
    """Returns its responses in order, and then repeats the last one."""

    def __init__(self, *answers: tuple[int, Any]) -> None:
        self.answers = list(answers)
        self.requests = 0

    def answer(self) -> tuple[int, bytes]:
        self.requests += 1
        status, body = self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]
        return status, body if isinstance(body, bytes) else json.dumps(body).encode()


@contextmanager
def client_for(hetzner: FakeHetzner, token: str = TOKEN, **options: Any) -> Iterator[Client]:
    """A client of a loopback server with these responses."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            status, body = hetzner.answer()
            try:
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)
            except OSError:
                # The client did not wait.
                self.close_connection = True

        def log_message(self, *_: object) -> None:
            pass

    with serving(ThreadingHTTPServer(("127.0.0.1", 0), Handler)) as server:
        yield hetzner_client(token, f"http://127.0.0.1:{server.server_port}", **options)


def error_body(code: str) -> dict[str, Any]:
    return {"error": {"code": code, "message": "planted"}}


LOCATIONS = {"locations": []}


@pytest.fixture(autouse=True)
def _short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client, "_FIRST_PAUSE", 0.01)


@pytest.mark.parametrize(
    "answer",
    [
        (502, b"<html>bad gateway</html>"),
        (503, b""),
        (500, error_body("server_error")),
        (502, error_body("bad_gateway")),
        (429, error_body("rate_limit_exceeded")),
        (423, error_body("locked")),
        (409, error_body("conflict")),
        (503, error_body("maintenance")),
        (500, error_body("a code of tomorrow")),
        (422, error_body("service_error")),
    ],
)
def test_a_transient_error_is_retried(answer: tuple[int, Any]) -> None:
    hetzner = FakeHetzner(answer, answer, (200, LOCATIONS))
    with client_for(hetzner, timeout=5) as cloud:
        assert cloud.locations.get_all() == []
    assert hetzner.requests == 3


@pytest.mark.parametrize(
    "answer",
    [
        (401, error_body("unauthorized")),
        (403, error_body("forbidden")),
        (404, error_body("not_found")),
        (422, error_body("invalid_input")),
        (403, error_body("protected")),
        (404, b"no JSON"),
        (422, error_body("server_is_load_balancer_target")),
        (422, error_body("must_be_unassigned")),
        (404, error_body("load_balancer_target_not_found")),
        (422, error_body("a code of tomorrow")),
    ],
)
def test_a_permanent_error_is_not_retried(answer: tuple[int, Any]) -> None:
    hetzner = FakeHetzner(answer)
    with client_for(hetzner, timeout=5) as cloud, pytest.raises(APIException):
        cloud.locations.get_all()
    assert hetzner.requests == 1


def test_retries_stop_at_the_timeout(monkeypatch) -> None:
    hetzner = FakeHetzner((503, b""))
    monkeypatch.setattr(time, "monotonic", lambda: 10 * hetzner.requests)
    with client_for(hetzner, timeout=35) as cloud, pytest.raises(APIException):
        cloud.locations.get_all()
    assert hetzner.requests == 4


@pytest.mark.parametrize(("in_all", "timeouts"), [(True, [25, 15]), (False, [25, 25])])
def test_an_overall_timeout_covers_all_requests(monkeypatch, in_all, timeouts) -> None:
    hetzner = FakeHetzner((200, LOCATIONS))
    monkeypatch.setattr(time, "monotonic", lambda: 10 * hetzner.requests)
    with (
        patch.object(Session, "request", autospec=True, side_effect=Session.request) as request,
        client_for(hetzner, timeout=25, in_all=in_all) as cloud,
    ):
        cloud.locations.get_all()
        cloud.locations.get_all()
    assert [call.kwargs["timeout"] for call in request.call_args_list] == timeouts


def test_no_request_is_retried_after_an_interruption() -> None:
    hetzner = FakeHetzner((503, b""))
    with (
        client_for(hetzner, timeout=60, given_up=lambda: True) as cloud,
        pytest.raises(APIException),
    ):
        cloud.locations.get_all()
    assert hetzner.requests == 1


@pytest.mark.parametrize(
    "token", ["planted\r", "planted\n", "planted\u200b", "\u201cplanted\u201d"]
)
def test_a_token_with_stray_characters_is_rejected_and_not_shown(token: str) -> None:
    hetzner = FakeHetzner((200, LOCATIONS))
    with client_for(hetzner, token, timeout=0.1) as cloud, pytest.raises(client.ERRORS) as raised:
        cloud.locations.get_all()

    assert "planted" not in str(raised.value)
    assert "line break" in str(raised.value)
    assert client.is_permanent(raised.value)
    assert hetzner.requests == 0


@pytest.mark.parametrize(
    ("status", "code", "end"),
    [(401, "unauthorized", "Write token. Nothing was touched"), (503, "unavailable", "again")],
)
def test_a_retry_is_advised_for_an_outage_but_not_for_a_rejected_token(
    status: int, code: str, end: str
) -> None:
    hetzner = FakeHetzner((status, {"error": {"code": code, "message": "no"}}))
    with (
        client_for(hetzner, timeout=5, given_up=lambda: True) as cloud,
        pytest.raises(api.HetznerError) as raised,
        api.explained("servers"),
    ):
        cloud.servers.get_all()

    assert api.with_retry_advice(raised.value).endswith(end)


@pytest.mark.parametrize("code", ["forbidden", "token_readonly"])
def test_a_read_only_token_is_named_as_the_cause(code):
    with pytest.raises(api.AccessError, match="Read & Write"), api.explained("prod"):
        raise APIException(code, "not permitted", None)


@pytest.mark.parametrize(
    ("status", "code", "reason"),
    [
        (429, "rate_limit_exceeded", "waiting for Hetzner's rate limit"),
        (423, "locked", "waiting for Hetzner to finish another action on the same object"),
        (503, "unavailable", "retrying after Hetzner's error unavailable"),
    ],
)
@pytest.mark.parametrize("failures", [2, 15])
def test_only_a_long_delay_is_shown_next_to_its_resource(
    monkeypatch: pytest.MonkeyPatch, status: int, code: str, reason: str, failures: int
) -> None:
    clock = Clock()
    for module in (client, progress):
        monkeypatch.setattr(
            module, "time", MagicMock(sleep=clock.sleep, monotonic=lambda: clock.now)
        )
    engine = MagicMock()
    monkeypatch.setattr(progress._destination, "engine", engine)
    monkeypatch.setattr(progress, "_in_progress", {"volume": "deleting"})
    hetzner = FakeHetzner(*[(status, error_body(code))] * failures, (200, LOCATIONS))

    with client_for(hetzner, timeout=120) as cloud, progress.working_on("volume"):
        cloud.locations.get_list()

    shown = [(call.args[0].urn, call.args[0].message) for call in engine.Log.call_args_list]
    expected = [("volume", f"{reason} (deleting)"), ("volume", "deleting")]
    assert shown == (expected if failures > 2 else [])
