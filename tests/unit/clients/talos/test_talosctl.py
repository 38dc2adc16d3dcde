"""Running talosctl: timeouts, Ctrl-C, and error messages."""

import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from oxide_components.clients.talos import etcd, talosctl
from oxide_components.clients.talos.node_api import TalosNode, is_lost
from oxide_components.clients.talos.talosctl import NoAnswerError, Talosctl, TalosError
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.common.process import progress
from oxide_components.errors import OxideError

NODE = Endpoint(name="demo-cp-1", private_address="10.0.0.11", public_address="192.0.2.1")


@pytest.fixture
def fake_talosctl(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Callable[..., Talosctl]]:
    """A talosctl that does what a Python script says, with the command in `words`."""
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(progress, "_interrupted", threading.Event())
    with Talosctl("context: demo") as client:

        def with_script(script: str) -> Talosctl:
            begin = f"#!{sys.executable} -IS\nimport sys, time\n"
            words = 'words = " ".join(a for a in sys.argv[1:] if not a.startswith("--"))\n'
            (tmp_path / "talosctl").write_text(f"{begin}{words}{script}\n")
            return client

        yield with_script


@pytest.fixture(autouse=True)
def _on_path(tmp_path: Path) -> None:
    (tmp_path / "talosctl").write_text("")
    (tmp_path / "talosctl").chmod(0o700)


@pytest.mark.parametrize("on_progress", [None, lambda _line: None], ids=["silent", "followed"])
def test_ctrl_c_ends_a_call_that_takes_minutes(
    fake_talosctl: Callable[..., Talosctl],
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
    on_progress: Callable[[str], None] | None,
) -> None:
    monkeypatch.setattr(talosctl, "INTERRUPT_GRACE", 0.2)
    threading.Timer(0.5, progress.interrupt).start()
    finished = tmp_path / "finished"

    with pytest.raises(OxideError, match=r"^talosctl upgrade on 10\.0\.0\.11: interrupted$") as e:
        fake_talosctl(f"time.sleep(60); open({str(finished)!r}, 'w')").run(
            "upgrade", node="10.0.0.11", endpoint="192.0.2.1", timeout=1800, progress=on_progress
        )

    assert not finished.exists()
    # It must not be mistaken for an unreachable node, or the caller would try the next one.
    assert not isinstance(e.value, TalosError)


def test_a_short_call_completes_after_ctrl_c(fake_talosctl: Callable[..., Talosctl]) -> None:
    progress.interrupt()
    answer = fake_talosctl('time.sleep(0.7); print("done")').run(
        "apply-config", node="a", endpoint="b"
    )

    assert answer == "done\n"


def test_a_timeout_raises_no_answer_error(fake_talosctl: Callable[..., Talosctl]) -> None:
    with pytest.raises(NoAnswerError, match="no answer within 0 s"):
        fake_talosctl("time.sleep(60)").run("version", node="a", endpoint="b", timeout=0.1)


@pytest.mark.parametrize(
    ("stderr", "expected"),
    [
        ("error from node 10.0.0.11: rpc error: refused", "rpc error: refused"),
        ("error executing reset on node 10.0.0.11: rpc error: refused", "rpc error: refused"),
        ("error during upgrade: error from node 10.0.0.11: a", "error during upgrade: a"),
        ("dial tcp 10.0.0.11:50000: no route", "dial tcp 10.0.0.11:50000: no route"),
    ],
)
def test_a_failure_names_its_node_once(
    fake_talosctl: Callable[..., Talosctl], stderr: str, expected: str
) -> None:
    with pytest.raises(TalosError) as caught:
        fake_talosctl(f"sys.exit({stderr!r})").run("reset", node="10.0.0.11", endpoint="192.0.2.1")

    assert str(caught.value) == f"talosctl reset on 10.0.0.11: {expected}"


@pytest.mark.parametrize(
    "stderr",
    [
        "error applying new configuration: rpc error: a label is refused",
        # From talosctl 1.14 on.
        "10.0.0.11: error applying configuration: rpc error: a label is refused",
    ],
)
def test_a_rejected_config_names_its_node_once(
    fake_talosctl: Callable[..., Talosctl], stderr: str
) -> None:
    client = fake_talosctl(f'if "apply-config" in words: sys.exit({stderr!r})')
    with pytest.raises(TalosError) as caught:
        TalosNode(client, NODE.name, NODE.private_address, [NODE]).apply("a: 1")

    expected = "talosctl apply-config on 10.0.0.11: rpc error: a label is refused"
    assert str(caught.value) == expected


def test_a_stopped_etcd_fails_fast_with_its_service_state(
    fake_talosctl: Callable[..., Talosctl], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(etcd, "_USUAL_TIME", 0.3)
    service = "NODE     10.0.0.11\nID       etcd\nSTATE    Finished\nHEALTH   ?\nEVENTS   [Finished]: Service finished successfully (5s ago)\n"
    client = fake_talosctl(f'time.sleep(60) if "members" in words else print({service!r})')
    run = MagicMock(wraps=client.run)
    monkeypatch.setattr(client, "run", run)

    with pytest.raises(
        TalosError, match=r"etcd is not running on demo-cp-1 \(Finished: Service fin"
    ):
        etcd.members(client, NODE)

    assert [call.kwargs["timeout"] for call in run.call_args_list if "members" in call.args] == [
        0.3
    ]


def test_a_slow_but_running_etcd_is_waited_for(
    fake_talosctl: Callable[..., Talosctl], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(etcd, "_USUAL_TIME", 0.3)
    table = "NODE        MEMBER   ERRORS\n10.0.0.11   1        \n"
    slow = fake_talosctl(
        f'time.sleep(0 if "service" in words else 1); print("STATE  Running" if "service" in words else {table!r})'
    )

    assert etcd.unhealthy_reasons(slow, [NODE]) == ["demo-cp-1: has no leader"]


def test_a_timeout_leaves_an_applied_config_in_doubt_whatever_its_message() -> None:
    client = MagicMock()
    client.run.side_effect = ["", NoAnswerError("reworded")]
    endpoint = Endpoint(name="cp-1", private_address="10.0.0.11", public_address="127.0.0.1")

    with pytest.raises(TalosError) as caught:
        TalosNode(client, "cp-1", "10.0.0.11", [endpoint]).apply("machine: {}")

    assert is_lost(caught.value)
