"""Lists and deletes all objects in a Hetzner project, regardless of their owner."""

from contextlib import suppress
from typing import Any

from hcloud import APIException, Client
from hcloud.firewalls import BoundFirewall
from hcloud.servers import BoundServer


def clients_by_kind(cloud: Client) -> dict[str, Any]:
    """The API client for each kind of object."""
    return {
        "server": cloud.servers,
        "network": cloud.networks,
        "firewall": cloud.firewalls,
        "primary IP": cloud.primary_ips,
        "floating IP": cloud.floating_ips,
        "placement group": cloud.placement_groups,
        "load balancer": cloud.load_balancers,
        "certificate": cloud.certificates,
        "volume": cloud.volumes,
        "SSH key": cloud.ssh_keys,
    }


def purge_project(cloud: Client) -> bool:
    """Delete everything that can be deleted now. Return whether the project was already empty."""
    resources = [
        resource for kind in clients_by_kind(cloud).values() for resource in kind.get_all()
    ]
    for resource in resources:
        with suppress(APIException):
            if getattr(resource, "protection", None) and resource.protection["delete"]:
                rebuild = {"rebuild": False} if isinstance(resource, BoundServer) else {}
                resource.change_protection(delete=False, **rebuild).wait_until_finished()
            if isinstance(resource, BoundFirewall) and resource.applied_to:
                resource.remove_from_resources(resource.applied_to)
            resource.delete()
    # A deleted server is not listed, but releases its IP address only when it has stopped.
    running = cloud.servers.actions.get_all(status=["running"])
    return not resources and all(action.command != "delete_server" for action in running)
