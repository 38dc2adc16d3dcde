"""Stock and account limits: rejects orders, and reports which server types are available."""

from lab.hetzner import catalog
from lab.hetzner.actions import ActionFailed
from lab.hetzner.errors import ApiError, limit_exceeded, unsupported_location
from lab.hetzner.faults import Fault
from lab.hetzner.project import Project
from lab.hetzner.store import Record


def server_types(project: Project) -> dict[str, Record]:
    """Return the catalog's server types after the injected retirements and removals."""
    removed = project.faults.persistent("removed_type")
    return {
        name: _with_retirements(project, kind)
        for name, kind in catalog.SERVER_TYPES.items()
        if not any(fault.covers(name, "") for fault in removed)
    }


def _with_retirements(project: Project, kind: Record) -> Record:
    faults = project.faults.persistent("retired")
    deprecation = {"deprecation": catalog.ANNOUNCED_2025}
    offers = [dict(offer) for offer in kind["locations"]]
    retired = [
        offer
        for offer in offers
        if any(fault.covers(kind["name"], offer["name"]) for fault in faults)
    ]
    for offer in retired:
        offer.update(deprecation, available=False, recommended=False)
    everywhere = {**deprecation, "deprecated": True} if retired == offers else {}
    return {**kind, **everywhere, "locations": offers}


def listed_types(project: Project) -> dict[str, Record]:
    return {name: _listed(project, kind) for name, kind in server_types(project).items()}


def _listed(project: Project, kind: Record) -> Record:
    """Return a server type with its `available` flags set according to the injected faults."""
    hidden = project.faults.persistent("listed_unavailable")

    def is_available(location: str) -> bool:
        is_hidden = any(fault.covers(kind["name"], location) for fault in hidden)
        return not (is_hidden or _is_sold_out(project, kind["name"], location))

    offers = [
        {**offer, "available": offer["available"] and is_available(offer["name"])}
        for offer in kind["locations"]
    ]
    return {**kind, "locations": offers}


def require_stock(project: Project, server_type: str, location: str) -> None:
    """Raise one of Hetzner's refusals if no server can get this type in this location."""
    message = "server location is currently out of stock"
    if _is_sold_out(project, server_type, location):
        raise ApiError(412, "resource_unavailable", message)
    if fault := _take(project, "no_stock", server_type, location):
        code = fault.code or "resource_unavailable"
        raise ApiError(fault.status or 412, code, fault.message or message)
    if _take(project, "unsupported_location", server_type, location):
        raise unsupported_location()


def late_refusal(project: Project, server_type: str, location: str) -> ActionFailed | None:
    """Return the injected error with which an accepted order fails later, if any."""
    fault = _take(project, "order_vanishes", server_type, location)
    if fault is None:
        return None
    message = fault.message or "error during placement"
    return ActionFailed(fault.code or "resource_unavailable", message)


def require_room(
    project: Project, *, servers: int = 0, cores: int = 0, primary_ips: int = 0
) -> None:
    """Raise `resource_limit_exceeded` unless the project may have this much more."""
    existing_servers = project.store.all("server")
    limits = project.faults.persistent("limit")
    used_cores = sum(
        catalog.server_type(server["server_type"])["cores"] for server in existing_servers
    )
    addresses = len(project.store.all("primary_ip"))
    server_limits = [project.settings.server_limit, *(fault.servers for fault in limits)]
    for name, used, more, allowed in (
        ("server", len(existing_servers), servers, server_limits),
        ("core", used_cores, cores, [fault.cores for fault in limits]),
        ("primary_ip", addresses, primary_ips, [fault.primary_ips for fault in limits]),
    ):
        if more > 0 and any(limit is not None and used + more > limit for limit in allowed):
            raise limit_exceeded([f"{name}_limit"], f"{name.replace('_', ' ')} limit reached")


def _is_sold_out(project: Project, server_type: str, location: str) -> bool:
    # All projects draw from the same stock.
    sold = project.store.of(None).where("server", server_type=server_type, location=location)
    faults = [
        fault
        for fault in project.faults.persistent("sold_out")
        if fault.covers(server_type, location)
    ]
    return bool(faults) and len(list(sold)) >= min(fault.stock for fault in faults)


def _take(project: Project, kind: str, server_type: str, location: str) -> Fault | None:
    order = {"server_type": server_type, "location": location}
    return project.faults.take(kind, "POST", "/servers", order)
