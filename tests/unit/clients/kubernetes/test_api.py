"""Failover in the Kubernetes API client: which server is queried, and whose response counts."""

import gzip
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from http.client import RemoteDisconnected
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Barrier
from typing import Any

import pytest
from urllib3.exceptions import ConnectTimeoutError

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from tests.support.certificates import kubeconfig
from tests.support.serving import serving

_Answer = tuple[int, bytes] | Exception


class _Api(KubernetesApi):
    """The real client with scripted server responses."""

    def __init__(self, answers: Mapping[str, _Answer]) -> None:
        self.servers = list(answers)
        self.asked: list[str] = []
        self._answers = answers

    def request_to(self, server: str, *_arguments: Any, **_options: Any) -> tuple[int, bytes]:
        self.asked.append(server)
        answer = self._answers[server]
        if isinstance(answer, Exception):
            raise answer
        return answer


def test_a_server_that_fails_by_itself_hands_the_request_to_the_next() -> None:
    api = _Api({"one": (500, b"etcdserver: leader changed"), "two": (200, b"{}")})

    assert api.request("GET", "/api") == (200, b"{}")


@pytest.mark.parametrize("refusal", [404, 409, 429])
def test_a_rejection_is_an_answer(refusal: int) -> None:
    api = _Api({"one": (refusal, b""), "two": (200, b"{}")})

    assert api.request("GET", "/api") == (refusal, b"")
    assert api.asked == ["one"]


def test_an_error_of_every_server_that_answers_is_the_answer() -> None:
    api = _Api({"one": (500, b"why"), "two": ConnectionRefusedError("refused")})

    assert api.request("GET", "/api") == (500, b"why")


def test_servers_that_do_not_answer_are_named_with_their_reasons() -> None:
    api = _Api({"one": ConnectionRefusedError("refused"), "two": RemoteDisconnected("no response")})

    with pytest.raises(ApiUnavailableError, match="one: refused; two: no response"):
        api.request("GET", "/api")


def test_a_server_that_timed_out_is_asked_last_by_all_clients_until_it_answers() -> None:
    def asked(**answers: _Answer) -> list[str]:
        api = _Api(answers)
        assert api.request("GET", "/api") == ok
        return api.asked

    ok = (200, b"{}")
    silent = ConnectTimeoutError("timed out")

    assert asked(cp1=silent, cp2=ok) == ["cp1", "cp2"]
    assert asked(cp1=silent, cp2=ok) == ["cp2"]
    assert asked(cp1=ok, cp2=silent) == ["cp2", "cp1"]
    assert asked(cp1=ok, cp2=ok) == ["cp1"]


def test_parallel_requests_keep_their_connections_and_accept_compression():
    together = Barrier(4, timeout=30)
    connections = {}

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            connections[self.client_address] = self.headers["Accept-Encoding"]
            if self.path == "/parallel":
                together.wait()
            body = gzip.compress(b'{"items": [1]}')
            self.send_response(200)
            self.send_header("Content-Encoding", "gzip")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    api = KubernetesApi(kubeconfig(300))
    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    with serving(server), ThreadPoolExecutor(4) as threads:
        api.servers = [f"http://127.0.0.1:{server.server_port}"]
        api.items("/first")
        for _ in range(2):
            assert list(threads.map(api.items, ["/parallel"] * 4)) == [[1]] * 4

    assert list(connections.values()) == ["gzip"] * 4


def test_the_clusters_time_is_that_of_the_last_response() -> None:
    class Dated(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response_only(204)
            self.send_header("Date", "Mon, 01 Jun 2020 12:00:00 GMT")
            self.end_headers()

    api = KubernetesApi(kubeconfig(300))
    with serving(ThreadingHTTPServer(("127.0.0.1", 0), Dated)) as server:
        api.request_to(f"http://127.0.0.1:{server.server_port}", "GET", "/api")

    assert f"{api.now():%F %H}" == "2020-06-01 12"
