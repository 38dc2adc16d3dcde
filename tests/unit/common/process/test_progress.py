"""The progress messages in a resource's row."""

import ssl
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from unittest.mock import MagicMock

import grpc
import paramiko
import pytest
from google.protobuf.empty_pb2 import Empty
from pulumi.runtime import settings
from pulumi.runtime.proto import engine_pb2_grpc

from oxide_components.clients.hetzner import rescue_system
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.talos import talosctl
from oxide_components.cluster.nodes.polling import wait_for
from oxide_components.common.process import progress
from oxide_components.errors import OxideError
from tests.support.certificates import kubeconfig
from tests.support.fakes.clock import Clock

EOF = "[SSL: UNEXPECTED_EOF_WHILE_READING] EOF occurred in violation of protocol"


@pytest.fixture
def shown(monkeypatch):
    """The time and text of each message that reaches the engine."""
    clock = Clock()
    messages = []
    monkeypatch.setattr("time.sleep", clock.sleep)
    monkeypatch.setattr("time.monotonic", lambda: clock.now)
    engine = MagicMock()
    engine.Log.side_effect = lambda request, **_: messages.append((clock.now, request.message))
    monkeypatch.setattr(progress._destination, "engine", engine)
    return messages


def test_a_wait_logs_its_subject_and_reason_once(shown):
    reasons = iter(["it is not Ready", "it is not Ready", None])
    progress.wait_until("cp-1", "urn", 60, lambda: next(reasons))

    assert shown == [(0, "waiting for cp-1: it is not Ready")]


def _api_reason(answer):
    api = KubernetesApi(kubeconfig(300, "127.0.0.1"))
    api.request_to = MagicMock(side_effect=answer)
    return f"its API server: {api.not_ready_reason(api.servers[0])}"


@pytest.mark.slow
@pytest.mark.parametrize(("timeout", "shown_after"), [(900, 180), (60, 30)])
@pytest.mark.parametrize(
    ("answer", "text"),
    [
        (ssl.SSLEOFError(8, EOF), EOF),
        (TimeoutError("timed out"), "timed out"),
        ([(500, b"[-]etcd failed")], "HTTP 500 etcd"),
    ],
)
def test_a_request_error_is_shown_only_if_it_persists(shown, timeout, shown_after, answer, text):
    with pytest.raises(progress.WaitTimeoutError) as caught:
        progress.wait_until("cp-1", "urn", timeout, lambda: _api_reason(answer), interval=10)

    reason = f"its API server: {text}"
    assert shown == [
        (0, "waiting for cp-1"),
        (pytest.approx(shown_after + 5, abs=5), f"waiting for cp-1: {reason}"),
    ]
    assert str(caught.value) == f"timed out waiting for cp-1 after {timeout} s: {reason}"


def test_an_early_ssh_error_is_not_shown(shown, monkeypatch):
    error = paramiko.SSHException("Error reading SSH protocol banner")
    monkeypatch.setattr(paramiko.SSHClient, "connect", MagicMock(side_effect=error))

    with pytest.raises(progress.WaitTimeoutError, match="protocol banner"):
        rescue_system.run_script(MagicMock(), MagicMock(), "true", "urn", lambda: None)

    assert [time >= 150 for time, text in shown if "banner" in text] == [True]


def test_an_early_talos_error_inside_a_reason_is_not_shown(shown, monkeypatch):
    answers = [(1, "", "connection refused"), (0, "", "")]
    monkeypatch.setattr("shutil.which", lambda name: name)
    monkeypatch.setattr(talosctl, "_run", MagicMock(side_effect=answers))

    def reason():
        try:
            client.run("version", node="10.0.0.11", endpoint="127.0.0.1")
        except talosctl.TalosError as error:
            return f"etcd: {error}"
        return None

    with talosctl.Talosctl("") as client:
        progress.wait_until("cp-1", "urn", 60, reason)

    assert shown == [(0, "waiting for cp-1")]


def test_a_tolerated_exception_is_not_shown_but_a_later_state_is(shown):
    reason = MagicMock(side_effect=[OxideError("bad gateway"), "its server is starting", None])

    progress.wait_until("cp-1", "urn", 60, reason, silence=(OxideError,))

    assert [text for _, text in shown] == [
        "waiting for cp-1",
        "waiting for cp-1: its server is starting",
    ]


def test_the_cause_of_a_delay_is_shown_without_the_failed_request(shown):
    reason = MagicMock(side_effect=[talosctl.TalosError("connection refused")] * 90 + [None])

    wait_for("cp-1", "urn", 900, reason, cause=lambda: "etcd is not running")

    assert [text for _, text in shown] == [
        "waiting for cp-1",
        "waiting for cp-1: etcd is not running",
    ]


def test_the_outcome_replaces_a_progress_message_once(shown):
    progress.log_progress("busy", "rebooting")
    for urn in ("busy", "busy", "idle"):
        progress.end_progress(urn, "done")

    assert [text for _, text in shown] == ["rebooting", "done"]


TOKEN = ("test-token", "planted")


class StrictEngine(engine_pb2_grpc.EngineServicer):
    """Accepts only messages with a token."""

    def __init__(self, address):
        self.address = address
        self.messages = []

    def Log(self, request, context):  # noqa: N802  the wire's name
        if TOKEN not in context.invocation_metadata():
            context.abort(grpc.StatusCode.UNAUTHENTICATED, "no token")
        self.messages.append(request.message)
        return Empty()


@pytest.fixture
def strict_engine(monkeypatch):
    monkeypatch.setattr(progress._destination, "engine", None)
    server = grpc.server(ThreadPoolExecutor(1))
    engine = StrictEngine(f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}")
    engine_pb2_grpc.add_EngineServicer_to_server(engine, server)
    server.start()
    yield engine
    server.stop(None).wait()


def test_messages_are_authenticated_like_those_of_the_sdk(strict_engine, monkeypatch):
    def authenticated_stub(channel):
        stub = engine_pb2_grpc.EngineStub(channel)
        stub.Log = partial(stub.Log, metadata=[TOKEN])
        return stub

    monkeypatch.setattr(settings, "engine_pb2_grpc", MagicMock(EngineStub=authenticated_stub))
    before = settings.get_engine(), settings.get_project()

    progress.report_to(strict_engine.address)
    progress.log_warning(None, "a node is down")

    assert strict_engine.messages == ["a node is down"]
    assert (settings.get_engine(), settings.get_project()) == before


def test_a_warning_that_the_engine_rejects_goes_to_stderr(strict_engine, capsys):
    progress.report_to(strict_engine.address)
    progress.log_progress(None, "waiting")
    progress.log_warning(None, "a node is down")

    assert capsys.readouterr().err == "warning: a node is down\n"
