"""
Keeps a destroy from deleting a program's Kubernetes objects in another cluster.

A cluster that was restored into a new stack accepts the old stack's credentials, and may have its
DNS name or private IP addresses. Only its API server's certificate differs.
"""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from hcloud.servers import BoundServer

from oxide_components.clients.kubernetes.kubeconfig import server_url
from oxide_components.clients.kubernetes.server_names import certificate_names
from oxide_components.cluster.hetzner.project import Project, public_address
from oxide_components.cluster.state.recorded_access import moved_addresses
from oxide_components.cluster.state.records import KubernetesProviderRecord, ServerRecord
from oxide_components.cluster.state.resource import RecordedResource
from oxide_components.cluster.state.stack_objects import StackState
from oxide_components.common.facts.naming import api_hostname
from oxide_components.common.formats.urns import is_in_oxide, name_of
from oxide_components.engine.run import Run
from oxide_components.errors import OxideError, listed


def own_provider_refusal(gate: RecordedResource, state: StackState, run: Run) -> str | None:
    """Return an error message unless the program's objects would be deleted in this cluster."""
    cluster = gate.cluster_name
    used = _used_providers(state)
    own = [provider for provider in used if _has_kubeconfig_of(provider, gate, state)]
    others = [provider for provider in used if provider not in own]
    # After a restore, the shell's kubeconfig is that of the new cluster.
    unsure = [
        provider for provider in others if provider.reads_file and gate.urn in state.scope.urns
    ]
    if not (own or unsure) or not cluster:
        return None
    endpoint = state.component(gate.parent).endpoint
    addresses = _running_control_planes(gate, state, run)
    moved = moved_addresses(state, cluster)
    urls = [server_url(moved.get(address, address)) for address in addresses]
    with ThreadPoolExecutor() as pool:
        direct = pool.map(certificate_names, urls)
        at_endpoint = certificate_names(endpoint) if endpoint else set()
        certificates = [at_endpoint, *direct]

    def is_this_cluster(names: set[str]) -> bool:
        return api_hostname(cluster) in names and not names.isdisjoint(addresses)

    if at_endpoint and not is_this_cluster(at_endpoint):
        return _refusal(f"{endpoint} no longer leads to the cluster {cluster}", own, unsure, state)
    if any(map(is_this_cluster, certificates)):
        return None
    if not any(certificates):
        own = [provider for provider in own if not provider.forgets_unreachable]
    reason = f"no control plane of the cluster {cluster} answers"
    return _refusal(reason, own, unsure, state) if own or unsure else None


def _used_providers(state: StackState) -> list[KubernetesProviderRecord]:
    """Return the Kubernetes providers through which the run deletes objects of the program."""
    urns = {
        resource.provider_urn
        for resource in state.resources
        if resource.is_custom and state.calls_provider(resource)
        if not is_in_oxide(resource.urn)
    }
    return [provider for provider in state.of(KubernetesProviderRecord) if provider.urn in urns]


def _has_kubeconfig_of(
    provider: KubernetesProviderRecord, gate: RecordedResource, state: StackState
) -> bool:
    """The exported state has the kubeconfig itself only as ciphertext."""
    if provider.identifier == gate.cluster_name:
        return True
    cluster = {gate.urn, gate.parent, state.component(gate.parent).parent}
    return not cluster.isdisjoint(provider.property_dependencies.get("kubeconfig") or ())


def _running_control_planes(gate: RecordedResource, state: StackState, run: Run) -> list[str]:
    """Return their IP addresses. That of a server which is off or deleted may be another's now."""
    recorded = {
        server.id: server.public_address
        for server in state.of(ServerRecord)
        if server.parent == gate.parent
    }
    try:
        servers = Project.for_preview(run, gate.cluster_name).all("server")
    except OxideError:
        # The destroy of an application does not need Hetzner.
        return list(filter(None, recorded.values()))
    return [
        *_addresses(server)
        for server in servers
        if str(server.id) in recorded and server.status != server.STATUS_OFF
    ]


def _addresses(server: BoundServer) -> list[str]:
    public = public_address(server)
    return [public] if public else [link.ip for link in server.private_net]


def _refusal(
    reason: str,
    own: Sequence[RecordedResource],
    unsure: Sequence[RecordedResource],
    state: StackState,
) -> str:
    urns = [provider.urn for provider in (*own, *unsure)]
    dependents = state.with_dependents(urns)
    forgotten = [resource for resource in state.resources if resource.urn in dependents]
    lines = [
        f"Nothing was deleted, because {reason}. The Kubernetes provider "
        f"{listed([*map(name_of, urns)])} would fail, or delete its objects in a cluster that was "
        "restored from this one. If the cluster should be running, see `oxide diagnose`"
    ]
    for provider in unsure:
        destroy = ["destroy", "--target", provider.urn, "--target-dependents", "--refresh=false"]
        lines.append(
            f"{provider.name} reads a kubeconfig file. Only if that selects an unrelated "
            f"cluster, which has its objects, first delete them there: `{state.command(*destroy)}`"
        )
    if outside := [*map(_described, filter(_is_outside_kubernetes, forgotten))]:
        lines.append(
            "The next command also makes Pulumi forget these resources, which continue to exist. "
            f"Delete those that you do not need yourself: {', '.join(outside)}"
        )
    force = ["--force"] if any(resource.is_protected for resource in forgotten) else []
    forget = state.command("state", "delete", *urns, "--target-dependents", *force)
    lines.append(
        "To give up this cluster, remove the objects from the state, which changes no cluster: "
        f"`{forget}`. Then run the same command again"
    )
    return "\n  ".join(lines)


def _is_outside_kubernetes(resource: RecordedResource) -> bool:
    is_managed = resource.is_custom and not resource.is_external
    return is_managed and not resource.type.startswith(("kubernetes:", "pulumi:"))


def _described(resource: RecordedResource) -> str:
    return f"{resource.name} ({resource.type}, ID {resource.id})"
