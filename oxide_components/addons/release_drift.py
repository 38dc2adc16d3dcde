"""Restore objects that were deleted from the Helm releases of Cilium and the add-ons."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.progress import comes_true, log_info, log_progress, log_warning
from oxide_components.engine.properties import Properties, Secret, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError, listed
from oxide_components.kubernetes.api import LOOK_UP_TIMEOUT, KubernetesApi
from oxide_components.kubernetes.release_objects import (
    WORKLOADS,
    ReleaseObject,
    ready_pods,
    release_objects,
)

READY_TIMEOUT = 120.0
"""Seconds to wait for the pods of restored workloads. Their images are usually on the nodes."""


@record
class ReleaseDriftProps(Properties):
    """The Helm releases of one cluster."""

    cluster_name: str
    releases: Sequence[str]
    kubeconfig: Secret = ""
    missing: Sequence[str] | None = None
    """Objects that the last refresh did not find."""

    @property
    def id(self) -> str:
        return self.cluster_name


class ReleaseDriftLifeCycle(LifeCycle[ReleaseDriftProps]):
    """Records missing Helm objects in a refresh, and recreates them in the next update."""

    tells_changes = True
    reads_inputs = True

    def read(self, props: ReleaseDriftProps) -> ReleaseDriftProps:
        try:
            missing = _missing(KubernetesApi(props.kubeconfig, LOOK_UP_TIMEOUT), props)
        except OxideError as error:
            log_warning(props.urn, f"the objects of the Helm releases were not checked: {error}")
            return props
        return replace(props, missing=[str(one) for one in missing] or None)

    def diff(self, olds: ReleaseDriftProps, news: ReleaseDriftProps) -> bool:
        if olds.missing and news.run.has_program:
            log_info(news.urn, f"restores deleted objects: {listed(olds.missing)}")
        return bool(olds.missing)

    def update(self, _olds: ReleaseDriftProps, news: ReleaseDriftProps) -> ReleaseDriftProps:
        api = KubernetesApi(news.kubeconfig)
        missing = _missing(api, news)
        for one in missing:
            one.restore(api)
        if workloads := [one for one in missing if one.kind in WORKLOADS]:
            names = listed([str(one) for one in workloads])
            log_progress(news.urn, f"waiting for the pods of {names}")
            # Only warn: a node that is down may be repaired later in this run.
            if not comes_true(lambda: all(_is_ready(api, one) for one in workloads), READY_TIMEOUT):
                log_warning(news.urn, f"not all pods of {names} are ready; see `oxide status`")
        return news


class ReleaseDrift(Resource[ReleaseDriftProps], life_cycle=ReleaseDriftLifeCycle):
    """Makes `pulumi up --refresh` restore objects that were deleted from Helm releases."""


def _missing(api: KubernetesApi, props: ReleaseDriftProps) -> list[ReleaseObject]:
    """
    Return the objects of the Helm releases that were deleted from the cluster.

    A release that was uninstalled altogether is skipped, because the Kubernetes provider handles
    it.
    """
    objects = (one for name in props.releases for one in release_objects(api, name) or ())
    return [one for one in objects if one.live is None]


def _is_ready(api: KubernetesApi, workload: ReleaseObject) -> bool:
    with suppress(OxideError):
        live = api.call("GET", f"{workload.collection}/{workload.name}")
        if live and (live.get("status") or {}).get("observedGeneration"):
            ready, desired = ready_pods(live)
            return ready >= desired
    return False
