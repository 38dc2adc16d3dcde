"""
Records what the cluster's storage classes have that the CSI driver's Helm values must keep.

Kubernetes cannot change the reclaim policy or parameters of a class. Even a new stack can have
classes before Oxide installs the CSI driver, from a restored snapshot or a migrated cluster.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

import pulumi

from oxide_components.clients.kubernetes.api import (
    QUICK_API_TIMEOUT,
    KubernetesApi,
)
from oxide_components.clients.kubernetes.volumes import StorageClass
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import Properties, Secret, is_known, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
from oxide_components.settings.schema.charts import ENCRYPTED_VOLUMES, NO_STORAGE_CLASS, VOLUMES
lazy from oxide_components.settings.chart_lists import ALL_CLASSES, uses_own_passphrase


@record
class ExistingClassesProps(Properties):
    kubeconfig: Secret = ""
    retains_by_default: bool = True
    """If false, the cluster is known to have classes with the policy `Delete`."""
    has_policy: bool = False
    """Whether the settings choose the policy, which can change it without this record."""
    deleting: Sequence[str] | None = None
    """The names of the classes with the policy `Delete`."""
    default_class: str | None = None
    """The value of `defaultStorageClass` that keeps the default which the cluster had at first."""
    encrypted_parameters: Mapping[str, str] | None = None
    """The parameters of the encrypted class that the cluster had at first, if it is not Oxide's."""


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
                return _first_observed(news, KubernetesApi(news.kubeconfig, QUICK_API_TIMEOUT))
        return news if news.retains_by_default else replace(news, deleting=[ALL_CLASSES])

    def create(self, props: ExistingClassesProps) -> ExistingClassesProps:
        if props.deleting is None:
            props = _first_observed(props, KubernetesApi(props.kubeconfig))
        return replace(props, kubeconfig="")

    def diff(self, olds: ExistingClassesProps, news: ExistingClassesProps) -> bool:
        return olds.has_policy != news.has_policy

    def update(
        self, olds: ExistingClassesProps, news: ExistingClassesProps
    ) -> ExistingClassesProps:
        kept = replace(olds, has_policy=news.has_policy, kubeconfig=news.kubeconfig)
        return self.read(kept) if is_known(news.kubeconfig) else replace(kept, kubeconfig="")

    def previewed(
        self, olds: ExistingClassesProps, news: ExistingClassesProps
    ) -> ExistingClassesProps:
        return self.update(olds, news)

    def read(self, props: ExistingClassesProps) -> ExistingClassesProps:
        """Look again, because a restore can bring back other classes."""
        with suppress(OxideError):
            classes = KubernetesApi(props.kubeconfig, QUICK_API_TIMEOUT).all(StorageClass)
            props = _with_policies(props, classes)
        return replace(props, kubeconfig="")


class ExistingClasses(Resource[ExistingClassesProps], life_cycle=ExistingClassesLifeCycle):
    """A resource that lets the cluster's storage classes keep their reclaim policy and default."""

    deleting: pulumi.Output[list[str]]
    default_class: pulumi.Output[str | None]
    encrypted_parameters: pulumi.Output[dict[str, str] | None]


def _first_observed(props: ExistingClassesProps, api: KubernetesApi) -> ExistingClassesProps:
    classes = api.all(StorageClass)
    encrypted = (entry for entry in classes if entry.name == ENCRYPTED_VOLUMES)
    parameters = next((entry.parameters for entry in encrypted if entry.parameters), None)
    is_own = uses_own_passphrase({"extraParameters": parameters})
    return replace(
        _with_policies(props, classes),
        default_class=_default_class(classes),
        encrypted_parameters=None if is_own else parameters,
    )


def _default_class(classes: Sequence[StorageClass]) -> str | None:
    defaults = [entry.name for entry in classes if entry.is_default]
    if not defaults:
        return None
    own = (name for name in (ENCRYPTED_VOLUMES, VOLUMES) if name in defaults)
    return next(own, NO_STORAGE_CLASS)


def _with_policies(
    props: ExistingClassesProps, classes: Sequence[StorageClass]
) -> ExistingClassesProps:
    """Keep the record of a missing class, which `ReleaseDrift` creates again as it was."""
    policies = dict.fromkeys(props.deleting or (), "Delete")
    policies |= {entry.name: entry.reclaim_policy for entry in classes}
    deleting = sorted(name for name, policy in policies.items() if policy == "Delete")
    return replace(props, deleting=deleting)
