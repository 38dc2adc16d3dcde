"""/placement_groups: servers that must not share a host."""

from typing import Any

from lab.hetzner.actions import now
from lab.hetzner.api import Call, Reply, Route
from lab.hetzner.bodies import NAME
from lab.hetzner.errors import limit_exceeded, refused
from lab.hetzner.store import Record, Store

MAX_SERVERS = 10
"""Maximum servers in a spread group."""

MAX_GROUPS = 50
"""Maximum placement groups in a project."""


def view(store: Store, group: Record) -> dict[str, Any]:
    """The group as the API shows it."""
    servers = [server["id"] for server in store.where("server", placement_group=group["id"])]
    return {**group, "servers": servers}


def require_room(store: Store, group: Record) -> None:
    """Raise `placement_group_member_limit_reached` if the group is full."""
    if len(view(store, group)["servers"]) >= MAX_SERVERS:
        message = f"placement group {group['id']} already has {MAX_SERVERS} servers"
        raise refused("placement_group_member_limit_reached", message)


def _list(call: Call) -> Reply:
    groups = call.store.all("placement_group")
    return call.listing(
        "placement_groups", groups, lambda group: view(call.store, group), exact=("type",)
    )


def _create(call: Call) -> Reply:
    body = call.body()
    name = body.text("name", required=True, pattern=NAME)
    kind = body.text("type", required=True, choices=("spread",))
    labels = body.labels()
    body.check()
    call.store.require_free_name("placement_group", name)
    if len(call.store.all("placement_group")) >= MAX_GROUPS:
        message = f"a project has at most {MAX_GROUPS} placement groups"
        raise limit_exceeded(["placement_groups"], message)
    fields = {"name": name, "labels": labels or {}, "type": kind, "created": now()}
    group = call.store.add("placement_group", fields)
    return Reply(201, {"placement_group": view(call.store, group), "action": None})


def _get(call: Call) -> Reply:
    return Reply(200, {"placement_group": view(call.store, call.target("placement_group"))})


def _update(call: Call) -> Reply:
    group = call.target("placement_group")
    body = call.body()
    call.rename("placement_group", group, body, body.text("name", pattern=NAME))
    return Reply(200, {"placement_group": view(call.store, group)})


def _delete(call: Call) -> Reply:
    group = call.target("placement_group")
    if view(call.store, group)["servers"]:
        raise refused("resource_in_use", f"placement group {group['id']} still has servers")
    call.store.remove("placement_group", group["id"])
    return Reply(204)


ROUTES = [
    Route("GET", "/placement_groups", _list),
    Route("POST", "/placement_groups", _create),
    Route("GET", "/placement_groups/{id:int}", _get),
    Route("PUT", "/placement_groups/{id:int}", _update),
    Route("DELETE", "/placement_groups/{id:int}", _delete),
]
