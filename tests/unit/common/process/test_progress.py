"""The progress messages in a resource's row."""

from unittest.mock import MagicMock

import pytest

from oxide_components.common.process import progress
from tests.support.clock import Clock

REFUSED = "talosctl read on 10.0.0.11: connection refused"


@pytest.fixture
def shown(monkeypatch):
    """The time and text of each message that reaches the engine."""
    clock, messages = Clock(), []
    monkeypatch.setattr("time.sleep", clock.sleep)
    monkeypatch.setattr("time.monotonic", lambda: clock.now)
    engine = MagicMock()
    engine.Log.side_effect = lambda request, **_: messages.append((clock.now, request.message))
    monkeypatch.setattr(progress.engine_pb2_grpc, "EngineStub", lambda _: engine)
    monkeypatch.setattr(progress, "_engine", ["127.0.0.1:1"])
    return messages


def test_a_wait_begins_with_its_subject(shown):
    reasons = iter(["it is not Ready", "it is not Ready", None])
    progress.wait_until("cp-1", "urn", 60, lambda: next(reasons))

    assert shown == [(0, "waiting for cp-1: it is not Ready")]


@pytest.mark.parametrize(("timeout", "shown_after"), [(900, 180), (60, 30)])
def test_a_failed_request_is_shown_only_when_it_lasts(shown, timeout, shown_after):
    with pytest.raises(progress.WaitTimeoutError) as caught:
        progress.wait_until("cp-1", "urn", timeout, lambda: REFUSED)

    assert shown == [
        (0, "waiting for cp-1"),
        (pytest.approx(shown_after + 1, abs=1), f"waiting for cp-1: {REFUSED}"),
    ]
    assert str(caught.value) == f"timed out waiting for cp-1 after {timeout} s: {REFUSED}"


def test_the_outcome_replaces_a_progress_message_once(shown):
    progress.log_progress("busy", "rebooting")
    for urn in ("busy", "busy", "idle"):
        progress.end_progress(urn, "done")

    assert [text for _, text in shown] == ["rebooting", "done"]
