"""A Helm release as all add-ons are installed."""

import asyncio
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from functools import partial
from types import MappingProxyType
from typing import Any

import pulumi
import pulumi_kubernetes as kubernetes

from oxide_components.engine.component import with_run_error
from oxide_components.engine.orphans import end_orphans
from oxide_components.errors import OxideError, without_credentials
from oxide_components.settings.checks.helm_values import weaknesses

from .api import LOOK_UP_TIMEOUT, KubernetesApi
from .helm_history import NAMESPACE, HelmHistory

RELEASE_TIMEOUT = 900
"""Seconds that Helm may wait for an add-on's pods: nodes pull images first."""


def helm_release(
    logical_name: str,
    *,
    name: str,
    version: pulumi.Input[str],
    chart: pulumi.Input[str],
    repository: pulumi.Input[str] | None,
    values: pulumi.Input[Mapping[str, Any]],
    kubeconfig: pulumi.Input[str] | None,
    opts: pulumi.ResourceOptions,
    timeout: int = RELEASE_TIMEOUT,
    max_history: int = 5,
    skip_await: bool = False,
    shared_secrets: Mapping[str, bool] = MappingProxyType({}),
    take_ownership: bool = False,
) -> kubernetes.helm.v3.Release:
    """
    Declare one release in kube-system.

    Args:
        name: The release's own name. An explicit one keeps Helm's history apart from Pulumi's autonaming.
        repository: None where the chart is a path or an oci:// address.
        kubeconfig: Access to the cluster, with which a killed operation of Helm is cleared away first. None: Helm then refuses to continue.
        timeout: Seconds that Helm may wait for its pods, and that an operation which others have begun is left alone.
        shared_secrets: Secrets that Helm or a program in the cluster writes, depending on the values: see `HelmHistory.share`.
        take_ownership: Take over objects of the chart that the cluster has from elsewhere. Read at creation only.
    """

    def checked(found: Mapping[str, Any]) -> pulumi.Input[Mapping[str, Any]]:
        """The values, once it is known that none of them newly undoes a protection."""
        if kubeconfig is None or not any(weaknesses(name, found)):
            return found
        # Only now, because a preview knows no values that wait for a cluster's credentials.
        refuse = with_run_error(partial(_refuse_new_weaknesses, name, found))
        return pulumi.Output.from_input(kubeconfig).apply(refuse)

    def before_upgrade(history: HelmHistory) -> list[str]:
        history.share(shared_secrets)
        return history.clear_for_upgrade(datetime.now(UTC), timedelta(seconds=timeout), end_orphans)

    def hook(moment: str, clear: Callable[[HelmHistory], list[str]]) -> pulumi.ResourceHook:
        """Clears killed operations out of the history, right before Helm is asked. It never runs in a preview."""

        async def run(_args: pulumi.ResourceHookArgs) -> None:
            text = await pulumi.Output.from_input(kubeconfig).future()
            history = HelmHistory(KubernetesApi(str(text)), name)
            for line in await asyncio.to_thread(clear, history):
                pulumi.log.info(line)

        return pulumi.ResourceHook(f"{logical_name}-before-{moment}", run)

    own = pulumi.ResourceOptions(ignore_changes=["takeOwnership"])
    if kubeconfig:
        own.hooks = pulumi.ResourceHookBinding(
            before_create=[hook("install", HelmHistory.clear_for_install)],
            before_update=[hook("upgrade", before_upgrade)],
        )
    return kubernetes.helm.v3.Release(
        logical_name,
        name=name,
        namespace=NAMESPACE,
        chart=_stored(chart),
        version=version,
        repository_opts={"repo": _stored(repository)} if repository else None,
        values=pulumi.Output.from_input(values).apply(checked),
        timeout=timeout,
        # A failed first install stays recorded, and the next `up` repairs it.
        atomic=False,
        skip_await=skip_await,
        max_history=max_history,
        take_ownership=take_ownership or None,
        opts=pulumi.ResourceOptions.merge(opts, own),
    )


def _stored(address: pulumi.Input[str]) -> pulumi.Input[str]:
    """An address with credentials is encrypted in the state, however it was given."""
    if isinstance(address, str) and without_credentials(address) != address:
        return pulumi.Output.secret(address)
    return address


def _refuse_new_weaknesses(
    release: str, values: Mapping[str, Any], kubeconfig: str
) -> Mapping[str, Any]:
    """The same values, if the release has had the weak ones before; else an error names them."""
    try:
        api = KubernetesApi(kubeconfig, timeout=LOOK_UP_TIMEOUT)
        recorded = HelmHistory(api, release).values()
    except OxideError:
        # The settings have warned of them, and a cluster that does not answer gets no new release.
        return values
    if new := set(weaknesses(release, values)) - set(weaknesses(release, recorded)):
        reasons = [f"{one.setting} {one.reason}; {one.fix}" for one in new]
        raise OxideError(f"values of {release}: {', '.join(sorted(reasons))}")
    return values
