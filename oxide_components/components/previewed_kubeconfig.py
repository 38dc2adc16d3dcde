"""
Keeps the kubeconfig of a program's Kubernetes providers known in a preview.

A new control plane, a new load balancer or a renewal makes the kubeconfig unknown. Pulumi would
then compare no object, and show every object of a chart as deleted. The update itself always gets
the new kubeconfig.
"""

import asyncio
from typing import Any

import pulumi

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.clients.kubernetes.kubeconfig import has_same_target
from oxide_components.cluster.state.in_program import recorded_state
from oxide_components.cluster.state.records import KubeconfigOutput, KubernetesProviderRecord
from oxide_components.cluster.state.state import State
from oxide_components.common.formats.urns import is_in_oxide
from oxide_components.common.mocked import is_offline
from oxide_components.engine.component import secret_after
from oxide_components.errors import OxideError


def known_in_preview(
    plane: pulumi.Resource,
    output: KubeconfigOutput,
    value: pulumi.Output[str],
    gate: pulumi.Resource,
) -> pulumi.Output[str]:
    """Replace an unknown `value` with the `ControlPlane`'s recorded `output`, if that works."""
    if not pulumi.runtime.is_dry_run() or is_offline():
        return value

    async def previewed() -> Any:
        if await value.is_known():
            return value
        state = await recorded_state()
        recorded = state.component(str(await plane.urn.future())).kubeconfig(output)
        if not recorded or not _is_needed(state, output, recorded):
            return value
        # A chart fails the preview if its cluster does not answer, which would block a repair.
        if not await asyncio.to_thread(_is_ready, recorded):
            return value
        return secret_after([gate], recorded)

    return pulumi.Output.secret(previewed())


def _is_needed(state: State, output: KubeconfigOutput, recorded: str) -> bool:
    """Other consumers of a kubeconfig are better served by an unknown one, which shows a change."""
    if output == "provider_kubeconfig":
        own = (resource for resource in state.resources if not is_in_oxide(resource.urn))
        return any(resource.type.startswith("kubernetes:") for resource in own)
    return any(
        has_same_target(provider.kubeconfig, recorded)
        for provider in state.of(KubernetesProviderRecord)
        if not is_in_oxide(provider.urn)
    )


def _is_ready(kubeconfig: str) -> bool:
    try:
        api = KubernetesApi(kubeconfig, QUICK_API_TIMEOUT)
        return api.not_ready_reason(api.servers[0]) is None
    except OxideError:
        return False
