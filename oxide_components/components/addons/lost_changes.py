"""
Inputs that change when a refresh finds that the cluster may lack what the state records as applied.

The resource that records this is one of the kubeconfig's dependencies. A preview treats its unset
outputs as unknown, and `future` turns that into None.
"""

from typing import Any

import pulumi

from oxide_components.clients.kubernetes.helm_history import KnowsReleases


def restore_count(kubeconfig: pulumi.Input[str]) -> pulumi.Output[Any]:
    """Return a number that increases with the first refresh after each restore. None at first."""
    return pulumi.Output.from_input(_restore_count(kubeconfig))


async def release_description(release: str, kubeconfig: pulumi.Input[str]) -> Any:
    """
    Return a release description that changes after an incomplete or manual revision, or a restore.

    The Kubernetes provider's refresh records the values of a pending or failed revision as applied,
    and misses added and removed keys. It does not read the description, so a new description makes
    it upgrade the release again.
    """
    recorder = await _recorder(kubeconfig)
    if recorder is None:
        return None
    notes = []
    incomplete = await recorder.incomplete_releases.future() or {}
    if release in incomplete:
        notes.append(f"Last incomplete: {incomplete[release]}")
    if count := await _restore_count(kubeconfig):
        notes.append(f"After restore {count}")
    return ". ".join(["Applied by Pulumi", *notes]) if notes else None


async def _restore_count(kubeconfig: pulumi.Input[str]) -> int | None:
    recorder = await _recorder(kubeconfig)
    count = await recorder.refreshed_restores.future() if recorder else None
    return int(count) if count else None


async def _recorder(kubeconfig: pulumi.Input[str]) -> KnowsReleases | None:
    resources = await pulumi.Output.from_input(kubeconfig).resources()
    return next((entry for entry in resources if isinstance(entry, KnowsReleases)), None)
