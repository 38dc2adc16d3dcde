"""A dependency that lacks a private name that Oxide uses is reported in one sentence."""

import asyncio
from typing import Any
from unittest.mock import AsyncMock

import hcloud
import pulumi
import pytest
from pulumi.provider.server import ProviderServicer

from oxide_components import plugin
from oxide_components.clients.hetzner.client import hetzner_client
from oxide_components.engine.component import unknown_if_skipped
from oxide_components.engine.dependencies import waits_for, without_dependencies
from oxide_components.engine.servicer import Servicer
from oxide_components.errors import OxideError
from tests.support.recording import record


def test_a_missing_private_attribute_of_hcloud_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    original = hcloud.Client.__init__

    def changed(self: Any, *arguments: Any, **options: Any) -> None:
        original(self, *arguments, **options)
        del self._client

    monkeypatch.setattr(hcloud.Client, "__init__", changed)

    with pytest.raises(OxideError, match=r"^hcloud 2\S+ has .* _client, .*requirements\.txt"):
        hetzner_client("token", "http://127.0.0.1:1/v1", timeout=1)


def test_a_changed_output_constructor_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pulumi.Output, "__init__", lambda _self, _data: None)

    with pytest.raises(pulumi.RunError, match=r"^pulumi 3\S+ has .* constructor of Output"):
        without_dependencies(pulumi.Output(None))


@pytest.mark.parametrize("name", ["_construct", "_construct_inputs"])
def test_a_missing_private_method_of_the_provider_server_is_reported(
    monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    monkeypatch.delattr(ProviderServicer, name)
    context = AsyncMock()
    servicer = Servicer(dict, plugin.Components(), "127.0.0.1:1")

    asyncio.run(servicer.Construct(None, context))

    assert f"has changed or removed {name}," in context.abort.call_args.args[1]


class _MovedOutputs(pulumi.CustomResource):
    """A resource of an SDK that keeps outputs elsewhere than in `__dict__`."""

    def __init__(self) -> None:
        super().__init__("test:index:Moved", "moved", {"size": 1})
        self._outputs = {"size": vars(self).pop("size")}

    @property
    def size(self) -> Any:
        return self._outputs["size"]


@pytest.mark.parametrize(
    "use", [lambda moved: unknown_if_skipped(moved, "size"), lambda moved: waits_for([moved])]
)
def test_a_change_in_how_the_sdk_stores_outputs_is_reported(use: Any) -> None:
    def program() -> None:
        with pytest.raises(pulumi.RunError, match=r"^pulumi 3\S+ has .* storage of a resource"):
            use(_MovedOutputs())

    record(program)
