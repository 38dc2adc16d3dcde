"""
Calls into the Talos provider, in the only form that works from Python.

The SDK does not translate the snake_case keys of the provider's outputs when they become arguments of its functions, which refuse them.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any

import pulumi
from pulumiverse_talos import client, machine

from oxide_components.engine.component import computed, with_explanation, without_skipped
from oxide_components.engine.dependencies import fact

MachineSecrets = Mapping[str, Any]
"""Machine secrets as TalosSecrets returns them."""

ClientConfiguration = Mapping[str, str]
"""Talos client credentials as TalosSecrets returns them."""


def machine_configuration(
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
    """The whole machine config of one node as YAML (secret)."""
    known: list[str] = []

    def remembered(texts: Sequence[str]) -> Sequence[str]:
        known.extend(texts)
        return texts

    generated = machine.get_configuration_output(
        cluster_name=cluster_name,
        cluster_endpoint=cluster_endpoint,
        machine_type=machine_type,
        machine_secrets=computed(_with_provider_names, machine_secrets),
        talos_version=config_contract,
        kubernetes_version=kubernetes_version,
        config_patches=computed(remembered, patches),
        # Comments would only use up Hetzner's 32 KiB of user_data.
        docs=False,
        examples=False,
        opts=pulumi.InvokeOutputOptions(parent=parent),
    )
    result = with_explanation(
        generated,
        f"Talos refuses the machine config of a {machine_type} node",
        "correct talos.patches or the pool's configPatches",
        known,
    )
    return pulumi.Output.secret(result.machine_configuration)


def talosconfig(
    *,
    cluster_name: str,
    client_configuration: pulumi.Input[ClientConfiguration],
    endpoints: Sequence[pulumi.Input[str]],
    nodes: Sequence[pulumi.Input[str]],
    parent: pulumi.Resource,
) -> pulumi.Output[str]:
    """Configuration of talosctl (secret): public addresses as endpoints, private ones as nodes."""
    result = client.get_configuration_output(
        cluster_name=cluster_name,
        client_configuration=computed(_with_provider_names, client_configuration),
        # The result of a function is unknown if an argument depends on a skipped resource.
        endpoints=fact(without_skipped(endpoints)),
        nodes=list(nodes),
        opts=pulumi.InvokeOutputOptions(parent=parent),
    )
    return pulumi.Output.secret(result.talos_config)


def _with_provider_names(value: Any) -> Any:
    """The same with the keys of the provider: k8sAggregator for k8s_aggregator."""
    if not isinstance(value, Mapping):
        return value
    return {
        re.sub("_(.)", lambda found: found[1].upper(), key): _with_provider_names(entry)
        for key, entry in value.items()
        if entry is not None
    }
