"""
Keeps the kubeconfig of a program's Kubernetes providers known in a preview.

A new control plane, a new load balancer or a renewal makes the kubeconfig unknown. Pulumi would
then compare no object, and show every object of a chart as deleted. The update itself always gets
the new kubeconfig.
"""

import asyncio
from typing import Any, Literal

import pulumi

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.clients.kubernetes.kubeconfig import has_same_target
from oxide_components.cluster.state.in_program import State, recorded_state
from oxide_components.common.facts.naming import KUBERNETES_PROVIDER
from oxide_components.common.mocked import is_offline
from oxide_components.engine.component import secret_after
from oxide_components.errors import OxideError

OutputName = Literal["kubeconfig", "provider_kubeconfig"]


def known_in_preview(
    plane: pulumi.Resource, output: OutputName, value: pulumi.Output[str], gate: pulumi.Resource
) -> pulumi.Output[str]:
    """Replace an unknown `value` with the `ControlPlane`'s recorded `output`, if that works."""
    if not pulumi.runtime.is_dry_run() or is_offline():
        return value

    async def previewed() -> Any:
        if await value.is_known():
            return value
        state = await recorded_state()
        recorded = state.get(str(await plane.urn.future()), {}).get("outputs", {}).get(output)
        if not recorded or not _is_needed(state, output, recorded):
            return value
        # A chart fails the preview if its cluster does not answer, which would block a repair.
        if not await asyncio.to_thread(_is_ready, recorded):
            return value
        return secret_after([gate], recorded)

    return pulumi.Output.secret(previewed())


def _is_needed(state: State, output: OutputName, recorded: str) -> bool:
    """Other consumers of a kubeconfig are better served by an unknown one, which shows a change."""
    own = [resource for urn, resource in state.items() if "oxide:index:" not in urn]
    if output == "provider_kubeconfig":
        return any(resource["type"].startswith("kubernetes:") for resource in own)
    providers = [resource for resource in own if resource["type"] == KUBERNETES_PROVIDER]
    return any(
        has_same_target(provider["outputs"].get("kubeconfig", ""), recorded)
        for provider in providers
    )


def _is_ready(kubeconfig: str) -> bool:
    try:
        api = KubernetesApi(kubeconfig, QUICK_API_TIMEOUT)
        return api.not_ready_reason(api.servers[0]) is None
    except OxideError:
        return False
