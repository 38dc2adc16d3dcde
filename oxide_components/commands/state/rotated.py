"""
Read a cluster's current credentials from the state during or after a CA rotation.

The credentials in the stack outputs can be outdated, because a run that fails during the rotation
does not update the outputs.
"""

from collections.abc import Mapping
from typing import Any

from oxide_components.cluster.rotation.keyring import (
    Keyring,
    rotated_kubeconfig,
    rotated_talosconfig,
)

from .deployment import identities_of, of_type, resources_of, secret_value
from .stack import PulumiCli, exported


def with_keyrings(pulumi: PulumiCli) -> dict[str, Any]:
    """
    Export the stack's state for use with `keyring_of`.

    Secrets are decrypted only if a cluster in the stack has started a CA rotation, because only
    then does the state hold rotated CAs to read.
    """
    state = exported(pulumi)
    has_rotated = bool(of_type(resources_of(state), "Authorities"))
    return exported(pulumi, "--show-secrets") if has_rotated else state


def keyring_of(state: Mapping[str, Any], outputs: Mapping[str, Any]) -> Keyring | None:
    """
    Return the `Keyring` of the cluster that has these stack outputs: its old and new CAs and client
    certificates. Return None if the cluster's CAs were never rotated.

    The state must have been exported with `--show-secrets`.
    """
    name = (outputs.get("join") or {}).get("name")
    is_only = name is None and len(identities_of(state)) == 1
    for authorities in of_type(resources_of(state), "Authorities"):
        if is_only or authorities["inputs"]["cluster_name"] == name:
            return Keyring.load(secret_value(authorities["outputs"]["keyring"]))
    return None


def current_outputs(state: Mapping[str, Any], outputs: Mapping[str, Any]) -> Mapping[str, Any]:
    """
    Return a cluster's stack outputs, with the kubeconfig and talosconfig updated to the
    certificates that are valid at the current stage of its CA rotation.

    If the cluster's CAs were never rotated, the outputs are returned unchanged.
    """
    if (keyring := keyring_of(state, outputs)) is None:
        return outputs
    client = keyring.client_configuration()
    return {
        **outputs,
        "kubeconfig": rotated_kubeconfig(outputs["kubeconfig"], client),
        "talosconfig": rotated_talosconfig(outputs["talosconfig"], client),
    }
