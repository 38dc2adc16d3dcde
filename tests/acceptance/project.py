"""Reads the Hetzner project."""

from hcloud import Client

from oxide_components.clients.hetzner.client import hetzner_client
from oxide_components.common.process.progress import comes_true

_KINDS = (
    *("servers", "networks", "firewalls", "primary_ips", "floating_ips", "load_balancers"),
    *("volumes", "placement_groups", "ssh_keys", "certificates"),
)


def connect(token: str, endpoint: str) -> Client:
    return hetzner_client(token, endpoint, timeout=60)


def contents(cloud: Client) -> set[str]:
    """Return the kind, name and ID of every object in a project."""
    objects = {kind: getattr(cloud, kind).get_all() for kind in _KINDS}
    objects["images"] = cloud.images.get_all(type=["snapshot", "backup"])
    return {
        f"{kind[:-1].replace('_', ' ')} {entry.name or entry.description} (id {entry.id})"
        for kind, entries in objects.items()
        for entry in entries
    }


def leftovers(cloud: Client, before: set[str]) -> list[str]:
    # Primary IPs may be deleted a moment after their servers.
    comes_true(lambda: contents(cloud) <= before, 30, interval=5)
    return sorted(contents(cloud) - before)
