"""
Helpers for the Kubernetes objects that Talos creates from its built-in manifests, such as CoreDNS,
and from the inline and extra manifests in the machine config.
"""

from typing import Final

from .api import KubernetesApi
from .kinds import ConfigMap
from .workloads import Deployment

INVENTORY: Final = "/api/v1/namespaces/kube-system/configmaps/talos-bootstrap-manifests-inventory"
"""
The ConfigMap in which Talos 1.13 and later list the objects created from manifests.

Talos only adds to the list. By default, `talosctl upgrade-k8s` deletes every listed object that is
no longer in a manifest. If the ConfigMap is missing, both Talos and talosctl rebuild it from the
current manifests.
"""


_COREDNS_FIELDS: Final = ((ConfigMap, "f:data", "Corefile"), (Deployment, "f:spec", "replicas"))
"""
The CoreDNS fields that users often edit, and that a Kubernetes upgrade resets.

Each entry has the kind, the key of the field's parent in `managedFields`, and the field's name.
"""


def coredns_reset_warning(api: KubernetesApi) -> str | None:
    """
    Return a warning if CoreDNS has manual changes that `talosctl upgrade-k8s` will revert.

    talosctl has no flag to keep them. A field counts as changed if, according to `managedFields`,
    Talos manages the object but no longer owns the field.
    """
    changed = []
    for kind, parent, field in _COREDNS_FIELDS:
        for resource in api.all(kind, "kube-system", fields="metadata.name=coredns"):
            owned = [
                manager["fieldsV1"].get(parent, {})
                for manager in resource.managed_fields
                if manager["manager"] == "talos"
            ]
            if owned and not any(f"f:{field}" in fields for fields in owned):
                changed.append(field)
    if not changed:
        return None
    return (
        f"the upgrade resets your changes to CoreDNS ({' and '.join(changed)}) to the Talos "
        "defaults. Save them first: `kubectl -n kube-system get configmap,deployment coredns -o "
        "yaml`. If your config patches set cluster.coreDNS.disabled, ignore this warning"
    )
