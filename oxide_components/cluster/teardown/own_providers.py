"""
Keeps a destroy from deleting a program's Kubernetes objects in another cluster.

A cluster that was restored into a new stack accepts the old stack's credentials, and may have its
DNS name or private IP addresses. Only its API server's certificate differs.
"""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import SERVER
from oxide_components.clients.kubernetes.kubeconfig import server_url
from oxide_components.clients.kubernetes.server_names import certificate_names
from oxide_components.cluster.hetzner.project import Project, public_address
from oxide_components.cluster.state.deletion_scope import (
    StateResource,
    provider_of,
    with_dependents,
)
from oxide_components.cluster.state.stack_objects import StackState
from oxide_components.common.facts.naming import KUBERNETES_PROVIDER, api_hostname
from oxide_components.common.formats.paths import as_text, list_at, value_at
from oxide_components.common.formats.urns import is_in_oxide, name_of
from oxide_components.engine.run import Run
from oxide_components.errors import OxideError, listed

API_GATE: Final = "oxide:index:ApiGate"


def own_provider_refusal(gate: StateResource, state: StackState, run: Run) -> str | None:
    """Return an error message unless the program's objects would be deleted in this cluster."""
    cluster = gate["inputs"]["cluster_name"]
    used = _used_providers(state)
    own = [provider for provider in used if _has_kubeconfig_of(provider, gate, state)]
    others = [provider for provider in used if provider not in own]
    # After a restore, the shell's kubeconfig is that of the new cluster.
    unsure = [*filter(_reads_file, others)] if gate["urn"] in state.scope.urns else []
    if not (own or unsure) or not isinstance(cluster, str):
        return None
    endpoint = value_at(state.parent(gate), "outputs.endpoint")
    addresses = _running_control_planes(gate, state, run)
    with ThreadPoolExecutor() as pool:
        direct = pool.map(certificate_names, map(server_url, addresses))
        at_endpoint = certificate_names(endpoint) if isinstance(endpoint, str) else set()
        certificates = [at_endpoint, *direct]

    def is_this_cluster(names: set[str]) -> bool:
        return api_hostname(cluster) in names and not names.isdisjoint(addresses)

    if at_endpoint and not is_this_cluster(at_endpoint):
        return _refusal(f"{endpoint} no longer leads to the cluster {cluster}", own, unsure, state)
    if any(map(is_this_cluster, certificates)):
        return None
    if not any(certificates):
        own = [provider for provider in own if not _forgets_unreachable(provider)]
    reason = f"no control plane of the cluster {cluster} answers"
    return _refusal(reason, own, unsure, state) if own or unsure else None


def _used_providers(state: StackState) -> list[StateResource]:
    """Return the Kubernetes providers through which the run deletes objects of the program."""
    urns = {
        provider_of(resource)
        for resource in state.resources
        if resource.get("custom") and state.calls_provider(resource)
        if not is_in_oxide(resource["urn"])
    }
    return [
        resource
        for resource in state.resources
        if resource["type"] == KUBERNETES_PROVIDER and resource["urn"] in urns
    ]


def _has_kubeconfig_of(provider: StateResource, gate: StateResource, state: StackState) -> bool:
    """The exported state has the kubeconfig itself only as ciphertext."""
    if value_at(provider, "inputs.clusterIdentifier") == gate["inputs"]["cluster_name"]:
        return True
    cluster = {gate["urn"], gate.get("parent"), state.parent(gate).get("parent")}
    return not cluster.isdisjoint(list_at(provider, "propertyDependencies.kubeconfig"))


def _reads_file(provider: StateResource) -> bool:
    """Return whether a provider uses whichever context a kubeconfig file selects at the moment."""
    inputs = provider.get("inputs") or {}
    path = inputs.get("kubeconfig", "")
    is_path = isinstance(path, str) and "\n" not in path and not path.startswith("{")
    return is_path and inputs.keys().isdisjoint(("context", "cluster", "renderYamlToDirectory"))


def _forgets_unreachable(provider: StateResource) -> bool:
    return as_text(value_at(provider, "inputs.deleteUnreachable")) == "true"


def _running_control_planes(gate: StateResource, state: StackState, run: Run) -> list[str]:
    """Return their IP addresses. That of a server which is off or deleted may be another's now."""
    recorded = {
        resource["id"]: value_at(resource, "outputs.ipv4Address")
        for resource in state.resources
        if resource["type"] == SERVER and resource.get("parent") == gate.get("parent")
    }
    try:
        servers = Project.for_preview(run, gate["inputs"]["cluster_name"]).all("server")
    except OxideError:
        # The destroy of an application does not need Hetzner.
        return [address for address in recorded.values() if address and isinstance(address, str)]
    return [
        address
        for server in servers
        if str(server.id) in recorded and server.status != server.STATUS_OFF
        for address in _addresses(server)
    ]


def _addresses(server: BoundServer) -> list[str]:
    public = public_address(server)
    return [public] if public else [link.ip for link in server.private_net]


def _refusal(
    reason: str, own: Sequence[StateResource], unsure: Sequence[StateResource], state: StackState
) -> str:
    urns = [provider["urn"] for provider in (*own, *unsure)]
    dependents = with_dependents(urns, state.resources)
    forgotten = [resource for resource in state.resources if resource["urn"] in dependents]
    lines = [
        f"Nothing was deleted, because {reason}. The Kubernetes provider "
        f"{listed([*map(name_of, urns)])} would fail, or delete its objects in a cluster that was "
        "restored from this one. If the cluster should be running, see `oxide diagnose`"
    ]
    for provider in unsure:
        destroy = ["destroy", "--target", provider["urn"], "--target-dependents", "--refresh=false"]
        lines.append(
            f"{name_of(provider['urn'])} reads a kubeconfig file. Only if that selects an unrelated "
            f"cluster, which has its objects, first delete them there: `{state.command(*destroy)}`"
        )
    if outside := [*map(_described, filter(_is_outside_kubernetes, forgotten))]:
        lines.append(
            "The next command also makes Pulumi forget these resources, which continue to exist. "
            f"Delete those that you do not need yourself: {', '.join(outside)}"
        )
    force = ["--force"] if any(resource.get("protect") for resource in forgotten) else []
    forget = state.command("state", "delete", *urns, "--target-dependents", *force)
    lines.append(
        "To give up this cluster, remove the objects from the state, which changes no cluster: "
        f"`{forget}`. Then run the same command again"
    )
    return "\n  ".join(lines)


def _is_outside_kubernetes(resource: StateResource) -> bool:
    is_managed = resource.get("custom") and not resource.get("external")
    return bool(is_managed) and not resource["type"].startswith(("kubernetes:", "pulumi:"))


def _described(resource: StateResource) -> str:
    return f"{name_of(resource['urn'])} ({resource['type']}, ID {resource.get('id')})"
