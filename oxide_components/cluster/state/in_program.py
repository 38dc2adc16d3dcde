"""Reads the stack's own state from within the program."""

import asyncio
from collections.abc import Mapping
from typing import Any

import grpc
import pulumi
from pulumi.runtime import rpc
from pulumi.runtime.proto.resource_pb2 import ResourceInvokeRequest
from pulumi.runtime.settings import get_monitor, grpc_error_to_exception

from oxide_components.common.private_names import require
from oxide_components.engine.program_data import program_data

State = Mapping[str, Mapping[str, Any]]
"""The `type` and `outputs` of each resource, by URN. The outputs include decrypted secrets."""


async def recorded_state() -> State:
    """
    Return the stack's state. It is read once per run, and is empty if that fails.

    Call this only where needed: an update then adds the built-in provider to the state.
    """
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
    return {}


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
    require("pulumi", rpc, "deserialize_properties_unwrap_secrets")
    response = await asyncio.to_thread(monitor.Invoke, request)
    values, _ = rpc.deserialize_properties_unwrap_secrets(getattr(response, "return"))
    return values.get("outputs") or {}


def alias_advice(state: State, old_child: str) -> str:
    """Return the advice to alias the component under which the state has the URN `old_child`."""
    path, _, name = old_child.rpartition("::")
    # The name of a child starts with the name of its component.
    named = f"{path.rpartition('$')[0]}::{name}-"
    old = max((urn for urn in state if named.startswith(f"{urn}-")), key=len, default="<old URN>")
    return (
        "If you gave the component a new name or parent, revert that, or add this to its resource "
        f'options: aliases=["{old}"]'
    )
