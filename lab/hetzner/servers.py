"""/servers: list, get, rename, delete."""

from lab.hetzner import primary_ips
from lab.hetzner.api import BY_NAME, Call, Reply, Route
from lab.hetzner.bodies import HOSTNAME
from lab.hetzner.errors import protected
from lab.hetzner.firewall_match import firewalls_of
from lab.hetzner.images import drop_backups
from lab.hetzner.server_view import status, view
from lab.hetzner.store import Store

SHARE = 0.25
"""Duration of a deletion, relative to a server creation."""


def _list(call: Call) -> Reply:
    servers = call.store.all("server")
    if wanted := call.query.getlist("status"):
        servers = [server for server in servers if status(server) in wanted]
    return call.listing("servers", servers, lambda s: view(call.store, s), sort=BY_NAME)


def _get(call: Call) -> Reply:
    return Reply(200, {"server": view(call.store, call.target("server"))})


def _update(call: Call) -> Reply:
    server = call.target("server")
    body = call.body()
    before = firewalls_of(call.store, server)
    call.rename("server", server, body, body.text("name", pattern=HOSTNAME))
    if firewalls_of(call.store, server) != before:
        machines = call.project.machines
        key = server["id"]
        call.begin("apply_firewall", ("server", key), work=lambda: machines.apply(key))
    return Reply(200, {"server": view(call.store, server)})


def forget(store: Store, key: int) -> None:
    """Remove a server and everything that refers to it."""
    store.remove("server", key)
    for ip in list(store.where("primary_ip", assignee_id=key)):
        primary_ips.release(store, ip)
    for ip in store.where("floating_ip", server=key):
        ip["server"] = None
    drop_backups(store, key)
    for volume in store.where("volume", server=key):
        volume["server"] = None
    resource = {"type": "server", "server": {"id": key}}
    for firewall in store.all("firewall"):
        if resource in firewall["applied_to"]:
            firewall["applied_to"].remove(resource)
    for balancer in store.all("load_balancer"):
        targets = balancer["targets"]
        balancer["targets"] = [t for t in targets if t.get("server") != resource["server"]]


def _delete(call: Call) -> Reply:
    server = call.target("server")
    key = server["id"]
    if server["protection"]["delete"]:
        raise protected("server")
    call.project.require_unlocked("server", key)
    address = primary_ips.of_server(call.store, key, "ipv4")
    forget(call.store, key)

    async def destroy() -> None:
        call.project.rescue.end(key)
        await call.project.machines.destroy(key)
        # Not earlier: the machine listens on the address.
        call.project.recycle_address(address if address and address["auto_delete"] else None)

    action = call.begin("delete_server", ("server", key), share=SHARE, work=destroy)
    return Reply(200, {"action": call.project.board.view(action)})


ROUTES = [
    Route("GET", "/servers", _list),
    Route("GET", "/servers/{id:int}", _get),
    Route("PUT", "/servers/{id:int}", _update),
    Route("DELETE", "/servers/{id:int}", _delete),
]
