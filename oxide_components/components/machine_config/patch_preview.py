"""
Check in the first preview of a new cluster that Pulumi's Talos provider can parse the cluster's
config patches.

Validation by the `config_validation` module is not enough: that module uses talosctl, which can be
newer than the provider and accept more keys.
"""

from collections.abc import Collection, Sequence

import pulumi

from oxide_components.cluster.machine_config.throwaway_secrets import throwaway_secrets

from .provider_functions import MachineSecrets, generate_config


def preview_patches(
    patches: Collection[tuple[str, Sequence[str]]],
    *,
    machine_secrets: pulumi.Output[MachineSecrets],
    config_contract: pulumi.Output[str],
    kubernetes_version: pulumi.Output[str],
    parent: pulumi.Resource,
) -> None:
    """
    Fail the preview of a new cluster if Pulumi's Talos provider rejects a config patch.

    Without this check, the error would only appear halfway through the cluster's creation. Each
    entry of `patches` is a machine type (`controlplane` or `worker`) and the patches of one group
    of nodes. Once the machine secrets exist, this function does nothing, because the preview then
    generates the real configs.
    """

    async def read(machine_type: str, texts: Sequence[str]) -> str | None:
        if await machine_secrets.is_known():
            return None
        return await generate_config(
            machine_type=machine_type,
            cluster_name="preview",
            cluster_endpoint="https://preview:6443",
            machine_secrets=throwaway_secrets(),
            # Pass plain values: Pulumi skips an invoke that uses outputs of a resource that does
            # not exist yet, even if their values are known.
            config_contract=str(await config_contract.future()),
            kubernetes_version=str(await kubernetes_version.future()),
            patches=texts,
            parent=parent,
        ).future()

    if not pulumi.runtime.is_dry_run():
        return
    for machine_type, texts in patches:
        # An output's error ends the program, even if nothing uses the output.
        _: pulumi.Output[str | None] = pulumi.Output.from_input(read(machine_type, texts))
