"""
Compare the Helm releases of Cilium and the add-ons with the cluster: report conflicts and missing
CRDs in the preview, and recreate objects that were deleted.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.clients.kubernetes.helm_history import HelmHistory, Revision
from oxide_components.cluster.addons.chart_objects import ChartObject, conflicts
from oxide_components.cluster.addons.needed_crds import NeededCrd, warn_of_missing
from oxide_components.common.process.progress import log_info, log_warning
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import Properties, Secret, is_known, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError, listed
lazy from oxide_components.clients.kubernetes.release_objects import (
    ReleaseObject,
    release_objects,
)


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
    manual: Sequence[str] | None = None
    """The revisions that the `helm` command had made before the last refresh."""
    objects: Sequence[ChartObject] | None = None
    """The objects that the add-ons create. None if Helm takes over existing objects."""
    crds: Sequence[NeededCrd] | None = None
    """The CRDs that the user's Helm values need."""

    @property
    def id(self) -> str:
        return self.cluster_name


class ReleaseDriftLifeCycle(LifeCycle[ReleaseDriftProps]):
    """
    Implements the `ReleaseDrift` resource. A refresh records which objects of the Helm releases are
    missing from the cluster, and the next update recreates them. That update also announces the
    revert of manual revisions.
    """

    logs_own_diff = True
    reads_inputs = True

    def check(self, olds: ReleaseDriftProps | None, news: ReleaseDriftProps) -> Iterable[str]:
        """Query the cluster only about the objects and CRDs that the last run did not need."""
        crds = _new_crds(olds, news)
        objects = _new_objects(olds, news)
        # If a preview changes the control planes, the new kubeconfig is unknown. Use the old one.
        kubeconfig = news.kubeconfig if is_known(news.kubeconfig) else olds and olds.kubeconfig
        if not kubeconfig:
            for crd in crds:
                log_warning(news.urn, crd.warning(is_new_cluster=True))
        elif crds or objects:
            # An unreachable cluster must not block the update that repairs it.
            with suppress(OxideError):
                api = KubernetesApi(kubeconfig, QUICK_API_TIMEOUT)
                warn_of_missing(api, crds, news.urn)
                return conflicts(api, objects, is_first_check=olds is None)
        return []

    def read(self, props: ReleaseDriftProps) -> ReleaseDriftProps:
        try:
            api = KubernetesApi(props.kubeconfig, QUICK_API_TIMEOUT)
            revisions = _newest_revisions(api, props.releases)
            missing = _missing(api, revisions)
        except OxideError as error:
            log_warning(props.urn, f"the objects of the Helm releases were not checked: {error}")
            return props
        manual = [
            f"revision {revision.number} of the Helm release {name}"
            for name, revision in revisions.items()
            if revision.is_manual
        ]
        return replace(props, missing=list(map(str, missing)) or None, manual=manual or None)

    def diff(self, olds: ReleaseDriftProps, news: ReleaseDriftProps) -> bool:
        if news.run.is_update:
            _announce_repairs(olds, news.urn)
        return bool(olds.missing or olds.manual)

    def update(self, _olds: ReleaseDriftProps, news: ReleaseDriftProps) -> ReleaseDriftProps:
        api = KubernetesApi(news.kubeconfig)
        for deleted in _missing(api, _newest_revisions(api, news.releases)):
            deleted.restore(api)
        return news


class ReleaseDrift(Resource[ReleaseDriftProps], life_cycle=ReleaseDriftLifeCycle):
    """
    A Pulumi resource that makes `pulumi up --refresh` recreate objects of Helm releases that were
    deleted from the cluster.
    """


def _newest_revisions(api: KubernetesApi, releases: Sequence[str]) -> dict[str, Revision]:
    """Omit a release that was uninstalled, because Pulumi's Kubernetes provider handles that."""
    newest = {name: HelmHistory(api, name).newest() for name in releases}
    return {name: revision for name, revision in newest.items() if revision}


def _announce_repairs(found: ReleaseDriftProps, urn: str | None) -> None:
    if found.missing:
        log_info(urn, f"restores deleted objects: {listed(found.missing)}")
    # Pulumi's diff shows only the new description that causes the upgrade (`lost_changes`).
    for revision in found.manual or ():
        log_warning(
            urn,
            f"{revision} was made with the helm command. This update replaces its values with "
            "those of the settings, which can restart its pods. To keep a value, add it to the "
            "settings",
        )


def _new_crds(olds: ReleaseDriftProps | None, news: ReleaseDriftProps) -> list[NeededCrd]:
    if not (news.crds and is_known(news.crds)):
        return []
    recorded = (olds and olds.crds) or ()
    return [crd for crd in news.crds if crd not in recorded]


def _new_objects(olds: ReleaseDriftProps | None, news: ReleaseDriftProps) -> list[ChartObject]:
    if not (news.objects and is_known(news.objects)):
        return []
    if olds is None:
        return list(news.objects)
    if olds.objects is None:
        return [wanted for wanted in news.objects if wanted.release not in olds.releases]
    return [wanted for wanted in news.objects if wanted not in olds.objects]


def _missing(api: KubernetesApi, revisions: Mapping[str, Revision]) -> list[ReleaseObject]:
    """Return the objects that belong to the Helm releases, but are missing from the cluster."""
    return [
        chart_object
        for name, revision in revisions.items()
        for chart_object in release_objects(api, name, revision)
        if chart_object.live is None
    ]
