"""Query Hetzner for a cluster's servers, their prices and the available server types."""

from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from ipaddress import IPv4Network
from typing import Any

from hcloud import Client

from oxide_components.clients.hetzner.api import KINDS, PRIMARY_IP, SERVER
from oxide_components.clients.hetzner.billing import look_up_billing
from oxide_components.clients.hetzner.client import by_id
from oxide_components.cluster.hetzner.ownership import belongs, stack_label_in
from oxide_components.cluster.hetzner.temporary_access import Access, TemporaryFirewalls
from oxide_components.cluster.state.lost_resources import View
from oxide_components.cluster.state.records import NodeConfigRecord, TalosImageRecord
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.common.facts.naming import CONTROL_PLANE_POOL, LABEL_CLUSTER, LABEL_POOL
from oxide_components.settings.catalogue import Catalogue, catalogue_of


@dataclass(frozen=True, kw_only=True)
class Servers:
    """A cluster's servers, images and firewalls at Hetzner."""

    is_elsewhere: bool
    """Whether the token belongs to a project that has none of the cluster's objects."""
    by_node: Mapping[str, Any]
    images: Mapping[str, str]
    """The status of each Talos image by its architecture."""
    load_balancers: Sequence[Any]
    """All load balancers in the project."""
    firewalls: Sequence[Any]
    temporary_access: Sequence[Access] = ()
    unrecorded: Sequence[str] = ()
    """What an unfinished update has created besides servers, and has not saved in the state."""


def image_ids(cluster: RecordedCluster) -> dict[str, str | None]:
    """
    Return the IDs of the Talos images by architecture. None means that a refresh found no image.

    The resources take precedence, because a failed run does not update the stack outputs.
    """
    built = {
        image.architecture: image.image_id
        for image in cluster.state.of(TalosImageRecord)
        if image.cluster_name == cluster.name
    }
    exported = cluster.join.get("images") or {}
    # If talos.image has changed, the nodes' settings have the new ID.
    used = {config.image_id for config in cluster.own.of(NodeConfigRecord)} - {""}
    return {key: id_ for key, id_ in exported.items() if id_ in used or not used} | built


def servers_of(cluster: RecordedCluster, client: Client) -> Servers:
    """Fetch the cluster's servers and related objects. Raises the hcloud client's errors."""
    view = cluster.accounts.view(cluster.account, cluster.state, client)
    ids = image_ids(cluster)
    stack = stack_label_in(cluster.state.resources[-1].urn)
    with ThreadPoolExecutor() as threads:
        servers = threads.submit(lambda: view.servers_of_nodes)
        images = threads.map(lambda id_: id_ and by_id(client.images, id_), ids.values())
        balancers = threads.submit(client.load_balancers.get_all)
        selector = f"{LABEL_CLUSTER}={cluster.name}"
        firewalls = threads.submit(client.firewalls.get_all, label_selector=selector)
        accesses = threads.submit(TemporaryFirewalls(client, stack, [cluster.name]).accesses)
        unrecorded = threads.submit(lambda: list(_unrecorded(cluster, view)))
        if view.is_elsewhere:
            return Servers(
                is_elsewhere=True, by_node={}, images={}, load_balancers=(), firewalls=()
            )
    return Servers(
        is_elsewhere=False,
        by_node={
            name: server
            for name, server in servers.result().items()
            # `view` has the servers of all clusters in the stack. Keep only those of this cluster.
            if name in cluster.server_ids or server.labels.get(LABEL_CLUSTER) == cluster.name
        },
        images={
            key: image.status if image else "gone" for key, image in zip(ids, images, strict=True)
        },
        load_balancers=balancers.result(),
        firewalls=firewalls.result(),
        temporary_access=accesses.result(),
        unrecorded=unrecorded.result(),
    )


def _unrecorded(cluster: RecordedCluster, view: View) -> Iterator[str]:
    if cluster.outputs["kubeconfig"] and not cluster.last_update.is_unfinished:
        return
    # Other pools belong to other stacks.
    pools: set[str | None] = {node.pool for node in cluster.nodes}
    if cluster.has_own_control_planes:
        pools |= {CONTROL_PLANE_POOL, None}
    for (type_token, _), resource in view.unrecorded.items():
        # `oxide replace --new-address` gives a worker an IP that is never in the state.
        if type_token == SERVER or (type_token == PRIMARY_IP and resource.assignee_id):
            continue
        is_of_cluster = belongs(resource.labels, cluster.name, cluster.identity.uid)
        if is_of_cluster and resource.labels.get(LABEL_POOL) in pools:
            yield f"{KINDS[type_token]} {resource.name}"


def prices_of(
    cluster: RecordedCluster, client: Client, servers: Servers
) -> tuple[Catalogue, dict[str, int]]:
    """
    Fetch server types, availability and billing data, and the disk size of each type in GB. Raises
    the hcloud client's errors.
    """
    subnet = IPv4Network(cluster.identity.worker_subnet_cidr or "0.0.0.0/0")
    with ThreadPoolExecutor() as threads:
        types = threads.submit(client.server_types.get_all)
        billing = look_up_billing(client, cluster.name, subnet, [*servers.by_node.values()])
    disks = {server_type.name: server_type.disk for server_type in types.result()}
    catalogue = catalogue_of(types.result(), servers.by_node.values())
    return replace(catalogue, billing=billing), disks
