"""
How far a rotation has got, as the cluster shows it.

The resource that starts a pass comes first in a run, and cannot read what the last resource has
recorded. So the end of a pass is noted in a ConfigMap. If a restore loses it, the pass is repeated.
"""

from typing import Final

from oxide_components.errors import listed
from oxide_components.facts.rotation import ANNOTATION, Stage
from oxide_components.kubernetes.api import KubernetesApi
from oxide_components.kubernetes.objects import KubeNode

CONFIG_MAPS: Final = "/api/v1/namespaces/kube-system/configmaps"
_NAME: Final = "oxide-ca-rotation"


def note_finished(api: KubernetesApi, stage: Stage) -> None:
    """Note that a run has brought all resources of the stack to a stage."""
    note = {"metadata": {"name": _NAME}, "data": {"finished": str(stage)}}
    if api.call("PUT", f"{CONFIG_MAPS}/{_NAME}", note) is None:
        api.call("POST", CONFIG_MAPS, note)


def is_finished(api: KubernetesApi, stage: Stage) -> bool:
    """Whether `note_finished` was called for this pass, or a later one of its rotation."""
    note = api.call("GET", f"{CONFIG_MAPS}/{_NAME}") or {}
    finished = Stage.parse((note.get("data") or {}).get("finished"))
    return finished.generation == stage.generation and finished >= stage


def lagging_reason(api: KubernetesApi, stage: Stage) -> str | None:
    """Name the nodes for which the rotation has to wait, whichever program has created them."""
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
