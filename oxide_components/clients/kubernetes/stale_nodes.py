"""
Deletes a Node whose provider ID is that of a deleted server.

The kubelet of a new server takes over the Node of the same name, and Kubernetes never changes a
provider ID. The cloud controller deletes such a Node only while it is NotReady.
"""

from http import HTTPStatus

from oxide_components.errors import listed

from .api import ApiUnavailableError, KubernetesApi, refusal_text
from .drain import pods_on
from .nodes import KubeNode

_PREFIX = "hcloud://"


def is_stale(node: KubeNode | None, server_id: object) -> bool:
    """Return whether the Node belongs to a different Hetzner server than `server_id`."""
    provider_id = node.provider_id if node else ""
    return provider_id.startswith(_PREFIX) and provider_id != f"{_PREFIX}{server_id}"


def delete_node_of(api: KubernetesApi, name: str, server_id: str) -> None:
    """Delete the Node of a deleted server, if the cloud controller has initialized it."""
    node = api.node(name)
    if node and node.provider_id == f"{_PREFIX}{server_id}":
        api.delete_node(name)


def delete_with_pods(api: KubernetesApi, name: str) -> None:
    """Delete the pods too, because the next Node can get a different pod CIDR."""
    api.delete_node(name)
    delete_pods_on(api, name)


def delete_pods_on(api: KubernetesApi, name: str) -> None:
    """Try all pods before raising, because an admission webhook or policy may keep only some."""
    refusals = []
    for pod in pods_on(api, name):
        status, answer = api.request("DELETE", pod.path)
        if status >= HTTPStatus.MULTIPLE_CHOICES and status != HTTPStatus.NOT_FOUND:
            reason = refusal_text(status, answer).rstrip(".")
            refusals.append(f"pod {pod.qualified_name}: {reason}")
    if refusals:
        raise ApiUnavailableError(f"Kubernetes refuses to delete {listed(refusals, 1, '; and ')}")


def pod_deletion_command(name: str) -> str:
    return f"kubectl delete pods -A --wait=false --field-selector spec.nodeName={name}"


def registration_command(name: str, address: str) -> str:
    """A kubelet creates its Node only at startup, and the new Node can get another pod CIDR."""
    return f"{pod_deletion_command(name)} && talosctl -n {address} service kubelet restart"


def stale_node_fix(name: str, address: str) -> str:
    return (
        f"run `kubectl delete node {name} && {registration_command(name, address)}`, which "
        "registers the node again and recreates its pods"
    )
