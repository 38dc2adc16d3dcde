"""Which Kubernetes upgrade is possible, and which nodes and pods it has yet to reach."""

from collections.abc import Sequence

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.facts.naming import (
    NODE_GROUP_LABEL,
)
from oxide_components.common.process.progress import log_warning
from oxide_components.errors import OxideError
from oxide_components.settings.checks.upgrade_steps import kubernetes_step_problem, order_problem

from .health import COMPONENTS
from .staying import staying_nodes
from .upgrade_props import KubernetesVersionProps


def check_step(before: str, news: KubernetesVersionProps) -> None:
    """
    Validate the upgrade path from the version that the cluster has reached.

    Only `diff` knows that version. `check` gets the one that the last run requested.
    """
    after = news.version
    if problem := kubernetes_step_problem(before, after):
        raise OxideError(f"kubernetesVersion: {problem}")
    if not news.is_chosen:
        raise OxideError(
            f"kubernetesVersion is not set, but an upgrade from {before} to {after} is "
            f"unfinished. To stay on {before}, run `pulumi config set "
            f"kubernetesVersion {before}`. To continue the upgrade, set it to {after}"
        )
    # Talos and Cilium are upgraded first, so their new versions must support the Kubernetes
    # version that is still running.
    if problem := order_problem(before, news.talos_version, news.cilium_version):
        raise OxideError(problem)


def unregistered_nodes(api: KubernetesApi, props: KubernetesVersionProps) -> list[str]:
    """Return the desired nodes that talosctl does not upgrade, because they have no Node object."""
    desired = {node.name for node in staying_nodes(props)}
    desired.update(Handovers.of(props).known_wanted())
    if not desired:
        return []
    registered = {node.name for node in api.list_nodes()}
    names = sorted(desired - registered)
    if unskipped := [name for name in names if name not in props.skip_nodes]:
        text = "has no Node object and was not upgraded. Run `pulumi up` again when it is back"
        log_warning(props.urn, f"{', '.join(unskipped)} {text}")
    return names


def not_at_version(
    api: KubernetesApi, props: KubernetesVersionProps, nodes: Sequence[KubeNode]
) -> list[str]:
    """Return the names of the control plane pods and nodes that do not run the desired version."""
    version = f"v{props.version}"
    kubelets = [
        node.name
        for node in nodes
        if node.kubelet_version != version
        # Ignore autoscaled nodes: they are replaced later, and may just have joined with the old
        # version.
        and NODE_GROUP_LABEL not in node.labels
    ]
    pods = [name for name, tags in control_plane_tags(api, nodes).items() if tags - {version}]
    # Include skipped nodes that have not joined: they may join later with an old version.
    absent = sorted(set(props.skip_nodes) - {node.name for node in nodes})
    return [*pods, *kubelets, *absent]


def control_plane_tags(api: KubernetesApi, nodes: Sequence[KubeNode]) -> dict[str, set[str]]:
    """Return the image tags of Talos' static pods by pod name. Other pods can have the label."""
    static = COMPONENTS.union(
        f"{component}-{node.name}" for component in COMPONENTS for node in nodes
    )
    return {
        pod.name: {container.image_tag for container in pod.containers}
        for pod in api.all(Pod, "kube-system", labels="tier=control-plane")
        if pod.name in static
    }
