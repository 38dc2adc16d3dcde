"""
Keeps Pulumi from replacing the objects of a program's own Kubernetes provider.

The provider takes a kubeconfig with a new address or CA for another cluster, unless its
`clusterIdentifier` is the same before and after the update. Adding or removing the identifier
replaces nothing only if the kubeconfig stays. Changing it always replaces. `_Step` is the
resulting protocol.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any

import pulumi
from pulumi.runtime import get_root_resource

from oxide_components.clients.kubernetes.kubeconfig import (
    has_same_target,
    is_for_cluster,
    trusts_ca_of,
)
from oxide_components.cluster.state.in_program import recorded_state
from oxide_components.cluster.state.records import (
    AuthoritiesRecord,
    IdentityRecord,
    KubeconfigOutput,
    KubernetesProviderRecord,
)
from oxide_components.cluster.state.state import State
from oxide_components.common.facts.naming import KUBERNETES_PROVIDER
from oxide_components.engine.component import secret_after
from oxide_components.errors import listed

_IDENTIFIER = "clusterIdentifier"


@dataclass(frozen=True, kw_only=True)
class GuardedCluster:
    name: str
    kubeconfig: pulumi.Output[str]
    gate: pulumi.Resource
    """The `ApiGate`, on which every kubeconfig of the cluster depends."""

    async def owns(self, kubeconfig: str) -> bool:
        own = await self.kubeconfig.future()
        return is_for_cluster(kubeconfig, self.name) or trusts_ca_of(kubeconfig, own or "")


@dataclass(frozen=True)
class _ProviderInputs:
    kubeconfig: pulumi.Output[str]
    identifier: pulumi.Input[str] | None


class _Step(Enum):
    """What one update does to a provider. The first two steps keep its previous kubeconfig."""

    REMOVE_IDENTIFIER = auto()
    ADD_IDENTIFIER = auto()
    USE_KUBECONFIG = auto()


class ProviderGuard:
    """Gives the Kubernetes providers of a cluster an identifier, by default the cluster's name."""

    def __init__(self) -> None:
        self._cluster: GuardedCluster | None = None
        self._is_watching = False
        self._given_out = ""

    def watch(self) -> None:
        """Inspect the Kubernetes providers that a Python program declares from now on."""
        if get_root_resource() is not None:
            pulumi.runtime.register_stack_transformation(self._transformed)
            self._is_watching = True

    def guard(self, cluster: GuardedCluster) -> None:
        self._cluster = cluster

    def for_program(
        self,
        plane: pulumi.Resource,
        cluster: GuardedCluster,
        output: KubeconfigOutput,
        value: pulumi.Output[str],
    ) -> pulumi.Output[str]:
        """Return the kubeconfig to give to the program as this `output` of the `ControlPlane`."""
        held: pulumi.Output[str] = pulumi.Output.secret(self._held(plane, cluster, output, value))
        return held.apply(self._remembered)

    def _remembered(self, kubeconfig: str) -> str:
        self._given_out = kubeconfig
        return kubeconfig

    async def _held(
        self,
        plane: pulumi.Resource,
        cluster: GuardedCluster,
        output: KubeconfigOutput,
        value: pulumi.Output[str],
    ) -> Any:
        """Keep the previous kubeconfig while a provider that `watch` cannot see relies on it."""
        urn = str(await plane.urn.future())
        if self._sees_all_providers(urn):
            return value
        state = await recorded_state()
        previous = state.component(urn).kubeconfig(output)
        providers = _unidentified_providers(state, previous)
        wanted = await value.future()
        if not providers or has_same_target(previous, wanted or ""):
            return value
        if wanted:
            pulumi.log.warn(
                f"the {output} of {cluster.name} keeps its previous address and credentials, "
                "because Pulumi would replace all objects of the Kubernetes provider "
                f"{listed(providers)}. Set its cluster identifier to {cluster.name}, and run "
                "`pulumi up` twice"
            )
        return secret_after([cluster.gate], previous)

    async def refuse_rotation(self, plane: pulumi.Resource, name: str, generation: int) -> None:
        """Raise if a CA rotation would start while a kubeconfig has to keep the old CA."""
        urn = str(await plane.urn.future())
        if self._sees_all_providers(urn):
            return
        state = await recorded_state()
        current = _recorded_generation(state, name)
        recorded = state.component(urn)
        providers = {
            *_unidentified_providers(state, recorded.kubeconfig("kubeconfig")),
            *_unidentified_providers(state, recorded.kubeconfig("provider_kubeconfig")),
        }
        if providers and generation > current:
            raise pulumi.RunError(
                f"credentials.generation: {generation}: the CA rotation cannot start, because "
                "Pulumi would replace all objects of the Kubernetes provider "
                f"{listed(sorted(providers))}. Set its cluster identifier to {name}, and run "
                f"`pulumi up` with generation {current}. Then increase the generation"
            )

    def _sees_all_providers(self, plane_urn: str) -> bool:
        """`watch` misses those in another language, or in a component that contains the cluster."""
        is_top_level = plane_urn.split("::")[2].startswith(("oxide:index:", "pulumi:pulumi:Stack"))
        return self._is_watching and is_top_level

    def _recognizes(self, kubeconfig: object) -> bool:
        """
        Return whether a plain value, such as that in an `apply`, is a kubeconfig of the cluster.

        This must not wait for the cluster, which may depend on a provider of another cluster.
        """
        if not (self._cluster and isinstance(kubeconfig, str)):
            return False
        has_name = is_for_cluster(kubeconfig, self._cluster.name)
        return has_name or trusts_ca_of(kubeconfig, self._given_out)

    def _transformed(
        self, args: pulumi.ResourceTransformationArgs
    ) -> pulumi.ResourceTransformationResult | None:
        if args.type_ != KUBERNETES_PROVIDER or _IDENTIFIER in (args.opts.ignore_changes or ()):
            return None
        props: Any = args.props if isinstance(args.props, Mapping) else vars(args.props)
        is_plain = self._recognizes(props.get("kubeconfig"))
        if not (is_plain or isinstance(props.get("kubeconfig"), pulumi.Output)):
            return None
        output = pulumi.Output.from_input(props["kubeconfig"])
        given = _ProviderInputs(output, props.get("cluster_identifier"))
        safe: pulumi.Output[Any] = pulumi.Output.from_input(self._inputs(args, given, is_plain))
        props["kubeconfig"] = safe.apply(lambda inputs: inputs.kubeconfig)
        props["cluster_identifier"] = safe.apply(lambda inputs: inputs.identifier)
        return pulumi.ResourceTransformationResult(args.props, args.opts)

    async def _inputs(
        self, args: pulumi.ResourceTransformationArgs, given: _ProviderInputs, is_plain: bool
    ) -> _ProviderInputs:
        """Return the inputs with which this update does not replace the provider."""
        sources = await given.kubeconfig.resources()
        wanted = await given.kubeconfig.future()
        cluster = self._cluster
        if not cluster or not (is_plain or cluster.gate in sources):
            return given
        if wanted and not await cluster.owns(wanted):
            return given
        chosen = pulumi.Output.from_input(given.identifier)
        identifier = chosen.apply(lambda text: text or cluster.name)
        urn = await pulumi.create_urn(args.name, args.type_, args.opts.parent).future()
        recorded = (await recorded_state()).get(urn, KubernetesProviderRecord)
        previous = recorded.kubeconfig if recorded else ""
        step = await _next_step(cluster, recorded, await identifier.future())
        if step == _Step.USE_KUBECONFIG:
            return _ProviderInputs(given.kubeconfig, identifier)
        if step == _Step.REMOVE_IDENTIFIER or wanted not in (None, previous):
            pulumi.log.warn(
                f"the Kubernetes provider {args.name} gets its new settings in two updates, so "
                "that Pulumi does not replace its objects. Run `pulumi up` once more after this one"
            )
        kept = secret_after([*sources], previous)
        return _ProviderInputs(kept, identifier if step == _Step.ADD_IDENTIFIER else None)


async def _next_step(
    cluster: GuardedCluster, recorded: KubernetesProviderRecord | None, identifier: str | None
) -> _Step:
    if recorded is None or recorded.identifier == identifier:
        return _Step.USE_KUBECONFIG
    if not await cluster.owns(recorded.kubeconfig):
        # The provider was for another cluster, so its objects must be replaced.
        return _Step.USE_KUBECONFIG
    return _Step.ADD_IDENTIFIER if recorded.identifier is None else _Step.REMOVE_IDENTIFIER


def _recorded_generation(state: State, cluster_name: str) -> int:
    records: list[IdentityRecord | AuthoritiesRecord] = [
        *state.of(IdentityRecord),
        *state.of(AuthoritiesRecord),
    ]
    generations = (record.generation for record in records if record.cluster_name == cluster_name)
    return int(max(generations, default=1))


def _unidentified_providers(state: State, kubeconfig: str) -> list[str]:
    """Return the names of the providers that use this kubeconfig without an identifier."""
    return [
        provider.name
        for provider in state.of(KubernetesProviderRecord)
        if provider.identifier is None and has_same_target(provider.kubeconfig, kubeconfig)
    ]
