"""
Checks Hetzner's responses for the fields that decide whether an object may be deleted.

The hcloud library reads a missing field as None, which looks like "not in use" or "not protected".
"""

from collections.abc import Iterator
from typing import Any, Final

from hcloud import APIException, Client

MISSING_FIELD: Final = "missing_field"
"""Oxide's own error code for a response that lacks one of these fields."""

_REQUIRED: Final = {
    "firewall": ("applied_to",),
    "load_balancer": ("protection", "private_net", "targets"),
    "network": ("protection",),
    "placement_group": ("servers",),
    "primary_ip": ("protection", "assignee_id"),
    "server": ("protection", "private_net"),
    "volume": ("protection",),
}


def require_fields(response: dict[str, Any]) -> None:
    for kind, fields in _REQUIRED.items():
        for resource in _objects(response, kind):
            for field in fields:
                if field not in resource:
                    raise _missing(field, kind, resource.get("name"))


def add_servers_of_volumes(response: dict[str, Any], client: Client) -> None:
    """Fill in a volume's `server`. Hetzner replaces it by `assignee`, which hcloud ignores."""
    unknown = []
    for volume in _objects(response, "volume"):
        if "assignee" in volume:
            assignee = volume["assignee"] or {}
            volume["server"] = assignee.get("id")
        elif "server" not in volume:
            unknown.append(volume)
    if not unknown:
        return
    server_ids: dict[int, int] = {}
    for server in client.servers.get_all():
        if server.volumes is None:
            raise _missing("volumes", "server", server.name)
        server_ids |= {volume.id: server.id for volume in server.volumes}
    for volume in unknown:
        volume["server"] = server_ids.get(volume["id"])


def _missing(field: str, kind: str, name: str | None) -> APIException:
    reason = (
        f"the API no longer reports the field `{field}` of {kind.replace('_', ' ')} {name}, so "
        "Oxide cannot tell whether it is in use or protected. See "
        "https://docs.hetzner.cloud/changelog, and update Oxide (docs/upgrades.md)"
    )
    return APIException(MISSING_FIELD, reason, None)


def _objects(response: dict[str, Any], kind: str) -> Iterator[dict[str, Any]]:
    yield from response.get(f"{kind}s") or ()
    if single := response.get(kind):
        yield single
