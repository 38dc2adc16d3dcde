"""
Record and read the progress of a CA rotation in the cluster itself.

A rotation takes three runs, called passes. The resource that starts a pass is the first of a run,
so it cannot read the outputs of the resource that ends a pass. The end of each pass is therefore
recorded in a ConfigMap. If an etcd restore loses that record, the pass is repeated.
"""

from typing import Final

from oxide_components.errors import listed
from oxide_components.facts.rotation import ANNOTATION, Stage
from oxide_components.kubernetes.api import KubernetesApi
from oxide_components.kubernetes.objects import KubeNode

CONFIG_MAPS: Final = "/api/v1/namespaces/kube-system/configmaps"
_NAME: Final = "oxide-ca-rotation"


def note_finished(api: KubernetesApi, stage: Stage) -> None:
    """
    Record in a ConfigMap that all resources of the stack have reached this stage of a CA rotation.
    """
    note = {"metadata": {"name": _NAME}, "data": {"finished": str(stage)}}
    if api.call("PUT", f"{CONFIG_MAPS}/{_NAME}", note) is None:
        api.call("POST", CONFIG_MAPS, note)


def is_finished(api: KubernetesApi, stage: Stage) -> bool:
    """
    Return whether the cluster's ConfigMap records this pass of a CA rotation as finished.

    A record of a later pass of the same rotation counts too.
    """
    note = api.call("GET", f"{CONFIG_MAPS}/{_NAME}") or {}
    finished = Stage.parse((note.get("data") or {}).get("finished"))
    return finished.generation == stage.generation and finished >= stage


def lagging_reason(api: KubernetesApi, stage: Stage) -> str | None:
    """
    Return a message that names the nodes for which the CA rotation has to wait, or None.

    These are the nodes that have not reached `stage` or, while the rotation is in progress, are not
    Ready. Nodes that another Pulumi program has created count too.
    """
    nodes = api.list_nodes()
    if behind := [node.name for node in nodes if _stage_of(node) < stage]:
        return (
            f"{stage.last_pass} has not reached {listed(behind)}. For a pool of another program, "
            "run `pulumi up` there. Otherwise remove rollout.skipNodes, rollout.pause and "
            "rollout.canary, or delete the Node object if its server is gone"
        )
    if stage.is_rotating and (down := [node.name for node in nodes if not node.is_ready]):
        return f"not all nodes are Ready: {listed(down)}. `oxide diagnose` names the problem"
    return None


def _stage_of(node: KubeNode) -> Stage:
    return Stage.parse((node.raw["metadata"].get("annotations") or {}).get(ANNOTATION))
