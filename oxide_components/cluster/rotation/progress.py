"""
Record and read the progress of a CA rotation in the cluster itself.

A rotation has three steps, called passes, and each pass takes one `pulumi up`. The `Authorities`
resource may start a pass only if the `RotationPass` resource has finished the previous one. But
`Authorities` runs first and `RotationPass` last, so `Authorities` cannot depend on the outputs of
`RotationPass`.

The end of each pass is therefore recorded in a ConfigMap. If an etcd restore loses that record, the
pass is repeated.
"""

from collections.abc import Collection
from typing import Final

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.kinds import ConfigMap
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.talos import etcd
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.access import ClusterAccess
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.facts import naming
from oxide_components.common.facts.rotation import ANNOTATION, Stage
from oxide_components.errors import listed

CONFIG_MAPS: Final = ConfigMap.collection("kube-system")
_NAME: Final = "oxide-ca-rotation"


def note_finished(api: KubernetesApi, stage: Stage) -> None:
    """
    Record in the ConfigMap `oxide-ca-rotation` that the given step of a CA rotation (`stage`) has
    been applied to all resources of the stack.
    """
    note = {"metadata": {"name": _NAME}, "data": {"finished": str(stage)}}
    if api.call("PUT", f"{CONFIG_MAPS}/{_NAME}", note) is None:
        api.call("POST", CONFIG_MAPS, note)


def is_finished(api: KubernetesApi, stage: Stage) -> bool:
    """
    Return whether the given step of a CA rotation (`stage`) is finished, according to the ConfigMap
    `oxide-ca-rotation`.

    The step also counts as finished if the ConfigMap names a later step of the same rotation.
    """
    note = api.get(ConfigMap, _NAME, "kube-system")
    finished = Stage.parse(note.data.get("finished") if note else None)
    return finished.generation == stage.generation and finished >= stage


def lagging_reason(api: KubernetesApi, stage: Stage) -> str | None:
    """
    Return a message that names the nodes that prevent a CA rotation from continuing, or None if
    there are none.

    A node prevents it if its machine config has not reached the rotation step `stage`. Before the
    rotation's last step, a node that is not Ready also prevents it. All nodes of the cluster are
    checked, including those that another Pulumi program manages.
    """
    nodes = api.list_nodes()
    if behind := [node.name for node in nodes if _stage_of(node) < stage]:
        return (
            f"{stage.last_pass} has not reached {listed(behind)}. If another Pulumi program "
            "manages a node, run `pulumi up` in that program. If rollout.skipNodes, rollout.pause "
            "or rollout.canary is set, remove it. If a node's server is gone, delete its Node "
            "object"
        )
    if stage.is_rotating and (down := [node.name for node in nodes if not node.is_ready]):
        return f"not all nodes are Ready: {listed(down)}. `oxide diagnose` names the problem"
    return None


def unregistered_reason(
    api: KubernetesApi, cluster: ClusterAccess, declared: Collection[str], stack: str
) -> str | None:
    """
    Return a message that names the nodes and etcd members without a Node object, or None.

    Only the Node object shows a node's progress, so these may still have the old CAs. `declared`
    names the nodes of the stack whose servers have the label `stack`.
    """
    removed = Handovers.of(cluster).removed()
    servers = {
        name
        for name, server in Project.of(cluster.run, cluster.cluster_name).by_node().items()
        # This stack's undeclared servers have left the cluster, and are deleted later in this run.
        if server.labels.get(naming.LABEL_STACK) != stack
        and (removed is None or name not in removed)
        and naming.LABEL_IMAGE not in server.labels
        and server.status != "deleting"
    }
    registered = {node.name for node in api.list_nodes()}
    if names := sorted(servers.union(declared) - registered):
        return (
            f"{listed(names)} may still have the old CAs, because there is no Node object. Start "
            "each server and remove it from rollout.skipNodes. If a node does not come back, "
            "replace it (`oxide replace NODE`) or remove it from the cluster"
        )
    with Talosctl(cluster.talosconfig) as talosctl:
        members = etcd.members_of_any(talosctl, cluster.control_planes)
    for member in members:
        if member.name not in registered:
            return (
                f"the etcd member {member.name or member.address} is not a node of the cluster, "
                "and may still have the old CAs. Remove it: `talosctl -n "
                f"{cluster.control_planes[0].private_address} etcd remove-member {member.id}`"
            )
    return None


def _stage_of(node: KubeNode) -> Stage:
    return Stage.parse(node.annotations.get(ANNOTATION))
