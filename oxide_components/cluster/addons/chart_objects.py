"""The objects that the add-ons' charts create, and their conflicts with a cluster's objects."""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import field
from typing import Any, Final

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.helm_history import (
    NAMESPACE,
    HelmHistory,
    is_owned,
)
from oxide_components.clients.kubernetes.kinds import ClusterRoleBinding
from oxide_components.clients.kubernetes.kube_object import KubeObject
from oxide_components.clients.kubernetes.volumes import StorageClass
from oxide_components.common.facts.naming import CERTIFICATE_APPROVER
from oxide_components.common.formats.paths import value_at
from oxide_components.engine.properties import record
from oxide_components.settings.chart_lists import mappings_in
from oxide_components.settings.schema.charts import SETTING_OF_RELEASE

_RBAC: Final = "/apis/rbac.authorization.k8s.io/v1"
_COLLECTIONS: Final = {
    "APIService": "/apis/apiregistration.k8s.io/v1/apiservices",
    "ClusterRole": f"{_RBAC}/clusterroles",
    "ClusterRoleBinding": f"{_RBAC}/clusterrolebindings",
    "CSIDriver": "/apis/storage.k8s.io/v1/csidrivers",
    "DaemonSet": f"/apis/apps/v1/namespaces/{NAMESPACE}/daemonsets",
    "Deployment": f"/apis/apps/v1/namespaces/{NAMESPACE}/deployments",
    "PodDisruptionBudget": f"/apis/policy/v1/namespaces/{NAMESPACE}/poddisruptionbudgets",
    "RoleBinding": f"{_RBAC}/namespaces/{NAMESPACE}/rolebindings",
    "Service": f"/api/v1/namespaces/{NAMESPACE}/services",
    "ServiceAccount": f"/api/v1/namespaces/{NAMESPACE}/serviceaccounts",
    "StorageClass": StorageClass.collection(),
}

_OBJECTS: Final[Mapping[str, Sequence[tuple[str, str, str]]]] = {
    # Oxide installs Cilium before a user can create any object.
    "cilium": [],
    "hcloud-cloud-controller-manager": [
        ("Deployment", "hcloud-cloud-controller-manager", ""),
        ("DaemonSet", "hcloud-cloud-controller-manager", ""),
        ("ServiceAccount", "hcloud-cloud-controller-manager", ""),
        ("ClusterRole", "system:hcloud-cloud-controller-manager", "rbac.create"),
        ("ClusterRoleBinding", "system:hcloud-cloud-controller-manager", "rbac.create"),
        ("ClusterRoleBinding", "system:hcloud-cloud-controller-manager:restricted", "rbac.create"),
    ],
    "hcloud-csi": [
        ("Deployment", "hcloud-csi-controller", ""),
        ("DaemonSet", "hcloud-csi-node", ""),
        ("CSIDriver", "csi.hetzner.cloud", ""),
        ("Service", "hcloud-csi-controller-metrics", ""),
        ("Service", "hcloud-csi-node-metrics", ""),
        ("PodDisruptionBudget", "hcloud-csi-controller", "controller.podDisruptionBudget.create"),
        ("ServiceAccount", "hcloud-csi-controller", "controller.serviceAccount.create"),
        ("ClusterRole", "hcloud-csi-controller", "controller.rbac.create"),
        ("ClusterRoleBinding", "hcloud-csi-controller", "controller.rbac.create"),
    ],
    "metrics-server": [
        ("Deployment", "metrics-server", ""),
        ("Service", "metrics-server", ""),
        ("APIService", "v1beta1.metrics.k8s.io", "apiService.create"),
        ("PodDisruptionBudget", "metrics-server", "podDisruptionBudget.enabled"),
        ("ServiceAccount", "metrics-server", "serviceAccount.create"),
        ("ClusterRole", "system:metrics-server", "rbac.create"),
        ("ClusterRole", "system:metrics-server-aggregated-reader", "rbac.create"),
        ("ClusterRoleBinding", "system:metrics-server", "rbac.create"),
        ("ClusterRoleBinding", "metrics-server:system:auth-delegator", "rbac.create"),
        ("RoleBinding", "metrics-server-auth-reader", "rbac.create"),
    ],
}
"""The kind and name of each official chart's objects, and the value that omits one if false."""


@record
class ChartObject:
    release: str
    kind: str
    name: str
    immutable: str = ""
    """The fields of a StorageClass that Kubernetes cannot update, as JSON."""
    placeholder: str = field(default="", compare=False)
    """Takes the place of a secret name in messages."""

    def __str__(self) -> str:
        return f"{self.kind.lower()}/{self.placeholder or self.name}"


APPROVER_BINDING: Final = ChartObject(
    release=CERTIFICATE_APPROVER, kind="ClusterRoleBinding", name=CERTIFICATE_APPROVER
)
"""The certificate approver has no chart. Its official manifests share only this with Oxide's."""


def chart_objects(
    release: str, values: Mapping[str, Any], *, is_secret: bool = False
) -> Iterator[ChartObject]:
    for kind, name, switch in _OBJECTS[release]:
        if not switch or value_at(values, switch) is not False:
            yield ChartObject(release=release, kind=kind, name=name)
    for index, entry in enumerate(mappings_in(values.get("storageClasses"))):
        fields = _immutable(entry.get("reclaimPolicy"), entry.get("extraParameters"))
        name = str(entry.get("name"))
        placeholder = f"<name of storageClasses[{index}]>" if is_secret else ""
        yield ChartObject(
            release=release,
            kind="StorageClass",
            name=name,
            immutable=fields,
            placeholder=placeholder,
        )


def _release_conflicts(
    api: KubernetesApi, release: str, objects: Iterable[ChartObject]
) -> Iterator[str]:
    """Yield an error for the objects in the cluster that Helm could not take over or update."""
    if release == APPROVER_BINDING.release:
        yield from _approver_conflicts(api)
        return
    setting = SETTING_OF_RELEASE[release]
    foreign = []
    removals = []
    for wanted in objects:
        raw = api.call("GET", f"{_COLLECTIONS[wanted.kind]}/{wanted.name}")
        if raw is None:
            continue
        if not is_owned(live := KubeObject(raw), release):
            foreign.append(str(wanted))
            removals.append(_uninstall_command(live, release))
        elif wanted.immutable not in ("", _immutable_fields_of(StorageClass(raw))):
            yield (
                f"oxide:{setting}: changes the reclaimPolicy or parameters "
                f"of the StorageClass {wanted.placeholder or wanted.name}, which Kubernetes cannot "
                f"update. Revert the change, or run `kubectl delete {wanted}`, and then "
                "`pulumi up` without --refresh. "
                "Existing volumes keep their data and their old settings"
            )
    if not foreign:
        return
    commands = list(dict.fromkeys(filter(None, removals)))
    if plain := [name for name, command in zip(foreign, removals, strict=True) if not command]:
        commands.append(f"kubectl -n {NAMESPACE} delete {' '.join(plain)}")
    yield (
        f"oxide:{setting}: conflicts with what is already installed in the cluster, because Helm "
        f"does not take over {', '.join(foreign)}. Revert the setting to keep these objects. To "
        f"replace them, run `{' && '.join(commands)}`, and then `pulumi up`"
    )


def _approver_conflicts(api: KubernetesApi) -> Iterator[str]:
    binding = api.get(ClusterRoleBinding, APPROVER_BINDING.name)
    if binding and binding.role_name != CERTIFICATE_APPROVER:
        yield (
            f"addons.metricsServer and talos.signedKubeletCertificates install {CERTIFICATE_APPROVER}, "
            "which conflicts with what is already installed in the cluster. Revert the setting to "
            "keep that installation. To replace it, remove it from your manifests, run `kubectl "
            f"delete {APPROVER_BINDING} namespace/{CERTIFICATE_APPROVER} --ignore-not-found`, and "
            "then `pulumi up`"
        )


def _uninstall_command(live: KubeObject, release: str) -> str | None:
    """Return the command that removes a different Helm release that owns the object."""
    name, namespace = live.release_name, live.release_namespace
    if not (name and namespace) or (name, namespace) == (release, NAMESPACE):
        return None
    return f"helm -n {namespace} uninstall {name}"


def _immutable_fields_of(storage_class: StorageClass) -> str:
    return _immutable(storage_class.reclaim_policy, storage_class.parameters)


def _immutable(reclaim_policy: object, parameters: object) -> str:
    return json.dumps([reclaim_policy or "Delete", parameters or {}], sort_keys=True)


def conflicts(
    api: KubernetesApi, objects: Sequence[ChartObject], *, is_first_check: bool
) -> list[str]:
    errors: list[str] = []
    for release in dict.fromkeys(wanted.release for wanted in objects):
        # Never reject an add-on that an earlier release of Oxide has installed.
        if not (is_first_check and HelmHistory(api, release).newest()):
            of_release = (resource for resource in objects if resource.release == release)
            errors += _release_conflicts(api, release, of_release)
    return errors
