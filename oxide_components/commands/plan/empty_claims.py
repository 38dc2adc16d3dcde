"""
Names the PVCs that an update creates with an empty volume, although their old one still exists.

Unlike the hook of `kubernetes_options`, it also sees the objects of charts and of other providers.
"""

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.cluster.state.preview import Preview
from oxide_components.cluster.storage.new_objects import NewObject, old_volumes
from oxide_components.commands.output.streams import publishable
from oxide_components.commands.state.recorded_cluster import recorded_clusters
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.commands.survey.comparison import StackComparison, can_compare
from oxide_components.common.formats.urns import is_in_oxide, name_of
from oxide_components.errors import OxideError


def empty_claims(preview: Preview, pulumi: PulumiCli) -> list[str]:
    """Ask no cluster if the update can create no PVC."""
    objects = [
        NewObject(
            step.kind,
            name_of(urn),
            step.wanted,
            step.recorded if step.op == "update" else None,
            is_replacement=step.is_replacement,
        )
        for urn, step in preview.steps.items()
        if (step.op in ("create", "update") or step.is_replacement) and not is_in_oxide(urn)
    ]
    if not (objects := [new for new in objects if new.new_claims]):
        return []
    match recorded_clusters(pulumi):
        case [cluster] if can_compare(cluster):
            api = KubernetesApi(cluster.outputs["kubeconfig"], QUICK_API_TIMEOUT)
        case _:
            # A step does not show its cluster. With several, the hook's warnings are in the notes.
            return []
    try:
        old = old_volumes(StackComparison.of(cluster, api))
    except OxideError as error:
        return [publishable(f"Oxide could not check whether a new PVC has an old volume: {error}")]
    return [publishable(cluster.advice(line)) for new in objects for line in new.warnings(old, "")]
