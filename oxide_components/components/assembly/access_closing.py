"""Declares the last step of the switch to `api.access: private`."""

import asyncio
from collections.abc import Awaitable, Mapping, Sequence

import pulumi

from oxide_components.clients.kubernetes.kubeconfig import credentials, is_for_cluster, server_url
from oxide_components.cluster.state.in_program import recorded_state
from oxide_components.cluster.state.records import KubernetesProviderRecord
from oxide_components.common.formats.urns import is_in_oxide
from oxide_components.engine.component import apply_all, none_if_unknown
from oxide_components.engine.dependencies import waits_for
from oxide_components.engine.properties import cast_input
from oxide_components.provider.access_closing import AccessClosing, AccessClosingProps

from .context import Assembly


def declare_access_closing(
    cluster: Assembly, after: Sequence[pulumi.Resource]
) -> list[pulumi.Resource]:
    if not cluster.config.has_private_access:
        return []
    plane = cluster.control_plane
    # Start now, so that the state is read before this update changes a provider.
    task: Awaitable[dict[str, str]] = asyncio.ensure_future(
        _provider_urls(cluster.config.cluster_name)
    )
    urls: pulumi.Output[dict[str, str]] = pulumi.Output.from_input(task)
    hosts = [cluster.shared.get("api_hostname"), *(node.public_address for node in plane.endpoints)]
    providers = apply_all(_public_providers, urls, *map(_known, hosts))
    props = AccessClosingProps(
        cluster_name=cluster.config.cluster_name,
        control_planes=plane.endpoints,
        kubeconfig=cast_input(plane.kubeconfig),
        talosconfig=cast_input(plane.talosconfig),
        public_providers=cast_input(providers),
    )
    options = cluster.scope.options(depends_on=waits_for(after))
    return [AccessClosing(cluster.scope.name("access-closing"), props, options)]


def _known(host: pulumi.Input[str | None]) -> pulumi.Output[str | None]:
    """No provider has used the address of a control plane that is yet to be created."""
    return none_if_unknown(pulumi.Output.from_input(host))


async def _provider_urls(cluster_name: str) -> dict[str, str]:
    """Return the recorded API address of each of the program's providers for this cluster."""
    return {
        provider.name: credentials(provider.kubeconfig).servers[0]
        for provider in (await recorded_state()).of(KubernetesProviderRecord)
        if not is_in_oxide(provider.urn) and is_for_cluster(provider.kubeconfig, cluster_name)
    }


def _public_providers(urls: Mapping[str, str], *public_hosts: str | None) -> list[str]:
    public_urls = {server_url(host) for host in public_hosts if host}
    return sorted(name for name, url in urls.items() if url in public_urls)
