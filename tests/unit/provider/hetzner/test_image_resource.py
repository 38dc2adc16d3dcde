"""Which snapshot a cluster uses as its Talos image, and the state after a failed build."""

import io
import json
import lzma
import os
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from hcloud import APIException, Client
from hcloud.images import Image, ImagesClient
from hcloud.server_types import ServerType
from requests import PreparedRequest, Response
from requests.adapters import HTTPAdapter

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running, send_request
from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.hetzner.api import client
from oxide_components.clients.hetzner.client import hetzner_client
from oxide_components.cluster.hetzner import image_builder, temporary_servers
from oxide_components.cluster.hetzner.image_builder import TalosSource
from oxide_components.common.process import progress
from oxide_components.errors import OxideError
from oxide_components.provider.hetzner.image_resource import TalosImage, TalosImageLifeCycle
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, this_run
from tests.support.fakes.pulumi.engine import Engine, FailedError

SOURCE: dict[str, Any] = {
    "cluster_name": "demo",
    "architecture": "x86",
    "talos_version": "v1.14.8",
    "schematic_id": "a" * 64,
    "extensions": [],
}

EUROPE = "nbg1,fsn1,hel1"

WANTED: dict[str, Any] = {**SOURCE, "location": "nbg1", "uid": "0123456789ab"}


@pytest.fixture
def snapshot() -> Iterator[int]:
    """A snapshot that an earlier run started, in a project where no other can be created."""
    with running(Settings(token=TOKEN, action_seconds=0, requests_per_hour=0)) as url:
        this_run().account = Account(token=TOKEN, endpoint=f"{url}/v1")
        client = Client(token=TOKEN, api_endpoint=f"{url}/v1")
        created = client.servers.create("any", ServerType(name="cx23"), Image(name="debian-13"))
        created.action.wait_until_finished()
        labels = TalosSource(**SOURCE).labels
        copied = created.server.create_image("Talos", "snapshot", labels)
        copied.action.wait_until_finished()
        refusal = {"kind": "error", "method": "POST", "path": "^/ssh_keys$", "count": 0}
        send_request("POST", f"{url}/_lab/faults", {**refusal, "status": 403, "code": "forbidden"})
        yield copied.image.id


def test_a_finished_snapshot_of_an_earlier_run_is_used(snapshot: int) -> None:
    engine = Engine(TalosImage)
    engine.up(WANTED)

    assert engine.outputs["image_id"] == str(snapshot)


@pytest.mark.parametrize("is_adopted", [True, False])
def test_a_snapshot_is_deleted_unless_a_new_resource_has_adopted_it(
    snapshot: int, is_adopted: bool
) -> None:
    """A new parent of the `Image` creates one resource. Any later step can delete the other."""
    life_cycle = DictLifeCycle(TalosImageLifeCycle())
    if is_adopted:
        life_cycle.check(WANTED, WANTED)

    life_cycle.delete("x86", {**WANTED, "image_id": str(snapshot)})

    images = client(this_run().account).images.get_all(type=["snapshot"])
    assert (snapshot in [image.id for image in images]) == is_adopted


def test_a_snapshot_that_hetzner_is_still_copying_is_not_used(
    snapshot: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    get_all = ImagesClient.get_all

    def copying(*args: Any, **options: Any) -> Any:
        images = get_all(*args, **options)
        for image in images:
            image.data_model.status = "creating"
        return images

    monkeypatch.setattr(ImagesClient, "get_all", copying)
    engine = Engine(TalosImage)

    with pytest.raises(FailedError, match="no Talos image for x86"):
        engine.up(WANTED)
    assert engine.inputs is None


def test_a_failed_build_keeps_the_previous_image_in_the_state(snapshot: int) -> None:
    """Servers that are created meanwhile boot from it, and each run tries again."""
    engine = Engine(TalosImage)
    engine.up(WANTED)
    newer = {**WANTED, "talos_version": "v1.14.9"}
    for _ in range(2):
        assert engine.up(newer)
        assert engine.outputs["image_id"] == str(snapshot)
        assert engine.outputs["talos_version"] == "v1.14.8"


def test_ctrl_c_ends_the_wait_for_the_builder_server(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(progress, "_interrupted", threading.Event())
    action: Any = SimpleNamespace(
        reload=lambda: None,
        status="running",
        progress=40,
        STATUS_ERROR="error",
        STATUS_SUCCESS="success",
    )
    progress.interrupt()

    with pytest.raises(OxideError, match="interrupted while waiting for the server to start: 40 %"):
        temporary_servers.wait_for_action(action, "the server to start", None)


def test_a_server_that_hetzner_has_locked_is_left_to_the_next_run_after_ctrl_c(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """
    The server is billed, so Oxide waits a minute for it. Copying its disk can take Hetzner twenty.
    """
    monkeypatch.setattr(temporary_servers, "is_interrupted", lambda seconds: seconds == 60)

    def delete() -> None:
        raise APIException("locked", "server is locked", details=None)

    builder: Any = SimpleNamespace(delete=delete)
    with pytest.raises(APIException, match="server is locked"):
        temporary_servers.delete_all([builder], float("inf"))


def _build(
    monkeypatch: pytest.MonkeyPatch, fault: dict[str, Any], architecture: str = "arm"
) -> tuple[str, list[str]]:
    """Build an image under a fault. Return the type that built it, and the servers left."""
    types: list[str] = []
    monkeypatch.setattr(
        image_builder, "_write", lambda server, *_: types.append(server.server_type.name)
    )
    with running(Settings(token=TOKEN, action_seconds=0, requests_per_hour=0)) as url:
        this_run().account = Account(token=TOKEN, endpoint=f"{url}/v1")
        send_request("POST", f"{url}/_lab/faults", fault)
        Engine(TalosImage).up({**WANTED, "architecture": architecture})
        return types[0], send_request("GET", f"{url}/v1/servers")[1]["servers"]


@pytest.mark.parametrize(
    ("fault", "server_type"),
    [
        ({"kind": "listed_unavailable"}, "cax11"),
        ({"kind": "listed_unavailable", "server_type": "cax11"}, "cax11"),
        ({"kind": "unsupported_location", "server_type": "cax11", "count": 0}, "cax21"),
        ({"kind": "no_stock", "server_type": "cax11,cax21", "count": 0}, "cax31"),
        ({"kind": "order_vanishes", "server_type": "cax11", "count": 0}, "cax21"),
        ({"kind": "action_fails", "path": "^/servers$"}, "cax11"),
    ],
)
def test_the_builder_tries_offers_until_hetzner_delivers_one(
    monkeypatch: pytest.MonkeyPatch, fault: dict[str, Any], server_type: str
) -> None:
    assert _build(monkeypatch, fault) == (server_type, [])


def test_a_creation_that_keeps_failing_is_not_reported_as_sold_out(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    fault = {"kind": "action_fails", "path": "^/servers$", "count": 0, "message": "host is down"}
    with pytest.raises(FailedError, match="host is down"):
        _build(monkeypatch, fault)


@pytest.mark.parametrize(
    ("fault", "locations"),
    [
        ({"kind": "sold_out", "server_type": "cx*,cpx12", "location": EUROPE}, EUROPE),
        ({"kind": "listed_unavailable", "location": EUROPE}, "nbg1"),
        ({"kind": "sold_out", "location": EUROPE}, "ash,hil,sin"),
    ],
)
def test_the_builder_tries_other_network_zones_last(
    monkeypatch: pytest.MonkeyPatch, fault: dict[str, Any], locations: str
) -> None:
    used_locations: list[str] = []
    monkeypatch.setattr(
        image_builder, "_write", lambda server, *_: used_locations.append(server.location.name)
    )
    with running(Settings(token=TOKEN, action_seconds=0, requests_per_hour=0)) as url:
        this_run().account = Account(token=TOKEN, endpoint=f"{url}/v1")
        send_request("POST", f"{url}/_lab/faults", fault)
        Engine(TalosImage).up(WANTED)

    assert used_locations[0] in locations.split(",")


def _answer_with_long_action(monkeypatch: pytest.MonkeyPatch, clock: list[float]) -> None:
    """Let every request return an action that takes 14 minutes."""

    def send(_adapter: HTTPAdapter, request: PreparedRequest, **_: object) -> Response:
        action = {"id": 1, "status": "running" if clock[0] < 840 else "success", "progress": 0}
        response = Response()
        response.request = request
        response.status_code = 200
        response.raw = io.BytesIO(json.dumps({"action": action}).encode())
        return response

    monkeypatch.setattr(HTTPAdapter, "send", send)


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The seconds that have been slept, without waiting for them."""
    now = [0.0]

    def sleep(seconds: float) -> None:
        now[0] += seconds

    monkeypatch.setattr(time, "sleep", sleep)
    monkeypatch.setattr(time, "monotonic", lambda: now[0])
    monkeypatch.setattr(progress, "_interrupted", threading.Event())
    return now


@pytest.mark.parametrize("is_temporary", [True, False])
def test_an_action_may_take_fourteen_minutes(
    monkeypatch: pytest.MonkeyPatch, clock: list[float], is_temporary: bool
) -> None:
    _answer_with_long_action(monkeypatch, clock)
    action = hetzner_client(TOKEN, None, timeout=1).actions.get_by_id(1)

    if is_temporary:
        temporary_servers.wait_for_action(action, "the server to start", None)
    else:
        action.wait_until_finished()

    assert action.status == "success"


def test_ctrl_c_ends_the_wait_for_any_action_within_two_minutes(
    monkeypatch: pytest.MonkeyPatch, clock: list[float]
) -> None:
    _answer_with_long_action(monkeypatch, clock)
    action = hetzner_client(TOKEN, None, timeout=1, given_up=lambda: True).actions.get_by_id(1)

    with pytest.raises(APIException, match="interrupted"):
        action.wait_until_finished()
    assert clock[0] <= 120


def test_the_error_at_the_server_limit_advises_requesting_a_higher_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with pytest.raises(FailedError, match=r"one more server .* request a higher limit"):
        _build(monkeypatch, {"kind": "limit", "servers": 0})


def test_the_builder_orders_the_cheapest_small_type_first(monkeypatch: pytest.MonkeyPatch) -> None:
    listed = {"kind": "listed_unavailable", "server_type": "cx*"}
    assert _build(monkeypatch, listed, "x86") == ("cx23", [])


def test_the_builder_skips_types_with_1_gb(monkeypatch: pytest.MonkeyPatch) -> None:
    sold_out = {"kind": "sold_out", "server_type": "cx*"}
    assert _build(monkeypatch, sold_out, "x86") == ("cpx12", [])


@pytest.mark.skipif(
    sys.platform != "linux" or not (shutil.which("curl") and shutil.which("xz")),
    reason="needs the tools of Hetzner's rescue system",
)
@pytest.mark.parametrize("fault", ["stall", "cut", "404"])
def test_a_download_starts_again_unless_the_image_is_missing(tmp_path: Path, fault: str) -> None:
    image = b"Talos" * 100
    packed = lzma.compress(image)
    requests = []
    download_ended = threading.Event()

    class Factory(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            requests.append(self.path)
            self.send_response(404 if fault == "404" else 200)
            self.send_header("Content-Length", str(len(packed)))
            self.end_headers()
            self.wfile.write(packed if len(requests) > 1 else packed[:20])
            if fault == "stall":
                download_ended.wait(30)

    source = TalosSource(**SOURCE)
    disk = tmp_path / "disk"
    with ThreadingHTTPServer(("127.0.0.1", 0), Factory) as factory:
        threading.Thread(target=factory.serve_forever, args=(0.05,)).start()
        script = source.script.replace(source.address, f"http://127.0.0.1:{factory.server_port}")
        script = script.replace("/dev/sda", "disk").replace("--speed-time 120", "--speed-time 1")
        try:
            assert "/dev/" not in script
            assert "https:" not in script
            run = subprocess.run(
                ["bash", "-euo", "pipefail", "-c", script],
                cwd=tmp_path,
                env={"PATH": os.environ["PATH"], "TMPDIR": str(tmp_path)},
                check=False,
                timeout=20,
            )
        finally:
            download_ended.set()
            factory.shutdown()

    if fault == "404":
        assert (run.returncode, len(requests), disk.exists()) == (22, 1, False)
    else:
        assert (run.returncode, disk.read_bytes()) == (0, image)
