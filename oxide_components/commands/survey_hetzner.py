"""What a cluster has at Hetzner, what that costs, and which server types can be ordered."""

from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from ipaddress import IPv4Network
from typing import Any

from hcloud import Client

from oxide_components.clients.billing import look_up_billing
from oxide_components.clients.hetzner_client import by_id
from oxide_components.facts.naming import LABEL_CLUSTER
from oxide_components.settings.catalogue import Catalogue, catalogue_of

from .recorded_cluster import RecordedCluster


@dataclass(frozen=True, kw_only=True)
class Servers:
    """The servers of a cluster, and the images for new ones."""

    is_elsewhere: bool
    """Whether the token belongs to a project that has nothing of the cluster."""
    by_node: Mapping[str, Any]
    images: Mapping[str, str]
    """The status of each Talos image by its architecture."""
    load_balancers: Sequence[Any]
    """All of the project."""
    firewalls: Sequence[Any]


def servers_of(cluster: RecordedCluster, client: Client) -> Servers:
    """Raises the errors of Hetzner's client."""
    view = cluster.accounts.view(cluster.account, cluster.deployment, client)
    ids = cluster.join.get("images") or {}
    with ThreadPoolExecutor() as threads:
        servers = threads.submit(lambda: view.servers_of_nodes)
        images = threads.map(lambda id_: by_id(client.images, id_), ids.values())
        balancers = threads.submit(client.load_balancers.get_all)
        selector = f"{LABEL_CLUSTER}={cluster.name}"
        firewalls = threads.submit(client.firewalls.get_all, label_selector=selector)
        if view.is_elsewhere:
            return Servers(
                is_elsewhere=True, by_node={}, images={}, load_balancers=(), firewalls=()
            )
    return Servers(
        is_elsewhere=False,
        by_node={
            name: one
            for name, one in servers.result().items()
            # The view has all clusters of the stack.
            if name in cluster.server_ids or one.labels.get(LABEL_CLUSTER) == cluster.name
        },
        images={key: one.status if one else "gone" for key, one in zip(ids, images, strict=True)},
        load_balancers=balancers.result(),
        firewalls=firewalls.result(),
    )


def prices_of(cluster: RecordedCluster, client: Client, servers: Servers) -> Catalogue:
    """Return the server types with their stock, and the billing. Raises the client's errors."""
    subnet = IPv4Network(cluster.identity.get("worker_subnet_cidr") or "0.0.0.0/0")
    with ThreadPoolExecutor() as threads:
        types = threads.submit(client.server_types.get_all)
        billing = look_up_billing(client, cluster.name, subnet, [*servers.by_node.values()])
    return replace(catalogue_of(types.result()), billing=billing)
