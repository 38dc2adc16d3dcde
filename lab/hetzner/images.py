"""/images: list, rename, protect, delete."""

from lab.hetzner.api import Call, Reply, Route
from lab.hetzner.errors import invalid_field, protected, refused
from lab.hetzner.image_seed import view
from lab.hetzner.store import Store

_STATUS = ("available", "creating", "unavailable")


def _list(call: Call) -> Reply:
    for status in call.query.getlist("status"):
        if status not in _STATUS:
            raise invalid_field("status", f"'{status}' is none of {', '.join(_STATUS)}")
    images = call.store.all("image")
    if call.query.get("include_deprecated") != "true":
        images = [image for image in images if not image["deprecated"]]
    return call.listing(
        "images", images, view, exact=("type", "status", "bound_to", "architecture")
    )


def _get(call: Call) -> Reply:
    return Reply(200, {"image": view(call.target("image"))})


def _update(call: Call) -> Reply:
    image = call.target("image")
    body = call.body()
    description = body.text("description", maximum=256)
    kind = body.text("type", choices=("snapshot",))
    call.rename("image", image, body, None)
    if description is not None:
        image["description"] = description
    if kind is not None:
        image["type"] = kind
        image["bound_to"] = None
    return Reply(200, {"image": view(image)})


def _delete(call: Call) -> Reply:
    image = call.target("image")
    if image["type"] not in ("snapshot", "backup"):
        raise refused("forbidden", "only snapshots and backups can be deleted", 403)
    if image["protection"]["delete"]:
        raise protected("image")
    call.store.remove("image", image["id"])
    return Reply(204)


def _protect(call: Call) -> Reply:
    image = call.target("image")
    body = call.body()
    delete = body.flag("delete", image["protection"]["delete"])
    body.check()
    image["protection"] = {"delete": delete}
    return call.started(call.begin("change_protection", ("image", image["id"])))


def drop_backups(store: Store, server_id: int) -> None:
    """Delete a server's backups, when the server is deleted or backups are disabled."""
    for image in list(store.where("image", bound_to=server_id)):
        store.remove("image", image["id"])


ROUTES = [
    Route("GET", "/images", _list),
    Route("GET", "/images/{id:int}", _get),
    Route("PUT", "/images/{id:int}", _update),
    Route("DELETE", "/images/{id:int}", _delete),
    Route("POST", "/images/{id:int}/actions/change_protection", _protect),
]
