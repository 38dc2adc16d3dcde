"""
Lets the Talos provider read the patches of a new cluster in the first preview.

`config_validation` asks talosctl, which can be newer than the provider and know more keys.
"""

from collections.abc import Collection, Sequence

import pulumi

from .provider_functions import MachineSecrets, machine_configuration
from .throwaway_secrets import throwaway_secrets


def preview_patches(
    patches: Collection[tuple[str, Sequence[str]]],
    *,
    machine_secrets: pulumi.Output[MachineSecrets],
    config_contract: pulumi.Output[str],
    kubernetes_version: pulumi.Output[str],
    parent: pulumi.Resource,
) -> None:
    """
    Have Talos refuse now what it would refuse when half of the cluster is there.

    `patches` has the machine type and the patches of each kind of node. Where the secrets are known, the preview has the configs themselves.
    """

    async def read(machine_type: str, texts: Sequence[str]) -> str | None:
        if await machine_secrets.is_known():
            return None
        return await machine_configuration(
            machine_type=machine_type,
            cluster_name="preview",
            cluster_endpoint="https://preview:6443",
            machine_secrets=throwaway_secrets(),
            # Pulumi calls no function with outputs of a resource that is yet to be made, known or not.
            config_contract=str(await config_contract.future()),
            kubernetes_version=str(await kubernetes_version.future()),
            patches=texts,
            parent=parent,
        ).future()

    for machine_type, texts in patches if pulumi.runtime.is_dry_run() else ():
        # An output's error ends the program, whoever asks for the output.
        _: pulumi.Output[str | None] = pulumi.Output.from_input(read(machine_type, texts))
