"""The way into a cluster whose nodes leave. It takes fresh credentials, so that neither an old nor a missing kubeconfig gets in the way."""

from collections.abc import Sequence

from oxide_components.errors import UntouchedError
from oxide_components.facts.nodes import Endpoint
from oxide_components.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.kubernetes.kubeconfig import people_kubeconfig
from oxide_components.talos.talosctl import Talosctl, TalosError, ask

NEVER_UP = (
    "If the cluster never came up, set the old number back, or take it down with `pulumi destroy`"
)


def answering(talosctl: Talosctl, control_planes: Sequence[Endpoint]) -> tuple[list[Endpoint], str]:
    """Control planes that answer, and why the others do not."""
    found, reasons = [], []
    for node in control_planes:
        try:
            ask(talosctl, node, "version", timeout=15)
        except TalosError as error:
            reasons.append(f"{node.name}: {error}")
        else:
            found.append(node)
    return found, "; ".join(reasons)


def fresh_kubeconfig(
    talosctl: Talosctl, control_planes: Sequence[Endpoint], cluster_name: str, timeout: float
) -> str:
    """A kubeconfig for these control planes, from the first of them."""
    raw = ask(talosctl, control_planes[0], "kubeconfig", "-", timeout=timeout)
    hosts = [(node.name, node.public_address) for node in control_planes]
    return people_kubeconfig(raw, cluster_name, hosts, None)


def working_api(
    talosctl: Talosctl, control_planes: Sequence[Endpoint], cluster_name: str, names: Sequence[str]
) -> KubernetesApi:
    """A Kubernetes API that has just answered, for the nodes with these names."""
    try:
        api = KubernetesApi(fresh_kubeconfig(talosctl, control_planes, cluster_name, 30))
        api.items("/api/v1/nodes?limit=1")
    except (ApiUnavailableError, TalosError) as error:
        raise UntouchedError(
            f"{', '.join(names)} cannot leave or come back, the Kubernetes API does not answer: {error}. Nothing was touched. Check the "
            f"control planes (`talosctl service`, `talosctl etcd status`), then run `pulumi up` again. {NEVER_UP}"
        ) from None
    return api
