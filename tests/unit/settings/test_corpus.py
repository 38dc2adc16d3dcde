"""The correct stacks of tests/corpus are accepted, and preview in silence once they are applied."""

from collections.abc import Iterator
from datetime import date
from typing import Any

import pytest
import yaml
from hcloud.images import Image
from hcloud.locations import Location
from hcloud.server_types import ServerType

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components import Cluster, load_config, testing
from oxide_components.clients.hetzner.api import SERVER
from oxide_components.engine.history import PREVIOUS_HISTORY
from oxide_components.engine.stack_traces import limited_stack_traces
from oxide_components.settings.catalogue import Hetzner
from tests.support import ROOT
from tests.support.fakes.commands.surveyed_cluster import set_date
from tests.support.hetzner_steps import client

STACKS = {file.stem: file for file in sorted((ROOT / "tests" / "corpus").glob("*.yaml"))}


def _program() -> None:
    Cluster("cluster", load_config())


class Stack:
    """A stack whose program runs under mocks, and validates its settings at the emulator."""

    def __init__(self, name: str, root: str) -> None:
        text = STACKS[name].read_text().replace("\n  prod:", "\n  project:")
        self._config: dict[str, Any] = yaml.safe_load(text)["config"]
        self._cloud = client(root)
        self._history = ""

    @limited_stack_traces()
    def preview(self) -> testing.Recorder:
        mocks = testing.Mocks({PREVIOUS_HISTORY: {"history": self._history}})
        return testing.run(_program, stack="prod", config=self._config, mocks=mocks)

    def up(self) -> None:
        declared = self.preview()
        self._history = declared.named("cluster-destroy-guard").inputs["history"]
        for server in declared.of_type(SERVER):
            self._cloud.servers.create(
                server.inputs["name"],
                ServerType(name=server.inputs["serverType"]),
                Image(name="debian-13"),
                location=Location(name=server.inputs["location"]),
                labels=server.inputs["labels"],
            )


@pytest.fixture
def root(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    set_date(monkeypatch, date(2026, 12, 1))
    with running(Settings(token=TOKEN, action_seconds=0)) as url:
        hetzner = Hetzner(token=TOKEN, endpoint=f"{url}/v1")
        monkeypatch.setattr("oxide_components.settings.cluster_config._hetzner", lambda _: hetzner)
        yield url


@pytest.mark.slow
@pytest.mark.parametrize("name", STACKS)
def test_a_correct_stack_previews_without_warnings_once_applied(name: str, root: str) -> None:
    stack = Stack(name, root)

    stack.up()

    assert stack.preview().warnings == []
