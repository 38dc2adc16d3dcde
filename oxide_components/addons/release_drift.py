"""
Recreate Kubernetes objects that belong to the Helm releases of Cilium and the add-ons, but were
deleted from the cluster.
"""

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
"""
Seconds to wait for the pods of recreated workloads to become ready. The timeout can be short,
because the nodes usually still have the pods' images.
"""


@record
class ReleaseDriftProps(Properties):
    """
    The properties of the `ReleaseDrift` resource: the Helm releases to check for deleted objects,
    and access to their cluster.
    """

    cluster_name: str
    releases: Sequence[str]
    kubeconfig: Secret = ""
    missing: Sequence[str] | None = None
    """The objects of the Helm releases that the last refresh did not find in the cluster."""

    @property
    def id(self) -> str:
        return self.cluster_name


class ReleaseDriftLifeCycle(LifeCycle[ReleaseDriftProps]):
    """
    Implements the `ReleaseDrift` resource. A refresh records which objects of the Helm releases are
    missing from the cluster, and the next update recreates them.
    """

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
    """
    A Pulumi resource that makes `pulumi up --refresh` recreate objects of Helm releases that were
    deleted from the cluster.
    """


def _missing(api: KubernetesApi, props: ReleaseDriftProps) -> list[ReleaseObject]:
    """
    Return the objects that belong to the Helm releases, but are missing from the cluster.

    A release that was uninstalled altogether is skipped, because Pulumi's Kubernetes provider
    handles that case.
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
