"""
Keeps Pulumi from replacing the objects of a program's own Kubernetes provider.

The provider takes a kubeconfig with a new address or CA for another cluster, unless its
`clusterIdentifier` is the same before and after the update. Adding or removing the identifier
replaces nothing only if the kubeconfig stays. Changing it always replaces.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import pulumi
from pulumi.runtime import get_root_resource

from oxide_components.clients.kubernetes.kubeconfig import (
    has_same_target,
    is_for_cluster,
    trusts_ca_of,
)
from oxide_components.cluster.state.in_program import State, recorded_state
from oxide_components.common.facts.naming import KUBERNETES_PROVIDER
from oxide_components.common.mocked import is_offline
from oxide_components.engine.component import secret_after
from oxide_components.errors import listed
from oxide_components.provider.identity.cluster_identity import ClusterIdentity
from oxide_components.provider.rotation.authorities import Authorities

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
        output: str,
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
        output: str,
        value: pulumi.Output[str],
    ) -> Any:
        """Keep the previous kubeconfig while a provider that `watch` cannot see relies on it."""
        urn = str(await plane.urn.future())
        if self._sees_all_providers(urn):
            return value
        state = await _state()
        previous = _outputs(state, urn).get(output, "")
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
        state = await _state()
        current = _recorded_generation(state, name)
        providers = {
            provider
            for output in ("kubeconfig", "provider_kubeconfig")
            for provider in _unidentified_providers(state, _outputs(state, urn).get(output, ""))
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
        recorded = _outputs(await _state(), str(urn))
        previous = recorded.get("kubeconfig", "")
        has_identifier = recorded.get(_IDENTIFIER) == await identifier.future()
        if has_identifier or not await cluster.owns(previous):
            return _ProviderInputs(given.kubeconfig, identifier)
        if _IDENTIFIER in recorded or wanted not in (None, previous):
            pulumi.log.warn(
                f"the Kubernetes provider {args.name} gets its new settings in two updates, so "
                "that Pulumi does not replace its objects. Run `pulumi up` once more after this one"
            )
        # This update removes a different identifier, and the next adds the new one.
        next_identifier = None if _IDENTIFIER in recorded else identifier
        return _ProviderInputs(secret_after([*sources], previous), next_identifier)


async def _state() -> State:
    return {} if is_offline() else await recorded_state()


def _outputs(state: State, urn: str) -> Mapping[str, Any]:
    outputs: Mapping[str, Any] = state[urn]["outputs"] if urn in state else {}
    return outputs


def _recorded_generation(state: State, cluster_name: str) -> int:
    generations = [
        int(resource["outputs"].get("generation") or 1)
        for resource in state.values()
        if resource["type"] in (ClusterIdentity.type_token, Authorities.type_token)
        and resource["outputs"].get("cluster_name") == cluster_name
    ]
    return max(generations, default=1)


def _unidentified_providers(state: State, kubeconfig: str) -> list[str]:
    """Return the names of the providers that use this kubeconfig without an identifier."""
    return [
        urn.rpartition("::")[2]
        for urn, resource in state.items()
        if resource["type"] == KUBERNETES_PROVIDER
        and _IDENTIFIER not in resource["outputs"]
        and has_same_target(resource["outputs"].get("kubeconfig", ""), kubeconfig)
    ]
