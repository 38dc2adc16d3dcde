"""Lists and deletes all objects in a Hetzner project, regardless of their owner."""

from contextlib import suppress
from typing import Any

from hcloud import APIException, Client
from hcloud.servers import BoundServer


def kinds(cloud: Client) -> dict[str, Any]:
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


def emptied(cloud: Client) -> bool:
    """Delete everything that can be deleted now. Return whether the project was already empty."""
    found = [one for kind in kinds(cloud).values() for one in kind.get_all()]
    for one in found:
        with suppress(APIException):
            if getattr(one, "protection", None) and one.protection["delete"]:
                rebuild = {"rebuild": False} if isinstance(one, BoundServer) else {}
                one.change_protection(delete=False, **rebuild).wait_until_finished()
            one.delete()
    return not found
