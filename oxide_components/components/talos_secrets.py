"""
Generates a cluster's CAs, tokens and client credentials with the Talos provider.

`assembly/resource_args` puts `machine_secrets` into the `ClusterArgs` that `ControlPlane` and
`WorkerPool` get. `servers/nodes` generates each machine config from them, which `servers/server`
passes to Hetzner as `user_data`.
"""

from typing import Unpack, cast

import pulumi
import pulumiverse_talos as talos

from oxide_components.common.facts import naming
from oxide_components.common.mocked import required
from oxide_components.engine.component import unknown_if_skipped
from oxide_components.engine.stack_traces import without_stack_traces
from oxide_components.settings.cluster_config import ClusterConfig

from .arguments.given import NO_ARGS, given_arguments
from .arguments.spec_types import TalosSecretsSpec
from .base.part import Part
from .guards.new_secrets import unless_running
from .machine_config.provider_functions import ClientConfiguration, MachineSecrets


class TalosSecrets(Part):
    """
    A cluster's machine secrets and Talos client credentials.

        secrets = TalosSecrets("secrets")

    Its children are declared when `CiliumRelease` completes the cluster.

    The secrets are stored only in the stack's state, encrypted. Without them, you lose access to
    the cluster and to the Kubernetes Secrets in its etcd snapshots. Save a copy with
    `oxide secrets`.
    """

    type_token = naming.TYPE_TALOS_SECRETS

    machine_secrets: pulumi.Output[MachineSecrets]
    """The secrets from which machine configs are generated (secret)."""
    client_configuration: pulumi.Output[ClientConfiguration]
    """CA, certificate and key for talosctl (secret). `pulumi up` renews them before they expire."""

    @without_stack_traces
    def __init__(
        self,
        name: str,
        args: TalosSecretsSpec = NO_ARGS,
        opts: pulumi.ResourceOptions | None = None,
        *,
        protect: bool = False,
        **keywords: Unpack[TalosSecretsSpec],
    ) -> None:
        """
        Args:
            protect: Whether Pulumi rejects the deletion of the secrets. The setting
                `deletion_protection` also enables this protection.
        """
        self._is_protected = protect
        spec = given_arguments(
            f"TalosSecrets {name}", args, keywords, standalone_key="config_contract"
        )
        super().__init__(name, opts, spec)

    def declare(self, config: ClusterConfig, contract: pulumi.Input[str]) -> pulumi.CustomResource:
        """Declare the secrets. For Oxide's internal use."""
        is_restored = bool(config.backup.restore_from)
        secrets = talos.machine.Secrets(
            self.pulumi_resource_name,
            talos_version=contract,
            opts=self.child_options(
                protect=config.deletion_protection or self._is_protected,
                import_=config.backup.secrets_file,
                hooks=unless_running(self, config.cluster_name, is_restored=is_restored),
                # If `talos_version` were lowered, the Talos provider would replace every CA.
                ignore_changes=["talos_version"],
                additional_secret_outputs=["machineSecrets", "clientConfiguration"],
            ),
        )
        unknown_if_skipped(secrets, "machine_secrets", "client_configuration")
        self.machine_secrets = pulumi.Output.secret(
            required(secrets.machine_secrets, "machine secrets")
        )
        self.client_configuration = pulumi.Output.secret(secrets.client_configuration)
        self.register_outputs(
            {
                "machine_secrets": self.machine_secrets,
                "client_configuration": self.client_configuration,
            }
        )
        return cast(pulumi.CustomResource, secrets)
