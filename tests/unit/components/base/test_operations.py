"""Every form of a `ControlPlane`'s alias also moves the cluster-wide resources."""

from collections.abc import Callable
from typing import Any

import pulumi
import pytest

from oxide_components.components.base import operations
from oxide_components.components.base.part import Part
from tests.support.recording import Recorder, record

OLD = "urn:pulumi:test::oxide::own:index:Platform$oxide:index:{}::old"


class Plane(Part):
    type_token = "oxide:index:ControlPlane"

    def __init__(self, name: str, opts: pulumi.ResourceOptions) -> None:
        self._register(name, opts)


@pytest.mark.parametrize(
    "alias",
    [
        lambda: OLD.format("ControlPlane"),
        lambda: pulumi.Output.from_input(OLD.format("ControlPlane")),
        lambda: pulumi.Alias(name="old", type_="oxide:index:ControlPlane"),
        lambda: pulumi.Alias(name="old"),
    ],
    ids=["URN", "output", "type and name", "name"],
)
def test_the_operations_component_inherits_the_control_planes_alias(
    alias: Callable[[], Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    sent = {}
    register = Recorder.RegisterResource

    def record_request(self: Recorder, request: Any) -> Any:
        sent[request.type] = request
        return register(self, request)

    def program() -> None:
        opts = pulumi.ResourceOptions(aliases=[alias()])
        operations.Operations(Plane("new", opts))

    monkeypatch.setattr(Recorder, "RegisterResource", record_request)
    record(program)
    request = sent["oxide:index:Operations"]
    (sent_alias,) = [*request.aliasURNs, *map(str, request.aliases)]

    assert "old" in sent_alias
    assert "ControlPlane" not in sent_alias


@pytest.mark.parametrize(
    "alias",
    [OLD.format("ControlPlane"), pulumi.Alias(name="old", parent=None)],
    ids=["URN", "name"],
)
def test_a_sibling_with_a_fixed_name_keeps_it_in_its_alias(alias) -> None:
    options = []

    def program() -> None:
        plane = Plane("new", pulumi.ResourceOptions(aliases=[alias]))
        options.append(operations.beside(plane, "oxide:index:Network", "c-network"))

    record(program)
    (own,) = options[0].aliases

    if isinstance(alias, str):
        assert own == OLD.format("Network").replace("::old", "::c-network")
    else:
        assert (own.name, own.parent, alias.name) == ("c-network", None, "old")
