"""Warns before an update creates a PVC with an empty volume, although its old one still exists."""

import asyncio
import os
import shlex
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import cached_property

import pulumi

from oxide_components.cluster.state.in_program import recorded_state
from oxide_components.cluster.storage.new_objects import NewObject, OldVolumes
from oxide_components.common.facts.naming import PLAN_DATA
from oxide_components.engine.command_line import engine_command
from oxide_components.engine.wording import worded_for
from oxide_components.errors import OxideError


@dataclass
class EmptyClaims:
    """Asks once in a run, and only if an object may add a PVC. It never fails an update."""

    gate: pulumi.Resource
    cluster_name: str
    look_up: Callable[[], Awaitable[OldVolumes | None]]

    async def warn(self, args: pulumi.ResourceHookArgs) -> None:
        inputs = args.new_inputs or {}
        if NewObject(args.type, args.name, inputs, args.old_inputs or None).new_claims is None:
            return
        state = await recorded_state()
        is_replacement = args.urn in state and not args.old_inputs
        new = NewObject(
            args.type, args.name, inputs, args.old_inputs or None, is_replacement=is_replacement
        )
        stack = engine_command().stack
        flags = f" --stack {shlex.quote(stack)}" if stack else ""
        if len(state.cluster_names) > 1:
            flags += f" --cluster {self.cluster_name}"
        elif PLAN_DATA in os.environ:
            # `oxide plan` looks for itself, and also sees the objects of charts.
            return
        for text in new.warnings(await self._shared_volumes, flags):
            pulumi.log.warn(worded_for(self.gate, text))

    @cached_property
    def _shared_volumes(self) -> asyncio.Future[OldVolumes]:
        return asyncio.ensure_future(self._volumes())

    async def _volumes(self) -> OldVolumes:
        try:
            return await self.look_up() or {}
        except OxideError as error:
            text = f"could not check whether a new PVC has an old volume: {error}"
            pulumi.log.warn(worded_for(self.gate, text))
            return {}
