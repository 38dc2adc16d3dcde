"""Builds the states that tests give to the reader."""

import json
from collections.abc import Mapping
from typing import Any

from oxide_components.cluster.state.resource import RecordedResource
from oxide_components.cluster.state.state import State
from oxide_components.common.formats.wire_values import SECRET_SIGNATURE


def stored(type_token: str, name: str, below: str = "oxide:index:Cluster", **fields: Any) -> Any:
    """Return a resource as `pulumi stack export` prints it. `below` is its parent's type."""
    path = f"{below}${type_token}" if below else type_token
    urn = f"urn:pulumi:prod::project::{path}::{name}"
    return {"urn": urn, "type": type_token, "custom": True, **fields}


def state_of(*resources: Mapping[str, Any], **deployment: Any) -> State:
    return State.of_export({"deployment": {"resources": list(resources), **deployment}})


def creation(*, urn: str, type: str, inputs: Mapping[str, Any]) -> RecordedResource:  # noqa: A002
    """Return a resource that a preview or a killed run was about to create."""
    return RecordedResource({"urn": urn, "type": type, "inputs": inputs})


def program_state(resources: Mapping[str, Mapping[str, Any]]) -> State:
    """Return what a program reads, from the `type` and `outputs` of each URN."""
    return State(
        RecordedResource.of_outputs(urn, resource["type"], resource["outputs"])
        for urn, resource in resources.items()
    )


def shown(value: Any) -> dict[str, str]:
    """Return a secret as `--show-secrets` prints it."""
    return {**SECRET_SIGNATURE, "plaintext": json.dumps(value)}


ENCRYPTED = {**SECRET_SIGNATURE, "ciphertext": "v1:abc"}
