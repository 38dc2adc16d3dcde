"""One node's Talos API: how it is reached, and which parts of its responses may be shown."""

import contextlib
from collections.abc import Iterator
from typing import Any

import pytest

from oxide_components.clients.talos.node_api import TalosNode, is_lost
from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.engine.properties import load

ENDPOINTS = [
    {"name": f"demo-cp-{i}", "private_address": f"10.0.0.1{i}", "public_address": f"192.0.2.{i}"}
    for i in (1, 2, 3)
]


class _Talosctl:
    """Answers by the command's first word; an exception is raised."""

    def __init__(self, **answers: str | TalosError) -> None:
        self.answers: dict[str, str | TalosError] = {"version": "Server:\n", **answers}
        self.unreachable: set[str] = set()
        self.calls: list[tuple[str, str]] = []

    def run(self, *args: str, node: str, endpoint: str, timeout: float = 30) -> str:
        assert node == "10.0.0.12"
        self.calls.append((args[0], endpoint))
        if endpoint in self.unreachable:
            raise TalosError(f"talosctl {args[0]} on {node}: no route to host")
        answer = self.answers[args[0]]
        if isinstance(answer, TalosError):
            raise answer
        return answer

    @contextlib.contextmanager
    def file(self, text: str) -> Iterator[str]:
        yield "input-1"


def _machine(talosctl: _Talosctl) -> TalosNode:
    fake: Any = talosctl
    return TalosNode(
        fake, "demo-cp-2", "10.0.0.12", [load(Endpoint, endpoint) for endpoint in ENDPOINTS]
    )


def test_a_control_plane_is_rebooted_through_another_control_plane() -> None:
    talosctl = _Talosctl(reboot="")
    _machine(talosctl).reboot()

    assert talosctl.calls == [("version", "192.0.2.1"), ("reboot", "192.0.2.1")]


def test_endpoint_failover_tries_the_node_itself_last() -> None:
    talosctl = _Talosctl()
    talosctl.unreachable = {"192.0.2.1", "192.0.2.3"}

    assert _machine(talosctl).silent_reason() is None
    assert [endpoint for _, endpoint in talosctl.calls] == ["192.0.2.1", "192.0.2.3", "192.0.2.2"]


def test_an_unreachable_endpoint_is_tried_only_once() -> None:
    talosctl = _Talosctl()
    talosctl.unreachable = {"192.0.2.1"}
    machine = _machine(talosctl)
    for _ in range(2):
        machine.ask("version")

    assert [endpoint for _, endpoint in talosctl.calls] == ["192.0.2.1", "192.0.2.3", "192.0.2.3"]


def test_an_unreachable_node_is_reported_with_the_connection_error() -> None:
    talosctl = _Talosctl()
    talosctl.unreachable = {endpoint["public_address"] for endpoint in ENDPOINTS}

    assert "no route to host" in str(_machine(talosctl).silent_reason())


@pytest.mark.parametrize("answer", ["", "{[planted-value", "- a\n- b\n", "metadata: {}\n"])
def test_an_invalid_config_response_fails_without_being_quoted(answer: str) -> None:
    with pytest.raises(TalosError, match="demo-cp-2 did not return a machine config") as e:
        _machine(_Talosctl(get=answer)).config()

    assert "planted" not in str(e.value)
    assert e.value.__suppress_context__


@pytest.mark.parametrize(
    "output",
    [
        "rpc error: code = InvalidArgument desc = refused\ndiff: planted-value",
        "rpc error: code = InvalidArgument desc = refused: unknown keys found during decoding:\nkey: planted-value",
    ],
)
def test_an_apply_error_omits_the_config_that_talos_quotes(output: str) -> None:
    error = TalosError("talosctl apply-config on 10.0.0.12: planted-value", output)

    with pytest.raises(TalosError, match="refused") as caught:
        _machine(_Talosctl(**{"apply-config": error})).apply("config")

    assert "planted" not in str(caught.value)
    assert "planted" not in caught.value.output
    assert caught.value.__suppress_context__


def test_an_apply_error_lists_all_reasons_on_one_line() -> None:
    output = "rpc error: code = InvalidArgument desc = 2 errors occurred:\n\t* one\n\t* two\n"
    error = TalosError("talosctl apply-config on 10.0.0.12: * two", output)

    with pytest.raises(TalosError, match=r"2 errors occurred: \* one \* two$"):
        _machine(_Talosctl(**{"apply-config": error})).apply("config")


def test_a_config_that_needs_a_reboot_is_no_failure_unless_it_is_staged() -> None:
    text = "this config change can't be applied in immediate mode\ndiff: planted-value"
    machine = _machine(_Talosctl(**{"apply-config": TalosError("talosctl apply-config", text)}))

    assert machine.apply("config") is False
    with pytest.raises(TalosError):
        machine.apply("config", staged=True)


def test_a_reboot_fails_if_denied_but_not_if_the_connection_drops() -> None:
    lost = TalosError("talosctl reboot on 10.0.0.12: rpc error: code = Unavailable desc = EOF")
    _machine(_Talosctl(reboot=lost)).reboot()

    refused = TalosError("talosctl reboot on 10.0.0.12: rpc error: code = PermissionDenied")
    with pytest.raises(TalosError, match="PermissionDenied"):
        _machine(_Talosctl(reboot=refused)).reboot()


def test_the_version_is_the_nodes_and_not_talosctls() -> None:
    answer = "Client:\n\tTag:         v1.12.0\nServer:\n\tNODE:  10.0.0.12\n\tTag:   v1.13.9\n"

    assert _machine(_Talosctl(version=answer)).version() == "v1.13.9"
    with pytest.raises(TalosError, match="did not return its Talos version"):
        _machine(_Talosctl(version="Client:\n\tTag: v1.12.0\n")).version()


@pytest.mark.parametrize(
    "config", ['spec: "machine: {token: planted}"', TalosError("no answer")], ids=["read", "unread"]
)
@pytest.mark.parametrize(
    ("printed", "cause"),
    [
        ("failed to write /boot/B/vmlinuz: no space left on device", "no space left on device"),
        ("the host's version is too old", "version is too old"),
        ("failed to copy the kernel: unexpected EOF", "unexpected EOF"),
        ('2 errors occurred:\n    * invalid token "planted"\n    * no disk\n', "invalid token"),
        ("error: unknown keys found during decoding:\ntokn: planted words", "unknown keys"),
        ("failed to load:\nmachine:\n    token: planted\nkey: planted", "failed to load"),
    ],
)
def test_a_failed_installation_has_its_cause_and_no_config_value(config, printed, cause):
    end = "upgrade failed with exit code 1"
    output = f"running Talos installer\n{printed}\nExit code: 1\n{end}\n"
    machine = _machine(_Talosctl(upgrade=TalosError(end, output), get=config))

    with pytest.raises(TalosError, match=f"exit code 1: .*{cause}") as raised:
        machine.install("installer", 60)

    assert "planted" not in str(raised.value)
    assert not is_lost(raised.value)
