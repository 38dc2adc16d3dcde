"""Finds the resources that a run deletes, including those beside the cluster.

A destroy runs no program, and Pulumi tells a provider nothing about other resources. The only
source is the stack's state, which `pulumi stack export` prints even while the stack is locked.
It can still list resources that the run has deleted, for example with PULUMI_SKIP_CHECKPOINTS.
"""

import json
import shlex
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from oxide_components.clients.hetzner.api import LOAD_BALANCER, SERVER, Kind
from oxide_components.cluster.hetzner.deletion_refusals import is_protected
from oxide_components.engine.command_line import EngineCommand, engine_command

from .deletion_scope import DeletionScope, StateResource, deletion_scope, with_dependencies

_TIMEOUT: Final = 60.0

CLOUD_CLEANUP: Final = "oxide:index:CloudCleanup"
DESTROY_GUARD: Final = "oxide:index:DestroyGuard"
PASSPHRASE: Final = "oxide:index:Passphrase"
SERVER_NETWORK: Final = "hcloud:index/serverNetwork:ServerNetwork"
LOAD_BALANCER_NETWORK: Final = "hcloud:index/loadBalancerNetwork:LoadBalancerNetwork"

_ID_OUTPUTS: Final[dict[str, tuple[Kind, str]]] = {
    SERVER: ("server", "id"),
    SERVER_NETWORK: ("server", "serverId"),
    LOAD_BALANCER: ("load balancer", "id"),
    LOAD_BALANCER_NETWORK: ("load balancer", "loadBalancerId"),
}
"""The resource types whose deletion removes an object from a network, with the object's ID."""


@dataclass(frozen=True)
class StackObjects:
    """The servers and load balancers that a run deletes or detaches."""

    ids: frozenset[tuple[Kind, str]] = frozenset()
    cleanups: Sequence[Mapping[str, Any]] = ()
    """The inputs of each `CloudCleanup` that the run deletes."""

    def will_leave(self, kind: Kind, hetzner_object: Any) -> bool:
        # Hetzner still lists a server for some seconds after Pulumi has deleted it.
        if getattr(hetzner_object, "status", None) == "deleting":
            return True
        return (kind, str(hetzner_object.id)) in self.ids and not is_protected(hetzner_object)


@dataclass(frozen=True)
class StackState:
    """The stack's resources, and those that the running command deletes."""

    resources: Sequence[StateResource] = ()
    scope: DeletionScope = field(default_factory=DeletionScope)
    stack: str | None = None
    """The command's `--stack`."""

    def sibling(self, urn: str | None, type_token: str) -> StateResource | None:
        """Return the resource of a type that has the same parent as `urn`."""
        parents = [resource.get("parent") for resource in self.resources if resource["urn"] == urn]
        for resource in self.resources:
            if resource["type"] == type_token and resource.get("parent") in parents:
                return resource
        return None

    def parent(self, resource: StateResource) -> StateResource:
        return next((one for one in self.resources if one["urn"] == resource.get("parent")), {})

    def command(self, *arguments: str) -> str:
        """Return a command of Pulumi for this stack."""
        return shlex.join(["pulumi", *arguments, *(["--stack", self.stack] if self.stack else [])])

    def calls_provider(self, resource: StateResource) -> bool:
        """Return whether Pulumi asks the resource's provider to delete it."""
        return self.scope.deletes(resource) and resource.get("deletedWith") not in self.scope.urns

    def unguarded_by(self, urn: str) -> list[StateResource]:
        """Return what the run deletes even if the deletion of `urn` fails."""
        urns = self.scope.urns - with_dependencies([urn], self.resources)
        return [resource for resource in self.resources if resource["urn"] in urns]


def read_stack_objects(urn: str | None, *, is_forecast: bool = False) -> StackObjects:
    """Return what the running command certainly removes. A forecast assumes a whole destroy."""
    state = read_stack_state(urn)
    if not (state.scope.is_certain or is_forecast):
        return StackObjects()
    ids = set()
    for resource in state.resources:
        if resource["type"] in _ID_OUTPUTS and state.scope.deletes(resource):
            kind, output = _ID_OUTPUTS[resource["type"]]
            outputs = {**resource.get("outputs", {}), "id": resource.get("id")}
            ids.add((kind, str(outputs.get(output))))
    cleanups = [
        resource["inputs"]
        for resource in state.resources
        if resource["type"] == CLOUD_CLEANUP and state.scope.deletes(resource)
    ]
    return StackObjects(frozenset(ids), cleanups)


def destroys_cluster(urn: str | None, cluster: str) -> bool:
    """Return whether the running command destroys all of a cluster, and not only some servers."""
    if engine_command().operation != "destroy":
        return False
    state = read_stack_state(urn)
    return any(
        state.scope.deletes(resource) and resource["inputs"].get("cluster_name") == cluster
        for resource in state.resources
        if resource["type"] == "oxide:index:ClusterIdentity"
    )


def read_stack_state(urn: str | None) -> StackState:
    """Read the state that contains the resource `urn`. If that fails, the result is empty."""
    engine = engine_command()
    resources = _exported_deployment(engine).get("resources") or []
    if urn not in {resource["urn"] for resource in resources}:
        return StackState()
    return StackState(resources, deletion_scope(engine, resources), engine.stack)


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
