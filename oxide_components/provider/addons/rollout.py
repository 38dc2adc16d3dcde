"""
The resources that let an update succeed only if the workloads that it has changed work.

Helm's own wait accepts a DaemonSet with `maxUnavailable` broken pods, waits for dead nodes, and
names no pod. So Helm and the Kubernetes provider only apply objects, and a `Rollout` waits.
"""

from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace

import pulumi

from oxide_components.clients.kubernetes.api import (
    QUICK_API_TIMEOUT,
    KubernetesApi,
)
from oxide_components.cluster.addons.rollout import (
    RolloutProps,
    Versions,
    await_rollout,
    await_workloads,
    versions_of,
)
from oxide_components.engine.life_cycle import LifeCycle, UnfinishedError
from oxide_components.engine.properties import Properties, Secret, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
lazy from oxide_components.clients.kubernetes.workload_pods import system_workloads


@record
class RolloutBaselineProps(Properties):
    cluster_name: str
    kubeconfig: Secret = ""
    versions: Versions | None = None


class RolloutBaselineLifeCycle(LifeCycle[RolloutBaselineProps]):
    def create(self, props: RolloutBaselineProps) -> RolloutBaselineProps:
        workloads = await_workloads(KubernetesApi(props.kubeconfig), props.urn)
        return replace(props, versions=versions_of(workloads))


class RolloutBaseline(Resource[RolloutBaselineProps], life_cycle=RolloutBaselineLifeCycle):
    """Records, once, the workloads from a restore or an earlier Oxide, which count as unchanged."""

    versions: pulumi.Output[Versions | None]


class RolloutLifeCycle(LifeCycle[RolloutProps]):
    logs_own_diff = True

    def diff(self, olds: RolloutProps, news: RolloutProps) -> bool:
        return olds.revisions != news.revisions

    def create(self, props: RolloutProps) -> RolloutProps:
        return self.update(replace(props, revisions={}), props)

    def update(self, olds: RolloutProps, news: RolloutProps) -> RolloutProps:
        changed = {addon for addon, _ in news.revisions.items() - olds.revisions.items()}
        seen = {addon: (olds.seen or {}).get(addon, {}) for addon in news.revisions}
        news = replace(news, seen=seen)
        try:
            workloads = await_rollout(news, changed) if changed else []
        except OxideError as error:
            raise UnfinishedError(str(error), _with_pending(news, changed)) from None
        for addon in changed:
            seen[addon] = versions_of([entry for entry in workloads if entry.addon == addon])
        return replace(news, seen=seen)

    def read(self, props: RolloutProps) -> RolloutProps:
        """Make the next update wait for the deleted workloads, which it recreates."""
        with suppress(OxideError):
            live = versions_of(system_workloads(KubernetesApi(props.kubeconfig, QUICK_API_TIMEOUT)))
            seen = props.seen or {}
            return _with_pending(props, [addon for addon in seen if seen[addon].keys() - live])
        return props


class Rollout(Resource[RolloutProps], life_cycle=RolloutLifeCycle):
    """Waits until the changed workloads of some add-ons have rolled out, and their pods work."""


def _with_pending(props: RolloutProps, addons: Collection[str]) -> RolloutProps:
    """Forget the revisions of these add-ons, so that both a retry and a revert wait for them."""
    revisions = {addon: value for addon, value in props.revisions.items() if addon not in addons}
    return replace(props, revisions=revisions)
