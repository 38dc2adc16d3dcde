"""The recovery command changes the cluster only after the state has been refreshed."""

import json
from types import SimpleNamespace
from typing import Any

import pytest

from oxide_components.clients.hetzner import api
from oxide_components.commands.recovery import recover


class _Pulumi:
    """A stack without pending operations, whose refresh exits with this code."""

    def __init__(self, refresh: int) -> None:
        self._refresh = refresh
        self.shown: list[str] = []

    def show(self, command: str, *_: str) -> int:
        self.shown.append(command)
        return self._refresh if command == "refresh" else 0

    def read(self, *_: str) -> str:
        return json.dumps({"deployment": {"resources": [], "pending_operations": []}})


@pytest.mark.parametrize(("code", "commands"), [(0, ["refresh", "up"]), (255, ["refresh"])])
def test_nothing_is_changed_after_a_refresh_that_failed_or_was_declined(
    monkeypatch: pytest.MonkeyPatch, code: int, commands: list[str]
) -> None:
    listing = SimpleNamespace(get_all=lambda *_, **__: [])
    kinds = (
        "servers",
        "networks",
        "firewalls",
        "placement_groups",
        "primary_ips",
        "load_balancers",
    )
    monkeypatch.setattr(recover, "end_orphans", list)
    monkeypatch.setattr(api, "client", lambda _: SimpleNamespace(**dict.fromkeys(kinds, listing)))
    pulumi: Any = _Pulumi(code)

    assert recover.recover(pulumi, confirmed=True) == code
    assert pulumi.shown == commands
