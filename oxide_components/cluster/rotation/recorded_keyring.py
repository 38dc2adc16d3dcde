"""
Read a cluster's current credentials from the state during or after a CA rotation.

The credentials in the stack outputs can be outdated, because a run that fails during the rotation
does not update the outputs.
"""

from collections.abc import Mapping
from typing import Any

from oxide_components.cluster.state.clusters import cluster_name_in
from oxide_components.cluster.state.recorded_access import (
    reachable_kubeconfig,
    reachable_talosconfig,
)
from oxide_components.cluster.state.records import AuthoritiesRecord, IdentityRecord
from oxide_components.cluster.state.state import State

from .keyring import Keyring, rotated_kubeconfig, rotated_talosconfig


def keyring_of(state: State, outputs: Mapping[str, Any]) -> Keyring | None:
    """
    Return the `Keyring` of the cluster that has these stack outputs: its old and new CAs and client
    certificates. Return None if the cluster's CAs were never rotated.

    The state must have been exported with `--show-secrets`.
    """
    name = (outputs.get("join") or {}).get("name")
    is_only = name is None and len(state.of(IdentityRecord)) == 1
    for authorities in state.of(AuthoritiesRecord):
        if is_only or authorities.cluster_name == name:
            return Keyring.load(authorities.keyring)
    return None


def current_outputs(state: State, outputs: Mapping[str, Any]) -> Mapping[str, Any]:
    """
    Return a cluster's stack outputs, with the kubeconfig and talosconfig updated to the addresses
    of its `api.access`, and to the certificates of the current stage of its CA rotation.
    """
    name = cluster_name_in(state, outputs)
    kubeconfig = reachable_kubeconfig(state, name, outputs["kubeconfig"] or "")
    talosconfig = reachable_talosconfig(state, name, outputs["talosconfig"] or "")
    if keyring := keyring_of(state, outputs):
        client = keyring.client_configuration()
        kubeconfig = rotated_kubeconfig(kubeconfig, client)
        talosconfig = rotated_talosconfig(talosconfig, client)
    return {**outputs, "kubeconfig": kubeconfig, "talosconfig": talosconfig}
