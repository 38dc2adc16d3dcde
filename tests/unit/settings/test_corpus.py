"""The correct stacks of tests/corpus are accepted, and preview in silence once they are applied."""

from collections.abc import Iterator
from datetime import date
from typing import Any

import pulumi
import pytest
import yaml
from hcloud.images import Image
from hcloud.locations import Location
from hcloud.server_types import ServerType

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components import testing
from oxide_components.clients.hetzner.api import SERVER
from oxide_components.programs.program import cluster_of_stack
from oxide_components.settings.catalogue import Hetzner
from tests.support import ROOT
from tests.support.hetzner_steps import client
from tests.support.surveyed_cluster import set_date

STACKS = {file.stem: file for file in sorted((ROOT / "tests" / "corpus").glob("*.yaml"))}

FALSE_ALARMS = {
    "own-dns",
    "longhorn",
    "tuned-nodes",
    "flux-controllers",
    "single-node",
    "storage-classes",
    "storage-classes-from-git",
    "own-namespaces",
    "manifest-controllers",
    "restricted-egress",
}


class Stack:
    """A stack whose program runs under mocks, and validates its settings at the emulator."""

    def __init__(self, name: str, root: str) -> None:
        text = STACKS[name].read_text().replace("\n  prod:", "\n  project:")
        self._config: dict[str, Any] = yaml.safe_load(text)["config"]
        self._cloud = client(root)

    def preview(self) -> testing.Recorder:
        return testing.run(lambda: cluster_of_stack("cluster"), stack="prod", config=self._config)

    def up(self) -> None:
        for server in self.preview().of_type(SERVER):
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


@pytest.mark.parametrize("name", STACKS)
def test_a_correct_stack_is_accepted_and_then_silent(
    name: str, root: str, request: pytest.FixtureRequest
) -> None:
    if name in FALSE_ALARMS:
        request.applymarker(
            pytest.mark.xfail(strict=True, raises=(AssertionError, pulumi.RunError))
        )
    stack = Stack(name, root)

    stack.up()

    assert stack.preview().warnings == []
