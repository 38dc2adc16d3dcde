"""
Reads Hetzner's responses, and checks the fields that decide whether an object may be deleted.

The hcloud library reads a missing field as None, which looks like "not in use" or "not protected".
"""

from collections.abc import Iterator
from typing import Any, Final

from hcloud import APIException, Client
from requests import Response

from oxide_components.common.formats.paths import value_at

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


class ResponseError(APIException):
    """An error of Hetzner's API with its HTTP status, which hcloud's own error lacks."""

    def __init__(self, response: Response, payload: Any = None) -> None:
        super().__init__(
            value_at(payload, "error.code") or response.status_code,
            value_at(payload, "error.message") or response.reason,
            value_at(payload, "error.details"),
            correlation_id=response.headers.get("X-Correlation-Id"),
        )
        self.http_status = response.status_code


def payload_of(response: Response) -> dict[str, Any]:
    try:
        payload: dict[str, Any] = response.json() if response.content else {}
    except ValueError:
        raise ResponseError(response) from None
    if not response.ok:
        raise ResponseError(response, payload)
    return payload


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
