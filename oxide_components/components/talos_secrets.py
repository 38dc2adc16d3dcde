"""The secrets of a Talos cluster: every CA, token and client credential, created once."""

from typing import NotRequired, TypedDict

import pulumi
import pulumiverse_talos as talos

from oxide_components.engine.component import child_options, unknown_if_skipped
from oxide_components.facts import naming
from oxide_components.talos.provider_functions import ClientConfiguration, MachineSecrets


class TalosSecretsArgs(TypedDict):
    """How the secrets are made."""

    config_contract: pulumi.Input[str]
    """Talos config contract of the cluster, for example v1.13. Read at creation only."""
    secrets_file: NotRequired[str | None]
    """Path of a Talos secrets.yaml to import. It replaces existing secrets. Default: none."""


class TalosSecrets(pulumi.ComponentResource):
    """
    Machine secrets and the Talos client credentials that follow from them.

    They live in the stack's state, encrypted, and nowhere else, unless `oxide secrets` has saved them: losing them means losing access
    to the cluster, and what backups of its etcd hold.
    """

    machine_secrets: pulumi.Output[MachineSecrets]
    """Secrets that machine configs are generated from (secret)."""
    client_configuration: pulumi.Output[ClientConfiguration]
    """CA, certificate and key of the Talos client (secret). Renewed by an `up` in its last month."""

    def __init__(
        self,
        name: str,
        args: TalosSecretsArgs,
        opts: pulumi.ResourceOptions | None = None,
        *,
        protect: bool = False,
    ) -> None:
        super().__init__(naming.TYPE_TALOS_SECRETS, name, {}, opts)
        secrets = talos.machine.Secrets(
            name,
            talos_version=args["config_contract"],
            opts=child_options(
                self,
                opts,
                protect=protect,
                import_=args.get("secrets_file"),
                # A lowered talos_version makes the provider replace every CA.
                ignore_changes=["talos_version"],
                additional_secret_outputs=["machineSecrets", "clientConfiguration"],
            ),
        )
        unknown_if_skipped(secrets, "machine_secrets", "client_configuration")
        self.machine_secrets = pulumi.Output.secret(secrets.machine_secrets)
        self.client_configuration = pulumi.Output.secret(secrets.client_configuration)
        self.register_outputs(
            {
                "machine_secrets": self.machine_secrets,
                "client_configuration": self.client_configuration,
            }
        )
