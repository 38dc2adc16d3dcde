"""Deletes the objects of a restored etcd snapshot that do not apply to the new cluster."""

from oxide_components.kubernetes.addon_guard import CLOUD_CONTROLLER
from oxide_components.kubernetes.api import ATTACHMENTS, KubernetesApi
from oxide_components.kubernetes.talos_manifests import INVENTORY

from .api_gate_props import ApiGateProps

_DAEMON_SETS = "/apis/apps/v1/namespaces/kube-system/daemonsets"


_CILIUM_REPLACES = ("kube-proxy", "kube-flannel")
"""
DaemonSets that Cilium replaces. They are deleted after a restore, because the etcd snapshot of
another cluster can contain them.
"""


def delete_stale_objects(api: KubernetesApi, props: ApiGateProps) -> None:
    for node in api.list_nodes():
        if node.name not in props.nodes:
            api.delete_node(node.name)
    for one in api.items(ATTACHMENTS):
        # Delete the VolumeAttachments of nodes that no longer exist. Otherwise Kubernetes
        # waits several minutes before it detaches their volumes.
        if one["spec"]["nodeName"] not in props.nodes:
            api.call("DELETE", f"{ATTACHMENTS}/{one['metadata']['name']}")
    # Delete Talos' manifest inventory. The old cluster's manifests are not in the new
    # machine configs, so a manual `talosctl upgrade-k8s` would prune their objects, such as
    # Cilium.
    api.call("DELETE", INVENTORY)
    for name in _CILIUM_REPLACES:
        api.call("DELETE", f"{_DAEMON_SETS}/{name}")
    if CLOUD_CONTROLLER in props.addons:
        api.call("DELETE", f"{_DAEMON_SETS}/hcloud-cloud-controller-manager")
