"""Finds the resources that a run deletes, including those beside the cluster.

A destroy runs no program, and Pulumi tells a provider nothing about other resources. The only
source is the stack's state, which `pulumi stack export` prints even while the stack is locked.
It can still list resources that the run has deleted, for example with PULUMI_SKIP_CHECKPOINTS.
"""

import json
import shlex
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from oxide_components.clients.hetzner.api import Kind
from oxide_components.cluster.hetzner.deletion_refusals import is_protected
from oxide_components.engine.command_line import EngineCommand, engine_command

from .deletion_scope import DeletionScope, deletion_scope
from .records import (
    CleanupRecord,
    IdentityRecord,
    LoadBalancerNetworkRecord,
    LoadBalancerRecord,
    ServerNetworkRecord,
    ServerRecord,
)
from .resource import RecordedResource
from .state import State

_TIMEOUT: Final = 60.0


@dataclass(frozen=True)
class StackObjects:
    """The servers and load balancers that a run deletes or detaches."""

    ids: frozenset[tuple[Kind, str]] = frozenset()
    cleanups: Sequence[CleanupRecord] = ()
    """Those that the run deletes."""

    def will_leave(self, kind: Kind, hetzner_object: Any) -> bool:
        # Hetzner still lists a server for some seconds after Pulumi has deleted it.
        if getattr(hetzner_object, "status", None) == "deleting":
            return True
        return (kind, str(hetzner_object.id)) in self.ids and not is_protected(hetzner_object)


class StackState(State):
    """The stack's resources, and those that the running command deletes."""

    def __init__(
        self,
        resources: Iterable[RecordedResource] = (),
        scope: DeletionScope | None = None,
        stack: str | None = None,
    ) -> None:
        super().__init__(resources)
        self.scope = scope or DeletionScope()
        self.stack = stack
        """The command's `--stack`."""

    def command(self, *arguments: str) -> str:
        """Return a command of Pulumi for this stack."""
        return shlex.join(["pulumi", *arguments, *(["--stack", self.stack] if self.stack else [])])

    def deleted[R: RecordedResource](self, kind: type[R]) -> list[R]:
        return list(filter(self.scope.deletes, self.of(kind)))

    def calls_provider(self, resource: RecordedResource) -> bool:
        """Return whether Pulumi asks the resource's provider to delete it."""
        return self.scope.deletes(resource) and resource.deleted_with not in self.scope.urns

    def unguarded_by(self, urn: str) -> list[RecordedResource]:
        """Return what the run deletes even if the deletion of `urn` fails."""
        urns = self.scope.urns - self.with_dependencies([urn])
        return [resource for resource in self.resources if resource.urn in urns]


def read_stack_objects(urn: str | None, *, is_forecast: bool = False) -> StackObjects:
    """Return what the running command certainly removes. A forecast assumes a whole destroy."""
    state = read_stack_state(urn)
    if not (state.scope.is_certain or is_forecast):
        return StackObjects()
    return StackObjects(frozenset(_leaving_networks(state)), state.deleted(CleanupRecord))


def _leaving_networks(state: StackState) -> Iterator[tuple[Kind, str]]:
    for server in state.deleted(ServerRecord):
        yield "server", server.id
    for server_link in state.deleted(ServerNetworkRecord):
        yield "server", str(server_link.server_id)
    for balancer in state.deleted(LoadBalancerRecord):
        yield "load balancer", balancer.id
    for balancer_link in state.deleted(LoadBalancerNetworkRecord):
        yield "load balancer", str(balancer_link.load_balancer_id)


def destroys_cluster(urn: str | None, cluster: str) -> bool:
    """Return whether the running command destroys all of a cluster, and not only some servers."""
    if engine_command().operation != "destroy":
        return False
    identities = read_stack_state(urn).deleted(IdentityRecord)
    return any(identity.cluster_name == cluster for identity in identities)


def read_stack_state(urn: str | None) -> StackState:
    """Read the state that contains the resource `urn`. If that fails, the result is empty."""
    engine = engine_command()
    state = State.of_export({"deployment": _exported_deployment(engine)})
    if urn not in state:
        return StackState()
    return StackState(state.resources, deletion_scope(engine, state), engine.stack)


def _exported_deployment(engine: EngineCommand) -> dict[str, Any]:
    return (pulumi_json(engine, "stack", "export") or {}).get("deployment") or {}


def pulumi_json(engine: EngineCommand, *arguments: str) -> dict[str, Any] | None:
    """Run a command of Pulumi for the engine's stack. Return None if it fails."""
    if Path(engine.executable).name != "pulumi":
        return None
    command = [engine.executable, *arguments, "--non-interactive"]
    if engine.stack:
        command.append(f"--stack={engine.stack}")
    try:
        result = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, check=True, timeout=_TIMEOUT
        )
        return dict(json.loads(result.stdout))
    except OSError, ValueError, subprocess.SubprocessError:
        return None
