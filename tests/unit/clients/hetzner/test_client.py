"""Which requests the Hetzner client retries, and for how long."""

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import pytest
from hcloud import APIException, Client
from requests import RequestException

from oxide_components.clients.hetzner import api
from oxide_components.clients.hetzner import client as module
from oxide_components.clients.hetzner.client import hetzner_client
from tests.support.serving import serving

TOKEN = "planted"


class Hetzner:
    """Returns its responses in order, and then repeats the last one."""

    def __init__(self, *answers: tuple[int, Any]) -> None:
        self.answers = list(answers)
        self.requests = 0
        self.seconds = 0.0

    def answer(self) -> tuple[int, bytes]:
        self.requests += 1
        time.sleep(self.seconds)
        status, body = self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]
        return status, body if isinstance(body, bytes) else json.dumps(body).encode()


@contextmanager
def asked(hetzner: Hetzner, token: str = TOKEN, **options: Any) -> Iterator[Client]:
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


def refused(code: str) -> dict[str, Any]:
    return {"error": {"code": code, "message": "planted"}}


LOCATIONS = {"locations": []}


@pytest.fixture(autouse=True)
def _quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "_FIRST_PAUSE", 0.01)


@pytest.mark.parametrize(
    "answer",
    [
        (502, b"<html>bad gateway</html>"),
        (503, b""),
        (500, refused("server_error")),
        (502, refused("bad_gateway")),
        (429, refused("rate_limit_exceeded")),
        (423, refused("locked")),
        (409, refused("conflict")),
        (503, refused("maintenance")),
        (500, refused("a code of tomorrow")),
        (422, refused("service_error")),
    ],
)
def test_what_may_pass_is_asked_again(answer: tuple[int, Any]) -> None:
    hetzner = Hetzner(answer, answer, (200, LOCATIONS))
    with asked(hetzner, timeout=5) as client:
        assert client.locations.get_all() == []
    assert hetzner.requests == 3


@pytest.mark.parametrize(
    "answer",
    [
        (401, refused("unauthorized")),
        (403, refused("forbidden")),
        (404, refused("not_found")),
        (422, refused("invalid_input")),
        (403, refused("protected")),
        (404, b"no JSON"),
        (422, refused("server_is_load_balancer_target")),
        (422, refused("must_be_unassigned")),
        (404, refused("load_balancer_target_not_found")),
        (422, refused("a code of tomorrow")),
    ],
)
def test_a_definite_rejection_ends_at_once(answer: tuple[int, Any]) -> None:
    hetzner = Hetzner(answer)
    with asked(hetzner, timeout=5) as client, pytest.raises(APIException):
        client.locations.get_all()
    assert hetzner.requests == 1


def test_one_request_ends_with_its_time() -> None:
    hetzner = Hetzner((503, b""))
    begin = time.monotonic()
    with asked(hetzner, timeout=0.3) as client, pytest.raises(APIException):
        client.locations.get_all()
    assert time.monotonic() - begin < 1
    assert hetzner.requests > 2


def test_a_slow_hetzner_takes_no_more_than_the_time_for_all_requests() -> None:
    hetzner = Hetzner((200, LOCATIONS))
    hetzner.seconds = 0.3
    begin = time.monotonic()
    with asked(hetzner, timeout=0.5, in_all=True) as client:
        client.locations.get_all()
        with pytest.raises(RequestException):
            client.locations.get_all()
    assert time.monotonic() - begin < 1.5


def test_nothing_waits_after_an_interruption() -> None:
    hetzner = Hetzner((503, b""))
    with asked(hetzner, timeout=60, given_up=lambda: True) as client, pytest.raises(APIException):
        client.locations.get_all()
    assert hetzner.requests == 1


@pytest.mark.parametrize(
    "token", ["planted\r", "planted\n", "planted\u200b", "\u201cplanted\u201d"]
)
def test_a_token_that_was_copied_badly_is_rejected_and_not_shown(token: str) -> None:
    hetzner = Hetzner((200, LOCATIONS))
    with asked(hetzner, token, timeout=0.1) as client, pytest.raises(module.ERRORS) as raised:
        client.locations.get_all()

    assert "planted" not in str(raised.value)
    assert "line break" in str(raised.value)
    assert module.is_permanent(raised.value)
    assert hetzner.requests == 0


@pytest.mark.parametrize(
    ("status", "code", "end"),
    [(401, "unauthorized", "Write token. Nothing was touched"), (503, "unavailable", "again")],
)
def test_a_rejected_token_is_not_answered_with_another_run(
    status: int, code: str, end: str
) -> None:
    hetzner = Hetzner((status, {"error": {"code": code, "message": "no"}}))
    with (
        asked(hetzner, timeout=5, given_up=lambda: True) as client,
        pytest.raises(api.HetznerError) as raised,
        api.explained("servers"),
    ):
        client.servers.get_all()

    assert api.with_retry_advice(raised.value).endswith(end)
