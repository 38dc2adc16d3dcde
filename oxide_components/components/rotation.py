"""
Declares the resources that rotate the CAs. Only clusters with `credentials.generation` above 1 have
them.
"""

import json
from collections.abc import Callable, Sequence
from typing import Any

import pulumi

from oxide_components.cluster.identity import ClusterIdentity
from oxide_components.engine.component import apply_all, unknown_if_skipped
from oxide_components.engine.dependencies import waits_for, without_dependencies
from oxide_components.engine.properties import as_resolved
from oxide_components.engine.scope import Scope
from oxide_components.facts.rotation import Stage
from oxide_components.rotation.authorities import Authorities, AuthoritiesProps, first_keyring
from oxide_components.rotation.rotation_pass import RotationPass, RotationPassProps
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.talos.keyring import AUTHORITIES, Keyring
from oxide_components.talos.provider_functions import ClientConfiguration, MachineSecrets

from .talos_secrets import TalosSecrets


class Rotation:
    """Declares the rotated CAs, and holds the secrets that nodes and clients get in this run."""

    machine_secrets: pulumi.Output[MachineSecrets]
    client_configuration: pulumi.Output[ClientConfiguration]

    def __init__(
        self,
        config: ClusterConfig,
        identity: ClusterIdentity,
        secrets: TalosSecrets,
        scope: Scope,
    ) -> None:
        self._scope, original = scope, secrets.machine_secrets
        first = _or_none(identity.first_generation).apply(lambda found: int(found or 1))
        self._props = props = AuthoritiesProps(
            cluster_name=config.cluster_name,
            generation=config.credentials.generation,
            first_generation=as_resolved(first),
            original=as_resolved(original.apply(_authorities_of)),
        )
        # The dependency keeps the other secrets in the state as long as these keys.
        options = scope.options(depends_on=[identity, secrets], protect=config.deletion_protection)
        self._authorities = Authorities(scope.name("authorities"), props, options)
        self._keyring = _keyring_of(self._authorities, props)
        self.machine_secrets = self._rotated(Keyring.machine_secrets, original)
        self.client_configuration = self._rotated(
            lambda keys, _: keys.client_configuration(), secrets.client_configuration
        )

    def _rotated(
        self, function: Callable[[Keyring, Any], Any], original: pulumi.Output[Any]
    ) -> pulumi.Output[Any]:
        """Depend on the keys only if they exist: a skipped resource makes functions unknown."""
        return without_dependencies(self._keyring).apply(
            lambda keys: apply_all(function, self._keyring, original) if keys else original
        )

    def secrets_after(self, nodes: Sequence[pulumi.Resource]) -> pulumi.Output[MachineSecrets]:
        """
        Return the machine secrets for pools in other programs. They resolve late, so that those
        pools do not start a rotation step before this program's nodes have finished it.
        """
        if pulumi.runtime.is_dry_run():
            # The wait would make them unknown.
            return self.machine_secrets
        return apply_all(lambda found, *_: found, self.machine_secrets, *waits_for(nodes))

    def finish(
        self,
        kubeconfig: pulumi.Output[str],
        after: Sequence[pulumi.Resource],
        pools: pulumi.Output[Sequence[pulumi.Resource]],
    ) -> pulumi.Resource:
        """
        Declare the resource that completes this run's rotation step. It waits for all resources
        that store credentials.
        """
        stage = self._keyring.apply(lambda keys: str(keys.stage if keys else Stage()))
        # The dependency keeps the keys in the state if a destroy is refused.
        earlier = pools.apply(lambda others: [self._authorities, *waits_for([*after, *others])])
        return RotationPass(
            self._scope.name("rotation-pass"),
            RotationPassProps(
                cluster_name=self._props.cluster_name,
                kubeconfig=as_resolved(kubeconfig),
                generation=self._props.generation,
                first_generation=self._props.first_generation,
                stage=as_resolved(pulumi.Output.unsecret(stage)),
            ),
            self._scope.options(depends_on=earlier),
        )


def _keyring_of(authorities: Authorities, props: AuthoritiesProps) -> pulumi.Output[Keyring | None]:
    """Return the keys of this run (secret). None if `--target` skips the start of the rotation."""
    or_none = authorities.keyring
    unknown_if_skipped(authorities, "keyring")
    text: pulumi.Output[Any]
    if pulumi.runtime.is_dry_run():
        # With keys of its own, the first preview still has credentials for its checks.
        text = apply_all(
            lambda known, *given: known or first_keyring(props.generation, *given),
            _or_none(or_none),
            props.first_generation,
            props.original,
        )
    else:
        # A cluster that starts above generation 1 has no CAs without this resource.
        text = apply_all(
            lambda first: or_none if first == 1 else authorities.keyring, props.first_generation
        )
    return pulumi.Output.secret(text.apply(lambda found: Keyring.load(found) if found else None))


def _or_none(output: pulumi.Output[Any]) -> pulumi.Output[Any]:
    """Replace an unknown value with None. In a preview, a missing output also counts as unknown."""
    return pulumi.Output.from_input(output.future())


def _authorities_of(secrets: MachineSecrets) -> str:
    return json.dumps({name: dict(secrets["certs"][name]) for name in AUTHORITIES}, sort_keys=True)
