"""
Declares the resources that rotate a cluster's CAs. They exist only if the setting
`credentials.generation` is above 1.
"""

import json
from collections.abc import Callable, Sequence
from typing import Any

import pulumi

from oxide_components.cluster.access import ClusterAccess
from oxide_components.cluster.hetzner.ownership import stack_label
from oxide_components.cluster.rotation.keyring import AUTHORITIES, Keyring
from oxide_components.common.facts.rotation import Stage
from oxide_components.components.machine_config.provider_functions import (
    ClientConfiguration,
    MachineSecrets,
)
from oxide_components.components.talos_secrets import TalosSecrets
from oxide_components.engine.component import apply_all, none_if_unknown, unknown_if_skipped
from oxide_components.engine.dependencies import waits_for, without_dependencies
from oxide_components.engine.properties import cast_input
from oxide_components.engine.scope import Scope
from oxide_components.provider.identity.cluster_identity import ClusterIdentity
from oxide_components.settings.cluster_config import ClusterConfig
lazy from oxide_components.cluster.rotation.end_of_pass import RotationPassProps
lazy from oxide_components.cluster.rotation.next_pass import AuthoritiesProps, first_keyring
lazy from oxide_components.provider.rotation.authorities import Authorities
lazy from oxide_components.provider.rotation.rotation_pass import RotationPass


class Rotation:
    """
    Declares the `Authorities` resource, which stores the rotated CAs.

    `machine_secrets` and `client_configuration` are the credentials that nodes and clients get in
    this run. They reflect the current step of the rotation.
    """

    machine_secrets: pulumi.Output[MachineSecrets]
    client_configuration: pulumi.Output[ClientConfiguration]

    def __init__(
        self,
        config: ClusterConfig,
        identity: ClusterIdentity,
        secrets: TalosSecrets,
        scope: Scope,
        *,
        protect: bool,
    ) -> None:
        self._scope = scope
        original = secrets.machine_secrets
        recorded = without_dependencies(none_if_unknown(identity.first_generation))
        first = recorded.apply(lambda generation: int(generation or 1))
        self._props = props = AuthoritiesProps(
            cluster_name=config.cluster_name,
            has_private_access=config.has_private_access,
            generation=config.credentials.generation,
            first_generation=cast_input(first),
            original=cast_input(original.apply(_authorities_of)),
        )
        # Depend on `secrets`, so that Pulumi keeps the original machine secrets in the state for as
        # long as the rotated CAs exist.
        options = scope.options(depends_on=[identity, secrets], protect=protect)
        self._authorities = Authorities(scope.name("authorities"), props, options)
        self._keyring = _keyring_of(self._authorities, props)
        self.machine_secrets = self._rotated(Keyring.machine_secrets, original)
        self.client_configuration = self._rotated(
            lambda keys, _: keys.client_configuration(), secrets.client_configuration
        )

    def _rotated(
        self, function: Callable[[Keyring, Any], Any], original: pulumi.Output[Any]
    ) -> pulumi.Output[Any]:
        """
        Return `function(keyring, original)`, where `keyring` has the rotated CAs.

        If `--target` has skipped the resource that creates these CAs, return `original` without a
        dependency on that resource. Pulumi would not run an invoke whose arguments depend on a
        skipped resource, and its result would be unknown.
        """
        return without_dependencies(self._keyring).apply(
            lambda keys: apply_all(function, self._keyring, original) if keys else original
        )

    def secrets_after(self, nodes: Sequence[pulumi.Resource]) -> pulumi.Output[MachineSecrets]:
        """
        Return the machine secrets for the cluster's `join` output, which worker pools in other
        programs read.

        Outside a preview, the output resolves only when the resources in `nodes` have finished.
        Those pools therefore cannot start a step of the CA rotation before this program's nodes
        have completed it.
        """
        if pulumi.runtime.is_dry_run():
            # In a preview, waiting for the nodes would make the secrets unknown.
            return self.machine_secrets
        return apply_all(lambda secrets, *_: secrets, self.machine_secrets, *waits_for(nodes))

    def finish(
        self,
        cluster: ClusterAccess,
        nodes: Sequence[pulumi.Input[str]],
        after: Sequence[pulumi.Resource],
        pools: pulumi.Output[Sequence[pulumi.Resource]],
    ) -> pulumi.Resource:
        """
        Declare the `RotationPass` resource. A CA rotation has several steps, and this resource
        completes the step of the current run.

        It waits for the resources in `after` and `pools`, so that every resource that stores
        credentials has been updated first.
        """
        stage = self._keyring.apply(lambda keys: str(keys.stage if keys else Stage()))
        # `DestroyGuard` depends on the result. The dependency on `Authorities` therefore keeps the
        # CA keys in the state if the guard blocks a destroy.
        earlier = pools.apply(lambda others: [self._authorities, *waits_for([*after, *others])])
        return RotationPass(
            self._scope.name("rotation-pass"),
            RotationPassProps(
                cluster_name=self._props.cluster_name,
                control_planes=cluster.control_planes,
                kubeconfig=cluster.kubeconfig,
                talosconfig=cluster.talosconfig,
                nodes=[cast_input(name) for name in nodes],
                stack=stack_label(),
                generation=self._props.generation,
                first_generation=self._props.first_generation,
                stage=cast_input(pulumi.Output.unsecret(stage)),
            ),
            self._scope.options(depends_on=earlier),
        )


def _keyring_of(authorities: Authorities, props: AuthoritiesProps) -> pulumi.Output[Keyring | None]:
    """
    Return the CAs and keys that this run uses, as a secret output.

    The value is None if the cluster still has its original CAs and `--target` skips the creation of
    `authorities`.
    """
    or_none = none_if_unknown(authorities.keyring)
    unknown_if_skipped(authorities, "keyring")
    text: pulumi.Output[Any]
    if pulumi.runtime.is_dry_run():
        # Before the resource exists, generate temporary CAs, so that the preview has credentials
        # for its checks.
        text = apply_all(
            lambda known, *args: known or first_keyring(props.generation, *args),
            without_dependencies(or_none),
            props.first_generation,
            props.original,
        )
    else:
        # If the resource is skipped, a cluster created at generation 1 gets None and keeps its
        # original CAs. A cluster created at a higher generation has no other CAs, so its value must
        # be unknown.
        text = apply_all(
            lambda first: or_none if first == 1 else authorities.keyring, props.first_generation
        )
    return pulumi.Output.secret(text.apply(lambda keys: Keyring.load(keys) if keys else None))


def _authorities_of(secrets: MachineSecrets) -> str:
    return json.dumps({name: dict(secrets["certs"][name]) for name in AUTHORITIES}, sort_keys=True)
