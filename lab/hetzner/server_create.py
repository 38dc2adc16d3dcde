"""POST /servers."""

import secrets
from typing import Any

from lab.hetzner import catalog, firewall_match, placement_groups, primary_ips, stock
from lab.hetzner.actions import now
from lab.hetzner.api import Call, Reply, Route
from lab.hetzner.bodies import HOSTNAME, Body
from lab.hetzner.errors import invalid_field, limit_exceeded, refused, unsupported_location
from lab.hetzner.image_seed import system_of
from lab.hetzner.machines import INITIALIZING
from lab.hetzner.server_attach import attach
from lab.hetzner.server_view import view
from lab.hetzner.servers import forget
from lab.hetzner.store import Record

MAX_USER_DATA = 32 * 1024
"""Maximum size of the user data, in bytes."""

DEFAULT_LOCATIONS = ("fsn1", "nbg1", "hel1", "ash", "hil", "sin")
"""Tried in this order when a request names none."""


def orderable_type(call: Call, reference: str) -> Record:
    """The server type, if it is still sold somewhere.

    Raises:
        ApiError: invalid_input.
    """
    kind = catalog.lookup(stock.server_types(call.project), reference)
    if kind is None:
        raise invalid_field("server_type", f"server type {reference} not found")
    if kind["deprecated"]:
        raise invalid_field("server_type", f"server type {kind['id']} is deprecated")
    return kind


def usable_image(call: Call, reference: str, architecture: str) -> Record:
    """
    The referenced image, if servers of this architecture can boot it.

    Raises:
        ApiError: invalid_input.
    """
    named = call.store.where("image", name=reference, architecture=architecture)
    image = next(named, None) or call.store.named("image", reference)
    if image is None:
        raise invalid_field("image", f"image {reference} not found")
    if image["architecture"] != architecture:
        message = f"image is for {image['architecture']}, the server type is {architecture}"
        raise invalid_field("image", message)
    return image


def _choose_location(body: Body, kind: Record, ips: dict[str, Record]) -> str:
    """
    The location: the requested one, or else that of the primary IPs, or else any with the type.
    """
    availability = {offer["name"]: offer["available"] for offer in kind["locations"]}
    wanted = body.reference("location")
    body.check()
    if wanted is None:
        candidates = [ip["location"] for ip in ips.values()] + list(DEFAULT_LOCATIONS)
        wanted = next((name for name in candidates if availability.get(name)), "")
    location = catalog.lookup(catalog.LOCATIONS, wanted)
    if location is None:
        raise invalid_field("location", f"location {wanted} not found")
    if location["name"] not in availability:
        raise unsupported_location()
    if not availability[location["name"]]:
        message = f"server type {kind['name']} is not available in {location['name']}"
        raise refused("resource_unavailable", message, 412)
    return str(location["name"])


def _requested_ips(call: Call, net: Body | None) -> dict[str, Record]:
    """The existing primary IPs that the request names, by type."""
    ips = {}
    for version in primary_ips.TYPES:
        key = net.integer(version) if net else None
        if not key:
            continue
        ip = call.store.find("primary_ip", key)
        if ip["type"] != version:
            message = f"primary IP {key} is not of type {version}"
            raise refused("primary_ip_version_mismatch", message, 412)
        if ip["assignee_id"]:
            raise refused("primary_ip_assigned", f"primary IP {key} is already assigned")
        ips[version] = ip
    return ips


def _checked_user_data(body: Body) -> str:
    user_data = body.text("user_data") or ""
    if len(user_data.encode()) > MAX_USER_DATA:
        body.fail("user_data", f"is too long (maximum is {MAX_USER_DATA} bytes)")
    return user_data


def _create(call: Call) -> Reply:
    store = call.store
    body = call.body()
    name = body.text("name", required=True, pattern=HOSTNAME)
    type_name = body.reference("server_type", required=True)
    image_name = body.reference("image", required=True)
    labels = body.labels()
    user_data = _checked_user_data(body)
    start = body.flag("start_after_create", True)
    keys = body.references("ssh_keys")
    network_ids = body.integers("networks")
    volume_ids = body.integers("volumes")
    firewall_ids = [item.integer("firewall", required=True) for item in body.children("firewalls")]
    group_id = body.integer("placement_group")
    net = body.child("public_net")
    enabled = {v: net.flag(f"enable_{v}", True) if net else True for v in primary_ips.TYPES}
    if body.has("datacenter"):
        body.fail("datacenter", "was removed, use location")
    body.check()

    store.require_free_name("server", name)
    kind = orderable_type(call, type_name or "")
    image = usable_image(call, image_name or "", kind["architecture"])
    ips = _requested_ips(call, net)
    location = _choose_location(body, kind, ips)
    for ip in ips.values():
        if ip["location"] != location:
            message = f"primary IP {ip['id']} is in {ip['location']}, the server in {location}"
            raise refused("primary_ip_datacenter_mismatch", message)
    versions = [version for version in primary_ips.TYPES if enabled[version] or version in ips]
    if start and not versions and not network_ids:
        raise invalid_field("public_net", "a server needs a network interface to be started")
    group = store.find("placement_group", group_id) if group_id else None
    if group:
        placement_groups.require_room(store, group)
    networks = [store.find("network", key) for key in network_ids]
    firewalls = [store.find("firewall", key or 0) for key in firewall_ids]
    if len(firewalls) > firewall_match.MAX_FIREWALLS_PER_SERVER:
        message = f"a server has at most {firewall_match.MAX_FIREWALLS_PER_SERVER} firewalls"
        raise limit_exceeded(["firewalls_per_server"], message)
    if firewalls and not versions:
        message = "firewalls need a server with a public network interface"
        raise refused("private_net_only_server", message)
    ssh_keys = [call.named("ssh_key", key)["id"] for key in keys]
    volumes = [store.find("volume", key) for key in volume_ids]
    for volume in volumes:
        if volume["location"] != location or volume["server"]:
            raise invalid_field("volumes", f"volume {volume['id']} cannot be attached here")
    new_ips = len(versions) - len(ips)
    stock.require_room(call.project, servers=1, cores=kind["cores"], primary_ips=new_ips)
    stock.require_stock(call.project, kind["name"], location)

    fields: dict[str, Any] = {
        "name": name,
        "created": now(),
        "server_type": kind["name"],
        "location": location,
        "image": image["id"],
        "os": system_of(image),
        "user_data": user_data,
        "labels": labels or {},
        "placement_group": group["id"] if group else None,
        "private_net": [],
        "protection": {"delete": False, "rebuild": False},
        "power": "on" if start else "off",
        "transition": None,
        "primary_disk_size": kind["disk"],
        "backup_window": None,
        "rescue_enabled": False,
        "ssh_keys": ssh_keys,
    }
    server = store.add("server", fields)
    key = server["id"]
    try:
        for network in networks:
            attach(call, server, network)
    except Exception:
        store.remove("server", key)
        raise
    for version in versions:
        ip = ips.get(version) or primary_ips.new(call.project, version, location, auto_delete=True)
        ip["assignee_id"] = key
    for firewall in firewalls:
        resource = {"type": "server", "server": {"id": key}}
        if resource not in firewall["applied_to"]:
            firewall["applied_to"].append(resource)
    for volume in volumes:
        volume["server"] = key
    return _begin(call, server, bool(start), with_password=not ssh_keys)


def _begin(call: Call, server: Record, start: bool, *, with_password: bool) -> Reply:
    key = server["id"]
    machines = call.project.machines
    board = call.project.board
    refusal = stock.late_refusal(call.project, server["server_type"], server["location"])

    async def create() -> None:
        if refusal:
            forget(call.store, key)
            raise refusal
        await machines.create(key)

    if call.failure:
        server["power"] = "off"
    action, *following = call.begin_several(
        "create_server",
        ("server", key),
        share=1.0,
        work=create,
        late=True,
        locks=[("server", key)],
        transition=(server, INITIALIZING),
        next_command="start_server" if start else "",
    )
    return call.started(
        action,
        server=view(call.store, server),
        next_actions=[board.view(record) for record in following],
        root_password=secrets.token_urlsafe(15) if with_password else None,
    )


ROUTES = [Route("POST", "/servers", _create)]
