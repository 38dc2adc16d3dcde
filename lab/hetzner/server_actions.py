"""The remaining actions of a server: protection, reverse DNS, backups, rescue, snapshots."""

import secrets
from typing import Any

from lab.hetzner import catalog, image_seed, primary_ips
from lab.hetzner.actions import now
from lab.hetzner.api import Call, Reply, Route
from lab.hetzner.errors import invalid_field, refused
from lab.hetzner.images import drop_backups
from lab.hetzner.server_power import target
from lab.hetzner.store import Record

COPY_SHARE = 0.5
"""Duration of a disk copy, relative to a server creation."""


def _start_action(call: Call, command: str, server: Record, **more: Any) -> Reply:
    return call.started(call.begin(command, ("server", server["id"])), **more)


def _protect(call: Call) -> Reply:
    server = call.target("server")
    body = call.body()
    delete = body.flag("delete", server["protection"]["delete"])
    rebuild = body.flag("rebuild", server["protection"]["rebuild"])
    if delete != rebuild:
        body.fail("delete", "must have the same value as rebuild")
    body.check()
    server["protection"] = {"delete": delete, "rebuild": rebuild}
    return _start_action(call, "change_protection", server)


def _change_dns_ptr(call: Call) -> Reply:
    server = call.target("server")
    body = call.body()
    ip = body.text("ip", required=True) or ""
    name = body.text("dns_ptr")
    body.check()
    version = "ipv6" if ":" in ip else "ipv4"
    address = primary_ips.of_server(call.store, server["id"], version)
    if address is None:
        raise invalid_field("ip", f"{ip} does not belong to server {server['id']}")
    primary_ips.set_dns_ptr(address, ip, name)
    return _start_action(call, "change_dns_ptr", server)


def _enable_backup(call: Call) -> Reply:
    server = target(call)
    server["backup_window"] = "22-02"
    return _start_action(call, "enable_backup", server)


def _disable_backup(call: Call) -> Reply:
    server = target(call)
    server["backup_window"] = None
    drop_backups(call.store, server["id"])
    return _start_action(call, "disable_backup", server)


def _enable_rescue(call: Call) -> Reply:
    server = target(call)
    body = call.body()
    body.text("type", choices=("linux64",))
    keys = body.integers("ssh_keys")
    body.check()
    server["rescue_keys"] = [call.store.find("ssh_key", key)["id"] for key in keys]
    server["rescue_enabled"] = True
    return _start_action(call, "enable_rescue", server, root_password=secrets.token_urlsafe(15))


def _disable_rescue(call: Call) -> Reply:
    server = target(call)
    server["rescue_enabled"] = False
    return _start_action(call, "disable_rescue", server)


def _reset_password(call: Call) -> Reply:
    return _start_action(
        call, "reset_password", target(call), root_password=secrets.token_urlsafe(15)
    )


def _request_console(call: Call) -> Reply:
    password = secrets.token_urlsafe(15)
    url = "wss://console.invalid/"
    return _start_action(call, "request_console", target(call), wss_url=url, password=password)


def _create_image(call: Call) -> Reply:
    server = target(call)
    body = call.body()
    kind = body.text("type", choices=("snapshot", "backup")) or "snapshot"
    description = body.text("description")
    labels = body.labels()
    body.check()
    if kind == "backup" and not server["backup_window"]:
        raise refused("service_error", f"backups are not enabled for server {server['id']}")
    architecture = catalog.server_type(server["server_type"])["architecture"]
    source = call.store.get("image", server["image"] or 0)
    fields: dict[str, Any] = {
        "image_size": 0.3,
        "disk_size": server["primary_disk_size"],
        "created": now(),
        "created_from": {"id": server["id"], "name": server["name"]},
        "bound_to": server["id"] if kind == "backup" else None,
        "os_flavor": source["os_flavor"] if source else "unknown",
        "labels": labels or {},
        "status": "creating",
        "system": server.get("disk", server["os"]),
    }
    text = description or f"snapshot of {server['name']}"
    image = call.store.add("image", image_seed.image(kind, architecture, text, **fields))
    key = ("server", server["id"])
    action = call.begin(
        "create_image",
        key,
        share=COPY_SHARE,
        then=lambda: image.update(status="available"),
        locks=[key],
    )
    return call.started(action, image=image_seed.view(image))


ROUTES = [
    Route("POST", f"/servers/{{id:int}}/actions/{name}", handler)
    for name, handler in (
        ("change_protection", _protect),
        ("change_dns_ptr", _change_dns_ptr),
        ("enable_backup", _enable_backup),
        ("disable_backup", _disable_backup),
        ("enable_rescue", _enable_rescue),
        ("disable_rescue", _disable_rescue),
        ("reset_password", _reset_password),
        ("request_console", _request_console),
        ("create_image", _create_image),
    )
]
