"""Deletes the objects of a restored etcd snapshot that do not apply to the new cluster."""

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.talos_manifests import INVENTORY
from oxide_components.clients.kubernetes.volumes import VolumeAttachment
from oxide_components.clients.kubernetes.workloads import DaemonSet
from oxide_components.cluster.addons.addon_guard import CLOUD_CONTROLLER

from .api_gate_props import ApiGateProps

_DAEMON_SETS = DaemonSet.collection("kube-system")
_CILIUM_REPLACES = ("kube-proxy", "kube-flannel")


def delete_stale_objects(api: KubernetesApi, props: ApiGateProps) -> None:
    """Delete Nodes that Cilium would wait for forever, and DaemonSets that add-ons replace."""
    for node in api.list_nodes():
        if node.name not in props.nodes:
            api.delete_node(node.name)
    for attachment in api.all(VolumeAttachment):
        # Otherwise Kubernetes waits several minutes before it detaches a missing node's volumes.
        if attachment.node_name not in props.nodes:
            api.call("DELETE", attachment.path)
    # The old cluster's manifests are not in the new machine configs. With Talos' inventory of them,
    # a manual `talosctl upgrade-k8s` would prune their objects, such as Cilium.
    api.call("DELETE", INVENTORY)
    for name in _CILIUM_REPLACES:
        api.call("DELETE", f"{_DAEMON_SETS}/{name}")
    if CLOUD_CONTROLLER in props.addons:
        api.call("DELETE", f"{_DAEMON_SETS}/hcloud-cloud-controller-manager")
