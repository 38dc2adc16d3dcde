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
from tests.support.fakes.servers.serving import serving

_Answer = tuple[int, bytes] | Exception


class _Api(KubernetesApi):
    """The real client with scripted server responses."""

    def __init__(self, answers: Mapping[str, _Answer]) -> None:
        self.servers = list(answers)
        self.queried: list[str] = []
        self._answers = answers

    def request_to(self, server: str, *_arguments: Any, **_options: Any) -> tuple[int, bytes]:
        self.queried.append(server)
        answer = self._answers[server]
        if isinstance(answer, Exception):
            raise answer
        return answer


def test_a_server_error_fails_over_to_the_next_api_server() -> None:
    api = _Api({"one": (500, b"etcdserver: leader changed"), "two": (200, b"{}")})

    assert api.request("GET", "/api") == (200, b"{}")


@pytest.mark.parametrize("refusal", [404, 409, 429])
def test_a_client_error_is_returned_without_failover(refusal: int) -> None:
    api = _Api({"one": (refusal, b""), "two": (200, b"{}")})

    assert api.request("GET", "/api") == (refusal, b"")
    assert api.queried == ["one"]


def test_a_server_error_is_returned_if_the_other_servers_are_unreachable() -> None:
    api = _Api({"one": (500, b"why"), "two": ConnectionRefusedError("refused")})

    assert api.request("GET", "/api") == (500, b"why")


def test_the_error_lists_each_unreachable_server_with_its_reason() -> None:
    api = _Api({"one": ConnectionRefusedError("refused"), "two": RemoteDisconnected("no response")})

    with pytest.raises(ApiUnavailableError, match="one: refused; two: no response"):
        api.request("GET", "/api")


def test_all_clients_try_a_timed_out_server_last_until_it_responds() -> None:
    def queried_servers(**answers: _Answer) -> list[str]:
        api = _Api(answers)
        assert api.request("GET", "/api") == ok
        return api.queried

    ok = (200, b"{}")
    timeout = ConnectTimeoutError("timed out")

    assert queried_servers(cp1=timeout, cp2=ok) == ["cp1", "cp2"]
    assert queried_servers(cp1=timeout, cp2=ok) == ["cp2"]
    assert queried_servers(cp1=ok, cp2=timeout) == ["cp2", "cp1"]
    assert queried_servers(cp1=ok, cp2=ok) == ["cp1"]


def test_parallel_requests_keep_their_connections_and_accept_compression():
    barrier = Barrier(4, timeout=30)
    connections = {}

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            connections[self.client_address] = self.headers["Accept-Encoding"]
            if self.path == "/parallel":
                barrier.wait()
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
