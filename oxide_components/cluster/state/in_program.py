"""Reads the stack's own state from within the program."""

import asyncio
from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Any

import grpc
import pulumi
from pulumi.runtime.proto.resource_pb2 import ResourceInvokeRequest
from pulumi.runtime.settings import get_monitor, grpc_error_to_exception

from oxide_components.common.formats.wire_values import SECRET_SIGNATURE
from oxide_components.common.mocked import is_offline
from oxide_components.common.private_names import require
from oxide_components.engine.program_data import program_data

from .resource import RecordedResource
from .state import State


async def recorded_state() -> State:
    """
    Return the stack's state, with decrypted secrets. It is read once, and is empty if that fails.

    Call this only where needed: an update then adds the built-in provider to the state.
    """
    if is_offline():
        return State()
    cache = program_data("recorded_state")
    if not cache:
        cache["state"] = asyncio.ensure_future(_read())
    state: State = await cache["state"]
    return state


async def _read() -> State:
    stack = f"{pulumi.get_organization()}/{pulumi.get_project()}/{pulumi.get_stack()}"
    # A self-managed backend with the legacy layout knows only the short name.
    for name in (stack, pulumi.get_stack()):
        try:
            return await _resources_of(name)
        except grpc.RpcError as error:
            reason = str(grpc_error_to_exception(error))
        except Exception as error:
            reason = str(error)
    pulumi.log.warn(
        f"could not check whether a component was renamed or a provider was exchanged: {reason}"
    )
    return State()


async def _resources_of(stack: str) -> State:
    """
    Ask for plain values in place of resource references, which the outputs of charts have.

    The SDK's `invoke` looks up each reference, and fails the program unless it is declared by then.
    """
    request = ResourceInvokeRequest(
        tok="pulumi:pulumi:readStackResourceOutputs", acceptResources=False
    )
    request.args["stackName"] = stack
    monitor: Any = get_monitor()
    require("pulumi", monitor, "Invoke")
    response = await asyncio.to_thread(monitor.Invoke, request)
    resources = _Message(getattr(response, "return")).get("outputs") or {}
    return State(
        RecordedResource.of_outputs(urn, resource["type"], resource.get("outputs", {}))
        for urn, resource in resources.items()
    )


class _Message(Mapping[str, Any]):
    """
    A protobuf `Struct` that decodes each level when it is first read.

    The SDK decodes everything, which takes seconds for a few thousand Kubernetes objects.
    """

    def __init__(self, struct: Any) -> None:
        self._struct = struct

    @cached_property
    def _entries(self) -> dict[str, Any]:
        return {key: _decoded(value) for key, value in self._struct.items() if value is not None}

    def __getitem__(self, key: str) -> Any:
        return self._entries[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self._entries)

    def __len__(self) -> int:
        return len(self._entries)


def _decoded(value: Any) -> Any:
    if value is None or isinstance(value, str | float | bool):
        return value
    if not isinstance(value, Mapping):
        return [*map(_decoded, value)]
    is_secret = all(key in value and value[key] == mark for key, mark in SECRET_SIGNATURE.items())
    return _decoded(value["value"]) if is_secret else _Message(value)


def alias_advice(state: State, old_child: str) -> str:
    """Return the advice to alias the component under which the state has the URN `old_child`."""
    path, _, name = old_child.rpartition("::")
    # The name of a child starts with the name of its component.
    named = f"{path.rpartition('$')[0]}::{name}-"
    urns = (resource.urn for resource in state.resources)
    old = max((urn for urn in urns if named.startswith(f"{urn}-")), key=len, default="<old URN>")
    return (
        "If you renamed, moved or removed the component, revert that, or declare it under the name "
        f'in this message, with this resource option: aliases=["{old}"]'
    )
