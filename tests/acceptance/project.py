"""The Hetzner project."""

from hcloud import Client

_KINDS = (
    *("servers", "networks", "firewalls", "primary_ips", "floating_ips", "load_balancers"),
    *("volumes", "placement_groups", "ssh_keys", "certificates"),
)


def contents(cloud: Client) -> set[str]:
    """The kind, name and ID of every object in a project."""
    found = {kind: getattr(cloud, kind).get_all() for kind in _KINDS}
    found["images"] = cloud.images.get_all(type=["snapshot", "backup"])
    return {
        f"{kind[:-1].replace('_', ' ')} {one.name or one.description} (id {one.id})"
        for kind, listed in found.items()
        for one in listed
    }
