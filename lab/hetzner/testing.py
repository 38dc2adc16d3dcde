"""For tests: an emulator in this process, and a stand-in for the daemon that runs the machines."""

import json
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from lab.hetzner import serve
from lab.hetzner.settings import Settings

TOKEN = "t" * 64


@contextmanager
def running(settings: Settings) -> Iterator[str]:
    """Run an emulator on a free port, and yield its root URL without /v1."""
    listener = serve.listen("127.0.0.1:0")
    server = serve.server(settings)
    thread = threading.Thread(target=server.run, kwargs={"sockets": [listener]}, daemon=True)
    thread.start()
    deadline = time.monotonic() + 10
    while not server.started and thread.is_alive() and time.monotonic() < deadline:
        time.sleep(0.005)
    try:
        if not server.started:
            raise RuntimeError("the emulator did not start")
        yield f"http://127.0.0.1:{listener.getsockname()[1]}"
    finally:
        server.should_exit = True
        thread.join(timeout=5)


def send_request(
    method: str, url: str, body: Any = None, token: str = TOKEN
) -> tuple[int, Any, Any]:
    """Send one request, and return the status, decoded JSON (None if empty) and headers."""
    data = None if body is None else body if isinstance(body, bytes) else json.dumps(body).encode()
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    request = urllib.request.Request(url, data, headers, method=method)
    try:
        with urllib.request.urlopen(request, timeout=10) as response:
            text = response.read()
            return response.status, json.loads(text) if text else None, response.headers
    except urllib.error.HTTPError as error:
        with error:
            text = error.read()
        return error.code, json.loads(text) if text else None, error.headers


class FakeMachines:
    """A fake of the machine daemon's control API that records the requests."""

    def __init__(self) -> None:
        self.machines: dict[int, dict[str, Any]] = {}
        """The last PUT of each machine that exists, with its live `power`."""
        self.calls: list[tuple[str, str]] = []
        """Method and path of every request except GET."""
        self.balancers: dict[int, dict[str, Any]] = {}
        """The last PUT of each load balancer that exists."""
        self.health: dict[int, dict[str, str]] = {}
        """Health of servers by listening port, for all load balancers."""
        self.faults: list[dict[str, Any]] = []
        """The pending faults."""
        self.busy_responses = 0
        """Number of server PUTs that get a "busy" response first."""

    def answer(self, method: str, path: str, body: Any) -> tuple[int, Any]:
        """Return the status and body that the daemon would send."""
        if method != "GET":
            self.calls.append((method, path))
        parts = path.strip("/").split("/")
        if parts == ["faults"]:
            if method == "GET":
                return 200, self.faults
            self.faults = [*self.faults, body] if method == "POST" else []
            return 200, {}
        if parts[0] == "load_balancers":
            return self._balance(method, parts, body)
        if parts == ["servers"]:
            return 200, [{"id": key, "power": m["power"]} for key, m in self.machines.items()]
        key = int(parts[1])
        if method == "PUT" and self.busy_responses:
            self.busy_responses -= 1
            return 503, {"error": "installs Kubernetes"}
        if method == "PUT":
            self.machines[key] = body
        if key not in self.machines:
            return 404, {}
        if method == "DELETE":
            return 200, self.machines.pop(key) and {}
        if method == "POST":
            power = {"poweron": "on", "poweroff": "off", "shutdown": "off"}
            self.machines[key]["power"] = power.get(parts[3], self.machines[key]["power"])
        return 200, {"id": key, "power": self.machines[key]["power"]}

    def _balance(self, method: str, parts: list[str], body: Any) -> tuple[int, Any]:
        if method == "GET":
            statuses = []
            for key, spec in self.balancers.items():
                targets = [
                    {**target, "health": self.health.get(target.get("server", 0), {})}
                    for target in spec["targets"]
                ]
                statuses.append({"id": key, "targets": targets})
            return 200, statuses
        if method == "PUT":
            self.balancers[int(parts[1])] = body
        else:
            self.balancers.pop(int(parts[1]), None)
        return 200, {}


@contextmanager
def fake_machines() -> Iterator[tuple[FakeMachines, str]]:
    """Run a FakeMachines on a free port, and yield it and its URL."""
    fake = FakeMachines()

    class Handler(BaseHTTPRequestHandler):
        def _serve(self) -> None:
            text = self.rfile.read(int(self.headers.get("Content-Length") or 0))
            status, body = fake.answer(self.command, self.path, json.loads(text or b"null"))
            content = json.dumps(body).encode()
            self.send_response(status)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_PUT = do_POST = do_DELETE = _serve  # noqa: N815 - http.server's names

        def log_message(self, *_: Any) -> None:
            """Disable logging."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield fake, f"http://127.0.0.1:{server.server_address[1]}"
        server.shutdown()
