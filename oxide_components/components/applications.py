"""The Kubernetes provider and the resource options for a program's own objects and charts."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

import pulumi
import pulumi_kubernetes as kubernetes

from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.clients.kubernetes.kubeconfig import is_for_cluster, with_server
from oxide_components.common.mocked import is_offline
from oxide_components.engine.dependencies import without_dependencies
from oxide_components.engine.scope import Scope
from oxide_components.provider.bootstrap.api_gate import ApiGate
lazy from oxide_components.cluster.bootstrap.fail_over import first_ready
lazy from oxide_components.cluster.state.in_program import recorded_state
lazy from oxide_components.cluster.state.records import KubernetesProviderRecord

lazy from .guards.unsettled_restore import unless_unsettled


@dataclass(kw_only=True)
class Applications:
    """
    Declares a Kubernetes provider when the program first asks for `options`.

    Oxide's own provider would not do: it takes over fields by force, and connects before the nodes
    are updated. It also adopts existing objects: a renamed resource would adopt its own object,
    which Pulumi then deletes under the old name.
    """

    cluster_name: str
    scope: Scope
    kubeconfig: pulumi.Output[str]
    has_checked_address: pulumi.Output[bool] | None
    gate: ApiGate
    account: Account
    identity: pulumi.Resource
    updates: Sequence[pulumi.Resource]
    """The last resources that can restart an API server."""
    last: pulumi.Resource
    """The resource that depends on the whole cluster."""

    def options(self) -> pulumi.ResourceOptions:
        return pulumi.ResourceOptions(
            provider=self._provider,
            depends_on=[self.last],
            deleted_with=self.identity,
            hooks=self._hooks,
        )

    @cached_property
    def _hooks(self) -> pulumi.ResourceHookBinding:
        return unless_unsettled(self.gate, self.cluster_name, self.kubeconfig, self.account)

    @cached_property
    def _provider(self) -> Any:
        server: pulumi.Output[str] = pulumi.Output.from_input(self._ready_server())
        kubeconfig = pulumi.Output.all(without_dependencies(self.kubeconfig), server)
        identifier: pulumi.Output[str] = pulumi.Output.from_input(self._identifier())
        return kubernetes.Provider(
            self.scope.name("applications"),
            kubeconfig=kubeconfig.apply(lambda values: with_server(*values)),
            cluster_identifier=identifier,
            # For a later refresh during an outage. See `cluster/bootstrap/fail_over`.
            skip_update_unreachable=server.apply(bool),
            opts=self.scope.options(ignore_changes=["clusterIdentifier"]),
        )

    async def _ready_server(self) -> str:
        """
        Wait for the cluster's update, and return the URL of a ready API server to fail over to.

        The choice of `ApiGate` is preferred, but can be outdated: `--target` skips that resource.
        """
        for resource in self.updates:
            await resource.urn.future()
        kubeconfig = await self.kubeconfig.future()
        can_fail_over = self.has_checked_address and await self.has_checked_address.future()
        if not kubeconfig or not can_fail_over or is_offline():
            return ""
        api = KubernetesApi(kubeconfig, QUICK_API_TIMEOUT)
        return await asyncio.to_thread(first_ready, api, api.servers)

    async def _identifier(self) -> str:
        """
        Return the identifier of the program's own provider for this cluster, or the cluster's name.

        Pulumi replaces every object that moves to a provider with a different identifier.
        """
        state = await recorded_state()
        for provider in state.of(KubernetesProviderRecord):
            if provider.identifier is None or provider.identifier == self.cluster_name:
                continue
            if is_for_cluster(provider.kubeconfig, self.cluster_name):
                return provider.identifier
        return self.cluster_name
