"""Makes changed copies of an exported state, for `pulumi stack import`."""

import json
import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

from pulumi.runtime.rpc import UNKNOWN

from oxide_components.clients.hetzner.api import SERVER
from oxide_components.common.formats.wire_values import SECRET_SIGNATURE

from .resource import RecordedResource
from .state import State

_NEVER_RETURNED: Final = frozenset({"userData", "sshKeys"})
"""
The server inputs that the Hetzner API never returns. They are left out of an imported server,
because they would cause a diff that replaces it.
"""

_IPV4: Final = re.compile(r"(?<!\d)\d+(?:\.\d+){3}")

_SECRET: Final = "[secret]"
"""The placeholder that a preview prints instead of a secret."""


def with_secret(state: State, resource: RecordedResource, key: str, value: str) -> State:
    """Set a property of a resource."""
    secret = {key: {**SECRET_SIGNATURE, "plaintext": json.dumps(value)}}
    sides = [side for side in ("inputs", "outputs") if resource.stored.get(side)]
    return _with_fields(state, resource, {side: resource.stored[side] | secret for side in sides})


def with_new_id(state: State, resource: RecordedResource, id_: str) -> State:
    """Keep the other outputs: an update without a refresh reads an IP address there."""
    outputs = resource.stored.get("outputs") or resource.marked_inputs
    return _with_fields(state, resource, {"id": id_, "outputs": {**outputs, "id": id_}})


def with_addresses(state: State, moved: Mapping[str, str]) -> State:
    """Replace IP addresses everywhere, also in the credentials, which the refresh uses."""
    text = _IPV4.sub(lambda match: moved.get(match[0], match[0]), json.dumps(state.export))
    return State.of_export(json.loads(text))


def taken_over(state: State, ids: Mapping[str, str]) -> State:
    """
    Turn the pending create operations in `ids` into ordinary resources.

    `ids` maps their URNs to the IDs of the objects at Hetzner. A later refresh fills in their
    outputs.
    """
    created = {}
    pending = []
    for operation in state.export["deployment"].get("pending_operations") or []:
        resource = operation["resource"]
        if operation.get("type") == "creating" and resource["urn"] in ids:
            created[resource["urn"]] = _with_id(resource, ids[resource["urn"]])
        else:
            pending.append(operation)
    # If the new resource replaces an old one, put it at the old one's position. In the state, a
    # resource must be listed before the resources that depend on it.
    resources = [
        created.pop(old.urn, old.stored) if old.awaits_replacement else old.stored
        for old in state.resources
    ]
    return _with(state, resources=[*resources, *created.values()], pending_operations=pending)


def with_lost(state: State, wanted: Iterable[RecordedResource], ids: Mapping[str, str]) -> State:
    """
    Add existing Hetzner objects as resources.

    `wanted` holds the resources that a preview plans to create. Only those in `ids`, which maps
    URNs to Hetzner IDs, are added.
    """
    resources = [resource.stored for resource in state.resources]
    known = {resource.urn for resource in state.resources}
    for resource in wanted:
        if resource.urn in ids:
            # Keep the parent and the dependencies only if they are in the state. The next update
            # records the missing references.
            parent = {"parent": resource.parent} if resource.parent in known else {}
            depends = [urn for urn in resource.dependencies if urn in known]
            kept = {
                key: resource.stored[key] for key in ("urn", "custom", "type", "provider", "inputs")
            }
            resources.append(
                _with_id({**kept, **parent, "dependencies": depends}, ids[resource.urn])
            )
            known.add(resource.urn)
    return _with(state, resources=resources)


def is_clear(resource: RecordedResource) -> bool:
    """Return whether the preview shows all of a resource's inputs, with none unknown or secret."""
    inputs = json.dumps(resource.marked_inputs)
    return UNKNOWN not in inputs and _SECRET not in inputs


def recordable(resource: RecordedResource) -> RecordedResource:
    """
    Prepare a resource from the preview for import into the state.

    Return a copy without the inputs that Hetzner never returns, and without labels whose values are
    unknown. An unknown server image is replaced with a placeholder.
    """
    inputs = {k: v for k, v in resource.marked_inputs.items() if k not in _NEVER_RETURNED}
    if resource.type == SERVER and inputs.get("image") in (None, UNKNOWN):
        # Set a placeholder, which the refresh replaces with the real image. A refresh updates only
        # inputs that are present, and without an `image` input Pulumi would replace the server.
        inputs["image"] = "0"
    if isinstance(labels := inputs.get("labels"), dict):
        inputs["labels"] = {
            key: value for key, value in labels.items() if value not in (None, UNKNOWN)
        }
    return resource.with_inputs(inputs)


def _with_id(resource: Mapping[str, Any], id_: str) -> dict[str, Any]:
    """
    Return a copy of a resource's state entry with its ID set to `id_`. The ID is also added to the
    outputs, where the hcloud provider expects it.
    """
    inputs = {k: v for k, v in resource["inputs"].items() if k not in _NEVER_RETURNED}
    return {**resource, "id": id_, "inputs": inputs, "outputs": {**inputs, "id": id_}}


def _with_fields(state: State, changed: RecordedResource, fields: Mapping[str, Any]) -> State:
    resources = [
        {**resource.stored, **fields} if resource.stored is changed.stored else resource.stored
        for resource in state.resources
    ]
    return _with(state, resources=resources)


def _with(state: State, **parts: Any) -> State:
    return State.of_export({**state.export, "deployment": {**state.export["deployment"], **parts}})
