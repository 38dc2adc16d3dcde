"""Fault injection for the next matching requests."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any

KINDS = {
    "rate_limit": "429 before anything is done; `seconds` moves the announced reset",
    "error": "`status` and `code` (default 503 unavailable) before anything is done",
    "gateway": "`status` (default 502) and a page without JSON, as a gateway answers for a silent API",
    "lost_response": "the request is carried out, then the connection is cut",
    "delay": "the request waits for `seconds` first",
    "action_fails": "the first action that the request starts ends with `code`",
    "no_stock": "412 resource_unavailable for an order, although the type is listed as available",
    "unsupported_location": "422 invalid_input for an order, although the type is listed and priced",
    "order_vanishes": "an order is accepted, then its action fails and the server disappears",
    "listed_unavailable": "the type is listed as unavailable, although orders succeed",
    "sold_out": "only `stock` servers of the type can exist; then it is listed and refused as such",
    "retired": "the type is listed as deprecated since 2025, and orders are refused",
    "removed_type": "the type is unknown to the API, except as that of existing servers",
    "rescue_boots_base_image": "a server boots its own image, although rescue is enabled",
    "rescue_never_answers": "a server boots the rescue system, whose SSH never comes up",
    "omitted_field": "the objects in responses lack `field`, as after its removal from the API",
    "limit": "403 resource_limit_exceeded beyond `servers`, `cores` or `primary_ips`",
}
"""The kinds handled here. All others belong to machines and go to the machine daemon."""


@dataclass
class Fault:
    """One injected fault."""

    kind: str
    """One of KINDS."""
    method: str = ""
    """HTTP method it is limited to. Default: any."""
    path: str = ""
    """Regular expression that is searched in the path after `/v1`. Default: any."""
    count: int = 1
    """Number of requests to affect. 0 affects all until the faults are cleared."""
    seconds: float = 1.0
    """See KINDS."""
    status: int = 0
    """HTTP status. Default: the usual one of the kind."""
    code: str = ""
    """Error code. Default: the usual one of the kind."""
    message: str = ""
    """Error message. Default: says that the fault was planned."""
    server_type: str = ""
    """Server types that it is limited to, such as `cx33` or `cx*,cax*`. Default: any."""
    location: str = ""
    """Locations that it is limited to, in the same form. Default: any."""
    after: int = 0
    """Number of matching requests to let through first."""
    stock: int = 0
    """See KINDS."""
    servers: int | None = None
    """See KINDS. Default: no limit."""
    cores: int | None = None
    """See KINDS. Default: no limit."""
    primary_ips: int | None = None
    """See KINDS. IPv4 and IPv6 both count. Default: no limit."""
    field: str = ""
    """See KINDS."""
    hits: int = 0
    """Number of requests affected so far."""

    def __post_init__(self) -> None:
        if self.kind not in KINDS:
            raise ValueError(f"unknown kind '{self.kind}', known: {', '.join(KINDS)}")
        re.compile(self.path)

    def _matches(self, method: str, path: str, body: Mapping[str, Any]) -> bool:
        if self.method and self.method.upper() != method:
            return False
        if self.kind in ("no_stock", "unsupported_location", "order_vanishes"):
            is_order = (method, path) == ("POST", "/servers")
            if not (is_order and self.covers(body["server_type"], body["location"])):
                return False
        return re.search(self.path, path) is not None

    def covers(self, server_type: str, location: str) -> bool:
        """Whether it applies to this server type in this location."""
        return all(
            any(fnmatchcase(name, pattern) for pattern in (patterns or "*").split(","))
            for name, patterns in ((server_type, self.server_type), (location, self.location))
        )


class Faults:
    """The pending faults, oldest first."""

    def __init__(self) -> None:
        self.planned: list[Fault] = []

    def plan(self, fields: Mapping[str, Any]) -> Fault:
        """
        Add a fault.

        Raises:
            ValueError, TypeError, re.error: the fields are invalid.
        """
        fault = Fault(**fields)
        self.planned.append(fault)
        return fault

    def clear(self) -> None:
        """Forget all faults."""
        self.planned.clear()

    def persistent(self, kind: str) -> list[Fault]:
        """The faults of a persistent kind, which apply until they are cleared."""
        return [fault for fault in self.planned if fault.kind == kind]

    def take(
        self, kind: str, method: str, path: str, body: Mapping[str, Any] | None = None
    ) -> Fault | None:
        """Return the fault of this kind that matches the request, and count the hit."""
        for fault in self.planned:
            if fault.kind == kind and fault._matches(method, path, body or {}):
                if fault.after:
                    fault.after -= 1
                    continue
                fault.hits += 1
                if fault.count and fault.hits >= fault.count:
                    self.planned.remove(fault)
                return fault
        return None
