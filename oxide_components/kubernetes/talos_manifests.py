"""Kubernetes objects that Talos creates from its own, inline and extra manifests."""

from typing import Final

INVENTORY: Final = "/api/v1/namespaces/kube-system/configmaps/talos-bootstrap-manifests-inventory"
"""
ConfigMap in which Talos 1.13 and later list these objects.

Talos only adds to the list. By default, `talosctl upgrade-k8s` deletes every listed object that is
no longer in a manifest. If the ConfigMap is missing, both rebuild it from the current manifests.
"""
