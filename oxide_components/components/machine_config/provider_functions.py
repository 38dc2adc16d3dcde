"""
Call the functions of Pulumi's Talos provider that generate machine configs and talosconfigs.

The Pulumi SDK converts the keys in the provider's outputs to snake_case, but does not convert them
back when such an output is passed to a provider function. The provider rejects snake_case keys, so
this module converts them back to camelCase.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any

import pulumi
from pulumiverse_talos import client, machine

from oxide_components.cluster.rotation.keyring import rotation_patches, without_rotation
from oxide_components.engine.component import (
    apply_all,
    computed,
    with_explanation,
    with_run_error,
    without_skipped,
)
from oxide_components.engine.dependencies import without_dependencies
from oxide_components.engine.wording import worded_for
from oxide_components.errors import OxideError
from oxide_components.settings.patches.newer_documents import split_patches, with_documents
from oxide_components.settings.patches.secret_patches import talos_reason
from oxide_components.settings.patches.translation import translated_patches

from .secret_patch_gate import check_of, secret_patch_error

_GET_CONFIGURATION = "talos:machine/getConfiguration:getConfiguration"

MachineSecrets = Mapping[str, Any]
"""The Talos machine secrets, in the format in which the `TalosSecrets` component outputs them."""

ClientConfiguration = Mapping[str, str]
"""
The Talos client credentials, in the format in which the `TalosSecrets` component outputs them.
"""


def generate_config(
    *,
    machine_type: str,
    cluster_name: pulumi.Input[str],
    cluster_endpoint: pulumi.Input[str],
    machine_secrets: pulumi.Input[MachineSecrets],
    config_contract: pulumi.Input[str],
    kubernetes_version: pulumi.Input[str],
    patches: pulumi.Input[Sequence[str]],
    parent: pulumi.Resource,
) -> pulumi.Output[str]:
    """Return the complete machine config of one node as YAML, in a secret Pulumi output."""
    known: list[str] = []
    newer: list[str] = []

    summary = f"Talos refuses the machine config of a {machine_type} node"
    fix = worded_for(parent, "correct talos.patches or the pool's configPatches")

    @with_run_error
    def for_provider(
        texts: Sequence[str], are_secret: bool, secrets: MachineSecrets, contract: str, _check: Any
    ) -> Sequence[str]:
        if error := secret_patch_error(machine_type, contract, texts, are_secret=are_secret):
            raise OxideError(f"{summary}: {talos_reason(error, texts)[:400]}; {fix}")
        known[:] = texts
        is_worker = machine_type == "worker"
        older, newer[:] = split_patches(translated_patches(texts, is_worker=is_worker))
        return [*older, *rotation_patches(secrets, is_worker=is_worker)]

    are_secret: pulumi.Input[bool] = False
    if isinstance(patches, pulumi.Output):
        are_secret = pulumi.Output.from_input(patches.is_secret())
    config_patches = computed(
        for_provider, patches, are_secret, machine_secrets, config_contract, check_of(parent)
    )
    generated = machine.get_configuration_output(
        cluster_name=cluster_name,
        cluster_endpoint=cluster_endpoint,
        machine_type=machine_type,
        machine_secrets=computed(_for_functions, machine_secrets),
        talos_version=config_contract,
        kubernetes_version=kubernetes_version,
        config_patches=config_patches,
        # Omit comments, because Hetzner limits user_data to 32 KiB.
        docs=False,
        examples=False,
        opts=pulumi.InvokeOutputOptions(parent=parent),
    )
    result = with_explanation(generated, _GET_CONFIGURATION, summary, fix, known)
    config = result.apply(lambda response: with_documents(response.machine_configuration, newer))
    # An invoke with an unknown argument loses its dependencies. Without them, the engine would
    # update a node although it has skipped a resource that a patch needs.
    return pulumi.Output.secret(apply_all(lambda _: config, config_patches))


def talosconfig(
    *,
    cluster_name: str,
    client_configuration: pulumi.Input[ClientConfiguration],
    endpoints: Sequence[pulumi.Input[str]],
    parent: pulumi.Resource,
) -> pulumi.Output[str]:
    """
    Return a talosconfig as a secret Pulumi output.

    `endpoints` are the public IP addresses to which talosctl connects. It has no default nodes, so
    that a command such as `talosctl reset` fails without `-n`.
    """
    result = client.get_configuration_output(
        cluster_name=cluster_name,
        client_configuration=computed(_for_functions, client_configuration),
        # Drop the dependencies: an invoke's result is unknown if an argument depends on a skipped
        # resource.
        endpoints=without_dependencies(without_skipped(endpoints)),
        opts=pulumi.InvokeOutputOptions(parent=parent),
    )
    return pulumi.Output.secret(result.talos_config)


def _for_functions(value: Mapping[str, Any]) -> Any:
    return _with_provider_names(without_rotation(value))


def _with_provider_names(value: Any) -> Any:
    """Convert all keys in nested mappings to the provider's camelCase, such as k8sAggregator."""
    if not isinstance(value, Mapping):
        return value
    return {
        re.sub("_(.)", lambda match: match[1].upper(), key): _with_provider_names(entry)
        for key, entry in value.items()
        if entry is not None
    }
