"""Finds the servers and load balancers that a program declares beside its cluster.

A destroy runs no program, and Pulumi tells a provider nothing about other resources. The only
source is the stack's state, which `pulumi stack export` prints even while the stack is locked.
"""

import json
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from oxide_components.clients.hetzner.api import LOAD_BALANCER, SERVER, Kind
from oxide_components.engine.refused_destroy import engine_command
from oxide_components.provider.hetzner.deletion_refusals import is_protected

_TIMEOUT: Final = 60.0

_ID_OUTPUTS: Final[dict[str, tuple[Kind, str]]] = {
    SERVER: ("server", "id"),
    "hcloud:index/serverNetwork:ServerNetwork": ("server", "serverId"),
    LOAD_BALANCER: ("load balancer", "id"),
    "hcloud:index/loadBalancerNetwork:LoadBalancerNetwork": ("load balancer", "loadBalancerId"),
}
"""The resource types whose deletion removes an object from a network, with the object's ID."""


@dataclass(frozen=True)
class StackObjects:
    """The servers and load balancers that a destroy of the stack deletes or detaches."""

    ids: frozenset[tuple[Kind, str]] = frozenset()

    def will_leave(self, kind: Kind, hetzner_object: Any) -> bool:
        # Hetzner still lists a server for some seconds after Pulumi has deleted it.
        if getattr(hetzner_object, "status", None) == "deleting":
            return True
        return (kind, str(hetzner_object.id)) in self.ids and not is_protected(hetzner_object)


def read_stack_objects(urn: str | None) -> StackObjects:
    """Read the state that contains the resource `urn`. If that fails, no object counts as own."""
    resources = _exported_resources()
    if urn not in {resource["urn"] for resource in resources}:
        return StackObjects()
    ids = set()
    for resource in resources:
        is_kept = resource.get("external") or resource.get("retainOnDelete")
        if resource["type"] in _ID_OUTPUTS and not is_kept:
            kind, output = _ID_OUTPUTS[resource["type"]]
            outputs = {**resource.get("outputs", {}), "id": resource.get("id")}
            ids.add((kind, str(outputs.get(output))))
    return StackObjects(frozenset(ids))


def _exported_resources() -> list[dict[str, Any]]:
    engine = engine_command()
    if not engine or Path(engine[0]).name != "pulumi":
        return []
    # The state does not tell which resources such a run keeps.
    if any(word.startswith(("-x", "--exclude")) for word in engine):
        return []
    command = [engine[0], "stack", "export", "--non-interactive", *_stack_option(engine)]
    try:
        export = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, check=True, timeout=_TIMEOUT
        )
        return json.loads(export.stdout).get("deployment", {}).get("resources") or []
    except (OSError, ValueError, subprocess.SubprocessError):
        return []


def _stack_option(command: Sequence[str]) -> Sequence[str]:
    """Return the words that select the stack. Without them, Pulumi uses the current stack."""
    for position, word in enumerate(command):
        if word in ("--stack", "-s"):
            return command[position : position + 2]
        if word.startswith(("--stack=", "-s")):
            return [word]
    return []
