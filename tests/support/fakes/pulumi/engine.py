"""
A fake Pulumi engine for one Oxide resource: it calls the plugin and stores the results.

Properties pass through the wire format, which turns numbers into floats and drops None.
"""

import asyncio
from collections.abc import Awaitable, Mapping
from typing import Any

from google.protobuf import struct_pb2
from pulumi.runtime import rpc
from pulumi.runtime.proto import provider_pb2, status_pb2

from oxide_components.engine.resource import ENDPOINT, TOKEN, Resource
from oxide_components.engine.servicer import Servicer
from oxide_components.plugin import Components, load_life_cycles
from tests.support.fakes.pulumi.dict_life_cycle import this_run


class FailedError(Exception):
    """The plugin failed the run. The message is the one that users see."""


class Engine:
    """
    Tracks one resource across several runs.

    Attributes:
        inputs: The inputs in the state, or None if the resource does not exist.
        outputs: The outputs in the state.
        is_unfinished: Whether the last change failed, which forces an update in the next run.
    """

    def __init__(self, kind: type[Resource], project: str = "oxide") -> None:
        self._urn = f"urn:pulumi:test::{project}::{kind.type_token}::one"
        self.inputs: dict[str, Any] | None = None
        self.outputs: dict[str, Any] = {}
        self.is_unfinished = False
        self._id = ""
        self._plugin = self._start_plugin()

    def up(self, wanted: Mapping[str, Any]) -> bool:
        """
        Run one `pulumi up`, and return whether the resource was created or updated.

        Raises:
            FailedError: The check rejected the inputs, or the change failed.
        """
        self._plugin = self._start_plugin()
        inputs = self._check(wanted)
        if self.inputs is None:
            new = provider_pb2.CreateRequest(urn=self._urn, properties=_struct(inputs))
            self._record(inputs, self._run_rpc(self._plugin.Create(new, _Context()), inputs))
            return True
        if not self._differs(inputs) and not self.is_unfinished:
            self.inputs = inputs
            return False
        request = provider_pb2.UpdateRequest(
            urn=self._urn,
            id=self._id,
            olds=_struct(self.outputs),
            news=_struct(inputs),
            old_inputs=_struct(self.inputs),
        )
        self._record(inputs, self._run_rpc(self._plugin.Update(request, _Context()), inputs))
        return True

    def previewed(self, wanted: Mapping[str, Any]) -> bool:
        """Whether a preview shows a change."""
        self._plugin = self._start_plugin()
        return self._differs(self._check(wanted)) or self.is_unfinished

    def refresh(self) -> None:
        """`pulumi refresh`."""
        self._plugin = self._start_plugin()
        request = provider_pb2.ReadRequest(
            urn=self._urn,
            id=self._id,
            inputs=_struct(self.inputs or {}),
            properties=_struct(self.outputs),
        )
        self.outputs = _plain(self._run_rpc(self._plugin.Read(request, _Context())).properties)

    def delete(self) -> None:
        """Delete the resource, as when it is removed from the program."""
        self._plugin = self._start_plugin()
        request = provider_pb2.DeleteRequest(
            urn=self._urn,
            id=self._id,
            properties=_struct(self.outputs),
            old_inputs=_struct(self.inputs or {}),
        )
        self._run_rpc(self._plugin.Delete(request, _Context()))
        self.inputs = None
        self.outputs = {}

    def recorded(self, inputs: Mapping[str, Any], outputs: Mapping[str, Any]) -> None:
        """Start with a resource that an earlier run created."""
        self.inputs = dict(inputs)
        self.outputs = dict(outputs)
        self._id = "id"

    def _start_plugin(self) -> Servicer:
        """The plugin of one run."""
        servicer = Servicer(load_life_cycles, Components(), "127.0.0.1:1")
        account = this_run().account
        values = {TOKEN: account.token, ENDPOINT: account.endpoint}
        request = provider_pb2.ConfigureRequest(args=_struct(values))
        self._run_rpc(servicer.Configure(request, _Context()))
        return servicer

    def _check(self, wanted: Mapping[str, Any]) -> dict[str, Any]:
        if self._urn.split("::")[2].endswith(":Node") and "machine_configuration" in wanted:
            # In a program, a `NodeConfig` receives the machine config and is checked first.
            urn = self._urn.replace(":Node::", ":NodeConfig::")
            declared = provider_pb2.CheckRequest(urn=urn, news=_struct(wanted))
            self._run_rpc(self._plugin.Check(declared, _Context()))
            wanted = {**wanted, "machine_configuration": None}
        request = provider_pb2.CheckRequest(
            urn=self._urn, olds=_struct(self.inputs or {}), news=_struct(wanted)
        )
        response = self._run_rpc(self._plugin.Check(request, _Context()))
        return _plain(response.inputs)

    def _differs(self, inputs: Mapping[str, Any]) -> bool:
        request = provider_pb2.DiffRequest(
            urn=self._urn,
            id=self._id,
            olds=_struct(self.outputs),
            news=_struct(inputs),
            old_inputs=_struct(self.inputs or {}),
        )
        response = self._run_rpc(self._plugin.Diff(request, _Context()))
        return bool(response.changes == provider_pb2.DiffResponse.DIFF_SOME)

    def _run_rpc[R](self, call: Awaitable[R], inputs: dict[str, Any] | None = None) -> R:
        # Avoid `asyncio.run`, which would unset the event loop that other tests' programs use.
        loop = asyncio.new_event_loop()
        try:
            return loop.run_until_complete(_awaited(call))
        except _AbortedError as error:
            if inputs is not None and error.recorded is not None:
                self._record(inputs, error.recorded, is_unfinished=True)
            raise FailedError(error.text) from None
        finally:
            loop.close()

    def _record(
        self, inputs: dict[str, Any], response: Any, *, is_unfinished: bool = False
    ) -> None:
        self.inputs = inputs
        self.outputs = _plain(response.properties)
        self._id = getattr(response, "id", "") or self._id
        self.is_unfinished = is_unfinished


class _AbortedError(Exception):
    def __init__(self, text: str, recorded: Any) -> None:
        super().__init__(text)
        self.text = text
        self.recorded = recorded


class _Context:
    """A fake of gRPC's servicer context."""

    async def abort(self, _code: Any, text: str, details: Any = ()) -> None:
        recorded = None
        for _, value in details:
            recorded = provider_pb2.ErrorResourceInitFailed()
            status_pb2.Status.FromString(value).details[0].Unpack(recorded)
        raise _AbortedError(text, recorded)


async def _awaited[R](call: Awaitable[R]) -> R:
    return await call


def _struct(values: Mapping[str, Any]) -> struct_pb2.Struct:
    struct = struct_pb2.Struct()
    struct.update({key: value for key, value in values.items() if value is not None})
    return struct


def _plain(properties: struct_pb2.Struct) -> dict[str, Any]:
    values = rpc.deserialize_properties(properties, keep_unknowns=True)
    return {key: rpc.unwrap_rpc_secret(value) for key, value in values.items()}
