"""Declare a Helm release with the options and hooks that all add-ons share."""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any

import pulumi
import pulumi_kubernetes as kubernetes

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.clients.kubernetes.helm_history import NAMESPACE, HelmHistory
from oxide_components.engine.component import with_run_error
from oxide_components.errors import OxideError, Problem
from oxide_components.messages.redaction import without_credentials
from oxide_components.settings.checks.helm_values import weaknesses
from oxide_components.settings.policy import fingerprints, judge
lazy from oxide_components.clients.kubernetes.applied_manifest import applied_manifest
lazy from oxide_components.common.process.orphans import end_orphans

from .lost_changes import release_description

RELEASE_TIMEOUT = 900
"""Seconds that a Helm operation may take."""

type ValuesCheck = Callable[[Mapping[str, Any]], Iterable[Problem]]


def helm_release(
    logical_name: str,
    *,
    name: str,
    version: pulumi.Input[str],
    chart: pulumi.Input[str],
    repository: pulumi.Input[str] | None,
    values: pulumi.Input[Mapping[str, Any]],
    kubeconfig: pulumi.Input[str],
    opts: pulumi.ResourceOptions,
    timeout: int = RELEASE_TIMEOUT,
    max_history: int = 5,
    shared_secrets: Mapping[str, bool] = frozendict(),
    take_ownership: bool = False,
    check: ValuesCheck = lambda _: (),
) -> kubernetes.helm.v3.Release:
    """
    Declare a Helm release in kube-system.

    Args:
        name: The Helm release name. It is set explicitly instead of by Pulumi's auto-naming, so
            that the release keeps one name and one history.
        repository: The URL of the chart repository. None if the chart is a path or an oci:// URL.
        kubeconfig: Used to repair the release's history after a Helm operation was killed.
        timeout: Seconds that Helm may take. A pending operation of another Helm client is assumed
            to be abandoned once it is this old.
        shared_secrets: Secrets that either Helm or a controller in the cluster writes, depending on
            the Helm values. Maps each Secret's name to whether Helm must keep it when the chart
            stops rendering it.
        take_ownership: Whether Helm adopts objects of the chart that already exist in the cluster.
            Only used when the release is created.
        check: Yields more problems of the values. Those that are not warnings are rejected, unless
            the installed release already has them.
    """

    def checked(resolved: Mapping[str, Any]) -> pulumi.Input[Mapping[str, Any]]:
        """
        Return the Helm values, or fail if they disable a security feature that the installed
        release has enabled.
        """
        if not judge(_problems(name, resolved, check), ()).errors:
            return resolved
        # Depend on the kubeconfig only if the check needs it. The kubeconfig is unknown in a new
        # cluster's preview, and would make the values unknown too.
        refuse = with_run_error(partial(_refuse_new_weaknesses, name, resolved, check=check))
        return pulumi.Output.from_input(kubeconfig).apply(refuse)

    def before_upgrade(history: HelmHistory) -> list[str]:
        history.share(shared_secrets)
        applied = partial(applied_manifest, history.api, name)
        abandoned_after = timedelta(seconds=timeout)
        return history.clear_for_upgrade(datetime.now(UTC), abandoned_after, end_orphans, applied)

    def hook(moment: str, clear: Callable[[HelmHistory], list[str]]) -> pulumi.ResourceHook:
        """
        Return a Pulumi resource hook that calls `clear` to repair the release's Helm history just
        before an install or upgrade. The hook does not run in previews.
        """

        async def run(_args: pulumi.ResourceHookArgs) -> None:
            text = await pulumi.Output.from_input(kubeconfig).future()
            history = HelmHistory(KubernetesApi(str(text)), name)
            for line in await asyncio.to_thread(clear, history):
                pulumi.log.info(line)

        return pulumi.ResourceHook(f"{logical_name}-before-{moment}", run)

    hooks = pulumi.ResourceHookBinding(
        before_create=[hook("install", HelmHistory.clear_for_install)],
        before_update=[hook("upgrade", before_upgrade)],
    )
    own = pulumi.ResourceOptions(ignore_changes=["takeOwnership"], hooks=hooks)
    return kubernetes.helm.v3.Release(
        logical_name,
        name=name,
        namespace=NAMESPACE,
        chart=_stored(chart),
        version=version,
        repository_opts={"repo": _stored(repository)} if repository else None,
        values=pulumi.Output.from_input(values).apply(checked),
        description=pulumi.Output.from_input(release_description(name, kubeconfig)),
        timeout=timeout,
        # Keep a failed first install in the state, so that the next `pulumi up` repairs it.
        atomic=False,
        # A `Rollout` waits for the pods instead of Helm.
        skip_await=True,
        max_history=max_history,
        take_ownership=take_ownership or None,
        opts=pulumi.ResourceOptions.merge(opts, own),
    )


def _stored(address: pulumi.Input[str]) -> pulumi.Input[str]:
    """Mark a URL as secret if it contains credentials, so that the state encrypts it."""
    if isinstance(address, str) and without_credentials(address) != address:
        return pulumi.Output.secret(address)
    return address


def _problems(release: str, values: Mapping[str, Any], check: ValuesCheck) -> list[Problem]:
    return [*weaknesses(release, values), *check(values)]


def _refuse_new_weaknesses(
    release: str, values: Mapping[str, Any], kubeconfig: str, check: ValuesCheck = lambda _: ()
) -> Mapping[str, Any]:
    """
    Return `values`, or raise if they disable a security feature that the installed release has
    enabled.
    """
    try:
        api = KubernetesApi(kubeconfig, timeout=QUICK_API_TIMEOUT)
        recorded = HelmHistory(api, release).values()
    except OxideError:
        # Accept the values: the settings validation has already warned about them, and an
        # unreachable cluster cannot be upgraded anyway.
        return values
    history = fingerprints(_problems(release, recorded, check))
    if new := judge(_problems(release, values, check), history).errors:
        reasons = [f"{problem.setting} {problem.reason}; {problem.fix}" for problem in new]
        raise OxideError(f"values of {release}: {'. '.join(sorted(reasons))}")
    return values
