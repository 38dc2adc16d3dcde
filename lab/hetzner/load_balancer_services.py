"""The services (listening ports) of a load balancer."""

from typing import Any

from lab.hetzner import catalog
from lab.hetzner.api import Call, Reply, Route
from lab.hetzner.bodies import Body
from lab.hetzner.errors import limit_exceeded, not_found, refused
from lab.hetzner.store import Record

PROTOCOLS = ("tcp", "http", "https")
_DEFAULT_PORTS = {"http": (80, 80), "https": (443, 80)}
_PORT: dict[str, Any] = {"low": 1, "high": 65535}


def _http(body: Body, old: Record | None) -> Record:
    base = old or {
        "cookie_name": "HCLBSTICKY",
        "cookie_lifetime": 300,
        "certificates": [],
        "redirect_http": False,
        "sticky_sessions": False,
        "timeout_idle": 60,
    }
    requested = {
        "cookie_name": body.text("cookie_name"),
        "cookie_lifetime": body.integer("cookie_lifetime", low=1, high=86400),
        "certificates": body.integers("certificates") if body.has("certificates") else None,
        "redirect_http": body.flag("redirect_http"),
        "sticky_sessions": body.flag("sticky_sessions"),
        "timeout_idle": body.integer("timeout_idle", low=1, high=3600),
    }
    return {**base, **{name: value for name, value in requested.items() if value is not None}}


def _health_check(body: Body, old: Record) -> Record:
    requested: dict[str, Any] = {
        "protocol": body.text("protocol", choices=("tcp", "http")),
        "port": body.integer("port", **_PORT),
        "interval": body.integer("interval", low=3, high=60),
        "timeout": body.integer("timeout", low=1, high=60),
        "retries": body.integer("retries", low=1, high=5),
    }
    check = {**old, **{name: value for name, value in requested.items() if value is not None}}
    http = body.child("http")
    if check["protocol"] == "tcp":
        return {**check, "http": None}
    base = old["http"] or _default_http_check()
    requested_http = (
        {
            "domain": http.text("domain", maximum=128),
            "path": http.text("path", maximum=256),
            "response": http.text("response", maximum=256),
            "status_codes": http.strings("status_codes"),
            "tls": http.flag("tls"),
        }
        if http
        else {}
    )
    return {**check, "http": {**base, **{n: v for n, v in requested_http.items() if v is not None}}}


def _default_http_check() -> Record:
    codes = ["2??", "3??"]
    return {"domain": "", "path": "/", "response": "", "status_codes": codes, "tls": False}


def new_service(body: Body) -> Record:
    """Parse a service from a request. Problems are recorded in the body."""
    protocol = body.text("protocol", required=True, choices=PROTOCOLS)
    default_ports = _DEFAULT_PORTS.get(protocol or "", (None, None))
    listen = (
        body.integer("listen_port", required=default_ports[0] is None, **_PORT) or default_ports[0]
    )
    destination = (
        body.integer("destination_port", required=default_ports[1] is None, **_PORT)
        or default_ports[1]
    )
    is_http = protocol in ("http", "https")
    check: Record = {
        "protocol": "http" if is_http else "tcp",
        "port": destination,
        "interval": 15,
        "timeout": 10,
        "retries": 3,
        "http": _default_http_check() if is_http else None,
    }
    wanted_check = body.child("health_check")
    wanted_http = body.child("http")
    return {
        "protocol": protocol,
        "listen_port": listen,
        "destination_port": destination,
        "proxyprotocol": body.flag("proxyprotocol", False),
        "http": _http(wanted_http or Body({}), None) if is_http else None,
        "health_check": _health_check(wanted_check, check) if wanted_check else check,
    }


def add(balancer: Record, service: Record) -> None:
    """
    Add the service if its port is free and the limit allows it.

    Raises:
        ApiError: source_port_already_used or resource_limit_exceeded.
    """
    kind = catalog.LOAD_BALANCER_TYPES[balancer["load_balancer_type"]]
    if any(other["listen_port"] == service["listen_port"] for other in balancer["services"]):
        message = f"source port {service['listen_port']} is already in use"
        raise refused("source_port_already_used", message)
    if len(balancer["services"]) >= kind["max_services"]:
        message = (
            f"a load balancer of type {kind['name']} has at most {kind['max_services']} services"
        )
        raise limit_exceeded(["load_balancer_services"], message)
    balancer["services"].append(service)


def _target(call: Call) -> Record:
    balancer = call.target("load_balancer")
    call.project.require_unlocked("load_balancer", balancer["id"])
    return balancer


def _start_action(call: Call, command: str, balancer: Record) -> Reply:
    subject = ("load_balancer", balancer["id"])
    work = call.project.balancers.sync
    return call.started(call.begin(command, subject, work=work))


def _find(balancer: Record, body: Body) -> int:
    port = body.integer("listen_port", required=True)
    body.check()
    for index, service in enumerate(balancer["services"]):
        if service["listen_port"] == port:
            return index
    raise not_found("service", port)


def _add(call: Call) -> Reply:
    balancer = _target(call)
    body = call.body()
    service = new_service(body)
    body.check()
    add(balancer, service)
    return _start_action(call, "add_service", balancer)


def _update(call: Call) -> Reply:
    balancer = _target(call)
    body = call.body()
    index = _find(balancer, body)
    old = balancer["services"][index]
    protocol = body.text("protocol", choices=PROTOCOLS) or old["protocol"]
    destination = body.integer("destination_port", **_PORT) or old["destination_port"]
    check = body.child("health_check")
    http = body.child("http")
    is_http = protocol in ("http", "https")
    new = {
        **old,
        "protocol": protocol,
        "destination_port": destination,
        "proxyprotocol": body.flag("proxyprotocol", old["proxyprotocol"]),
        "http": _http(http or Body({}), old["http"]) if is_http else None,
        "health_check": _health_check(check, old["health_check"]) if check else old["health_check"],
    }
    body.check()
    balancer["services"][index] = new
    return _start_action(call, "update_service", balancer)


def _delete(call: Call) -> Reply:
    balancer = _target(call)
    del balancer["services"][_find(balancer, call.body())]
    return _start_action(call, "delete_service", balancer)


ROUTES = [
    Route("POST", "/load_balancers/{id:int}/actions/add_service", _add),
    Route("POST", "/load_balancers/{id:int}/actions/update_service", _update),
    Route("POST", "/load_balancers/{id:int}/actions/delete_service", _delete),
]
