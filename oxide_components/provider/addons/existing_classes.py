"""
Records which of a cluster's storage classes delete their volumes.

Kubernetes cannot change the reclaim policy of a class. Even a new stack can have classes before
Oxide installs the CSI driver, from a restored snapshot or a migrated cluster.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

import pulumi

from oxide_components.clients.kubernetes.api import (
    QUICK_API_TIMEOUT,
    STORAGE_CLASSES,
    KubernetesApi,
)
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import Properties, Secret, is_known, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
from oxide_components.settings.chart_lists import ALL_CLASSES


@record
class ExistingClassesProps(Properties):
    kubeconfig: Secret = ""
    retains_by_default: bool = True
    """If false, the cluster is known to have classes with the policy `Delete`."""
    deleting: Sequence[str] | None = None
    """The names of the classes with the policy `Delete`."""


class ExistingClassesLifeCycle(LifeCycle[ExistingClassesProps]):
    reads_inputs = True
    # The names can come from secret Helm values.
    secret_outputs = ("deleting",)

    def with_defaults(
        self, olds: ExistingClassesProps | None, news: ExistingClassesProps
    ) -> ExistingClassesProps:
        """Look before the creation, so that its preview knows the driver's Helm values."""
        if olds:
            return news
        if news.kubeconfig and is_known(news.kubeconfig):
            # An unreachable cluster must not block the update that repairs it.
            with suppress(OxideError):
                return _observed(news, KubernetesApi(news.kubeconfig, QUICK_API_TIMEOUT))
        return news if news.retains_by_default else replace(news, deleting=[ALL_CLASSES])

    def create(self, props: ExistingClassesProps) -> ExistingClassesProps:
        if props.deleting is None:
            props = _observed(props, KubernetesApi(props.kubeconfig))
        return replace(props, kubeconfig="")

    def read(self, props: ExistingClassesProps) -> ExistingClassesProps:
        """Look again, because a restore can bring back other classes."""
        with suppress(OxideError):
            props = _observed(props, KubernetesApi(props.kubeconfig, QUICK_API_TIMEOUT))
        return replace(props, kubeconfig="")


class ExistingClasses(Resource[ExistingClassesProps], life_cycle=ExistingClassesLifeCycle):
    """A resource that lets the cluster's storage classes keep their reclaim policy."""

    deleting: pulumi.Output[list[str]]


def _observed(props: ExistingClassesProps, api: KubernetesApi) -> ExistingClassesProps:
    """Keep the record of a missing class, which `ReleaseDrift` creates again as it was."""
    policies = dict.fromkeys(props.deleting or (), "Delete")
    classes = api.items(STORAGE_CLASSES)
    policies |= {entry["metadata"]["name"]: entry["reclaimPolicy"] for entry in classes}
    deleting = sorted(name for name, policy in policies.items() if policy == "Delete")
    return replace(props, deleting=deleting)
