"""The model's Hetzner objects, as the hcloud provider creates them and the API client sees them."""

import zlib
from collections.abc import Mapping
from functools import partial
from types import SimpleNamespace
from typing import Any
from unittest.mock import ANY

from hcloud import APIException

from oxide_components.common.facts.hetzner_limits import server_type_architecture

from .objects import Server
from .primary_ips import PrimaryIps
from .program import PRIMARY_IP, SERVER
from .stock import LIMIT, LOCATIONS, NO_STOCK, SIZES, UNSUPPORTED, exceeds
from .world import World, labels_match

SUBNET = "hcloud:index/networkSubnet:NetworkSubnet"
GROUP = "hcloud:index/placementGroup:PlacementGroup"
NETWORK = "hcloud:index/network:Network"

REPLACED_FOR: Mapping[str, frozenset[str]] = {
    SERVER: frozenset({"userData", "image", "location", "sshKeys"}),
    PRIMARY_IP: frozenset({"type", "location"}),
    SUBNET: frozenset({"networkId", "type", "networkZone", "ipRange"}),
    NETWORK: frozenset({"ipRange"}),
    GROUP: frozenset({"type"}),
}
"""Inputs whose change makes the provider replace the resource."""


class CloudError(Exception):
    """A provider's error."""


class VanishedError(CloudError):
    """A creation that failed after the server got an id. Pulumi records it."""

    def __init__(self, id_: str, outputs: dict[str, Any]) -> None:
        super().__init__(f"server {outputs['name']}: action failed: {NO_STOCK}")
        self.id = id_
        self.outputs = outputs


class Cloud:
    """The hcloud provider, and in-cluster providers that only need the API."""

    def __init__(self, world: World) -> None:
        self._world = world

    def create(
        self, type_: str, name: str, inputs: Mapping[str, Any]
    ) -> tuple[str, dict[str, Any]]:
        """Create an object, and return its ID and outputs."""
        world = self._world
        world.call()
        self._require_api(type_)
        if type_ == SERVER:
            server = self._new_server(inputs)
            world.call()
            return server.id, self.outputs(SERVER, server.id, inputs)
        id_ = str(zlib.crc32(f"{type_} {name}".encode()))
        if type_ == SUBNET:
            id_ = f"{int(inputs['networkId'])}-{inputs['ipRange']}"
        if not type_.startswith("hcloud:"):
            return id_, dict(inputs)
        if (type_, id_) in world.objects:
            raise CloudError(f"{type_} {inputs.get('name')}: uniqueness_error")
        addresses = sum(kind == PRIMARY_IP for kind, _ in world.objects)
        if type_ == PRIMARY_IP and exceeds(addresses + 1, world.stock.primary_ips):
            raise CloudError(f"primary IP {inputs['name']}: {LIMIT}")
        world.objects[type_, id_] = dict(inputs)
        if type_ == GROUP:
            # Only its servers record its id, so one without servers is found by its name alone.
            world.objects[type_, id_]["is_unused"] = True
        if type_ == PRIMARY_IP:
            world.objects[type_, id_]["address"] = f"198.51.{world.new_id()}.1"
        world.call()
        return id_, self.outputs(type_, id_, inputs)

    def outputs(self, type_: str, id_: str, inputs: Mapping[str, Any]) -> dict[str, Any]:
        """The provider's outputs for an existing object."""
        outputs = dict(inputs)
        if type_ == SERVER:
            server = self._world.servers[id_]
            outputs |= {
                "id": id_,
                "public": server.public,
                "private": server.private,
                "serverType": server.type,
            }
        elif type_ == PRIMARY_IP:
            outputs["address"] = outputs["ipAddress"] = self._world.objects[type_, id_]["address"]
        return outputs

    def exists(self, type_: str, id_: str) -> bool:
        """Whether a refresh finds it."""
        if not type_.startswith("hcloud:"):
            return True
        return (
            id_ in self._world.servers if type_ == SERVER else (type_, id_) in self._world.objects
        )

    def update(self, type_: str, id_: str, inputs: Mapping[str, Any], changed: set[str]) -> None:
        """Change an object in place."""
        self._world.call()
        self._require_api(type_)
        if type_ == SERVER:
            if id_ not in self._world.servers:
                raise CloudError(f"server {id_}: not_found")
            server = self._world.servers[id_]
            server.labels = dict(inputs["labels"])
            if changed & {"serverType", "publicNets", "placementGroupId", "networks"}:
                self._world.stop(server, f"update of {sorted(changed)}", permanently=False)
                self._world.violations.append(f"the provider powered {server.name} off: {changed}")
        else:
            self._world.objects[type_, id_].update(inputs)
        self._world.call()

    def delete(self, type_: str, id_: str) -> None:
        """Delete an object. Like the real provider, it fails if a server no longer exists."""
        world = self._world
        world.call()
        self._raise_injected_error()
        if type_ == SERVER:
            if id_ not in world.servers:
                raise CloudError(f"server {id_}: not_found")
            server = world.servers[id_]
            if server.protected:
                raise CloudError(f"server {server.name}: protected")
            world.stop(server, "server deleted", permanently=True)
            del world.servers[id_]
        elif type_ == GROUP and any(
            server.placement_group == float(id_) for server in world.servers.values()
        ):
            raise CloudError(f"placement group {id_}: still in use")
        else:
            world.objects.pop((type_, id_), None)
        world.call()

    def _new_server(self, inputs: Mapping[str, Any]) -> Server:
        world = self._world
        if world.server_named(inputs["name"]) is not None:
            raise CloudError(f"server {inputs['name']}: uniqueness_error")
        if code := _refusal(world, inputs["serverType"], inputs["location"]):
            raise CloudError(f"server {inputs['name']}: {code}")
        id_ = world.new_id()
        if world.stock.vanishes():
            raise VanishedError(id_, {**inputs, "id": id_})
        address = inputs["networks"][0].get("ip") or world.free_worker_address()
        primary = inputs["publicNets"][0].get("ipv4")
        public = f"192.0.{id_}.1"
        if primary is not None:
            public = world.objects[PRIMARY_IP, str(int(primary))]["address"]
        server = Server(
            id=id_,
            name=inputs["name"],
            labels=dict(inputs["labels"]),
            type=inputs["serverType"],
            private=address,
            public=public,
            placement_group=inputs["placementGroupId"],
            user_data=inputs["userData"],
            config=inputs["userData"],
            booted_config=inputs["userData"],
            etcd_config=inputs["userData"],
            created_at=world.now,
            up_at=world.now + world.random.randint(20, 90),
        )
        world.write_image(server, inputs["image"])
        world.objects[GROUP, str(int(server.placement_group))].pop("is_unused", None)
        world.servers[id_] = server
        world.touch(server.name, "server created")
        return server

    def _require_api(self, type_: str) -> None:
        self._raise_injected_error()
        in_cluster = type_.startswith("kubernetes:")
        if in_cluster and not self._world.api_serves():
            raise CloudError(f"{type_}: cluster unreachable")

    def _raise_injected_error(self) -> None:
        if self._world.cloud_refusals > 0:
            self._world.cloud_refusals -= 1
            raise CloudError("hcloud: server error")


class Client:
    """Hetzner's official client, as recovery uses it."""

    def __init__(self, world: World) -> None:
        self.servers = _Servers(world)
        self.server_types = SimpleNamespace(
            get_by_name=partial(_server_type, world),
            get_all=lambda: [_server_type(world, name) for name in SIZES],
        )
        self.images = SimpleNamespace(get_by_id=_image)
        self.networks = _Objects(world, NETWORK)
        self.firewalls = _Objects(world, "hcloud:index/firewall:Firewall")
        self.placement_groups = _Objects(world, GROUP)
        self.primary_ips = PrimaryIps(world)
        self.load_balancers = _Objects(world, "hcloud:index/loadBalancer:LoadBalancer")
        # The cluster's controllers create no volumes in the model.
        self.volumes = _Objects(world, "hcloud:index/volume:Volume")
        # Nothing in the model depends on the key.
        self.ssh_keys = SimpleNamespace(get_all=list, create=lambda *_: SimpleNamespace(id=77))


class _Objects:
    def __init__(self, world: World, type_: str) -> None:
        self._world = world
        self._type = type_

    def get_all(
        self, *, name: str | None = None, label_selector: str = ""
    ) -> list[SimpleNamespace]:
        return [
            SimpleNamespace(
                id=int(id_),
                name=fields["name"] if fields.get("is_unused") else f"renamed-{id_}",
                labels=dict(fields.get("labels") or {}),
                delete=partial(_delete, self._world, type_, id_),
                servers=[
                    int(server.id)
                    for server in self._world.servers.values()
                    if server.placement_group == float(id_)
                ],
            )
            for (type_, id_), fields in self._world.objects.items()
            if type_ == self._type
            and name in (None, fields["name"])
            and (not label_selector or labels_match(fields.get("labels") or {}, label_selector))
        ]

    def get_by_id(self, id_: int) -> SimpleNamespace:
        if self._type != NETWORK:
            return _only([resource for resource in self.get_all() if resource.id == id_])
        ranges = [
            subnet["ipRange"]
            for (type_, _), subnet in self._world.objects.items()
            if type_ == SUBNET and int(subnet["networkId"]) == id_
        ]
        return SimpleNamespace(
            id=id_, subnets=[SimpleNamespace(ip_range=ip_range) for ip_range in ranges], routes=[]
        )


class _Servers:
    def __init__(self, world: World) -> None:
        self._world = world

    def get_all(self, *, label_selector: str | None = None) -> list[_BoundServer]:
        if label_selector is None and self._world.listing_refusals > 0:
            self._world.listing_refusals -= 1
            raise APIException("rate_limit_exceeded", "limit reached", None)
        return self._matching(label_selector)

    def _matching(self, label_selector: str | None = None) -> list[_BoundServer]:
        return [
            _BoundServer(self._world, server)
            for server in (*self._world.servers.values(), *self._world.trials.values())
            if label_selector is None or labels_match(server.labels, label_selector)
        ]

    def get_by_id(self, id_: int) -> _BoundServer:
        self._world.call()
        return _only([server for server in self._matching() if server.id == id_])

    def create(self, name: str, server_type: Any, _image: Any, **options: Any) -> SimpleNamespace:
        world = self._world
        world.call()
        assert not options["start_after_create"]
        if any(server.name == name for server in world.trials.values()):
            raise APIException("uniqueness_error", name, None)
        if code := _refusal(world, server_type.name, options["location"].name):
            raise _api_error(code)
        unused: dict[str, Any] = dict.fromkeys(("private", "public", "user_data", "config"), "")
        server = Server(
            id=world.new_id(),
            name=name,
            labels=options["labels"],
            type=server_type.name,
            on=False,
            placement_group=0,
            created_at=world.now,
            up_at=0,
            **unused,
        )
        if not (vanishes := world.stock.vanishes()):
            world.trials[server.id] = server
        world.call()
        action = _Action(world, NO_STOCK if vanishes else None)
        return SimpleNamespace(server=_BoundServer(world, server), action=action)


def _types(world: World) -> list[str]:
    return [
        server.type for server in (*world.servers.values(), *world.trials.values()) if server.type
    ]


def _refusal(world: World, server_type: str, location: str) -> str | None:
    if world.no_stock > 0:
        world.no_stock -= 1
        return NO_STOCK
    return world.stock.refusal(server_type, location, _types(world))


def _api_error(refusal: str) -> APIException:
    return APIException("invalid_input" if refusal == UNSUPPORTED else refusal, refusal, None)


def _only(matches: list[Any]) -> Any:
    if not matches:
        raise APIException("not_found", "not found", None)
    return matches[0]


def _delete(world: World, type_: str, id_: str) -> None:
    try:
        Cloud(world).delete(type_, id_)
    except CloudError as error:
        raise APIException(str(error).rpartition(": ")[2], str(error), None) from None


_LOCATION = SimpleNamespace(name="nbg1")


def _server_type(world: World, name: str) -> SimpleNamespace:
    offers = [
        SimpleNamespace(
            location=SimpleNamespace(name=location),
            deprecation=None,
            available=world.stock.is_listed(name, location, _types(world)),
        )
        for location in LOCATIONS
    ]
    (cores, memory) = SIZES[name]
    architecture = server_type_architecture(name)
    return SimpleNamespace(
        name=name,
        architecture=architecture,
        cores=cores,
        memory=memory,
        disk=0,
        locations=offers,
        prices=[],
    )


def _image(id_: int) -> SimpleNamespace:
    return SimpleNamespace(id=id_, architecture="x86", disk_size=0)


class _BoundServer:
    """A server as the client returns it. Its fields are those of the last request."""

    STATUS_OFF = "off"

    def __init__(self, world: World, server: Server) -> None:
        self._world = world
        self._server = server
        self.id = int(server.id)
        self.created = server.created
        primary = PrimaryIps(world).of(server)
        self.public_net = SimpleNamespace(ipv4=primary, primary_ipv4=primary, firewalls=[])
        self.placement_group = SimpleNamespace(id=int(server.placement_group))
        # The model has one network, and every server is in it.
        self.private_net = [SimpleNamespace(network=SimpleNamespace(id=ANY), ip=server.private)]
        self._load_fields()

    def reload(self) -> None:
        self._world.call()
        self._load_fields()

    def _load_fields(self) -> None:
        self.status = "running" if self._server.on else "off"
        self.server_type = _server_type(self._world, self._server.type)
        self.primary_disk_size = 0
        self.location = _LOCATION
        # All servers are renamed at Hetzner, without the nodes noticing.
        self.name, self.labels = f"renamed-{self.id}", dict(self._server.labels)
        self.protection = dict.fromkeys(("delete", "rebuild"), self._server.protected)

    def update(self, *, labels: dict[str, str]) -> Any:
        self._world.call()
        self._server.labels = dict(labels)
        self._load_fields()
        return self

    def delete(self) -> _Action:
        if self._server.id in self._world.trials:
            self._world.call()
            del self._world.trials[self._server.id]
        else:
            _delete(self._world, SERVER, self._server.id)
        return _Action(self._world)

    def shutdown(self) -> _Action:
        # A hung system ignores the shutdown signal.
        if not self._world.hangs(self._server):
            self._world.stop(self._server, "shut down", permanently=False)
        return _Action(self._world)

    def power_off(self) -> _Action:
        self._world.stop(self._server, "powered off", permanently=False)
        return _Action(self._world)

    def power_on(self) -> _Action:
        if not self._server.on:
            self._world.touch(self._server.name, "powered on")
            self._world.boot(self._server)
        return _Action(self._world)

    def reset(self) -> _Action:
        assert self._server.on, "Hetzner resets only servers that run"
        self._world.stop(self._server, "reset at Hetzner", permanently=False)
        self._world.boot(self._server)
        return _Action(self._world)

    def rebuild(self, image: Any, *, user_data: str) -> SimpleNamespace:
        world = self._world
        server = self._server
        world.call()
        if server.protected:
            raise APIException("protected", "server is protected", None)
        was_on = server.on
        if server.etcd_data and world.member_on(server):
            world.violations.append(f"{server.name} was rebuilt while it was a member of etcd")
        world.stop(server, "rebuilt", permanently=True)
        server.user_data = user_data
        server.config = None
        server.staged = None
        server.etcd_data = False
        world.write_image(server, image.id)
        if was_on:
            world.boot(server)
        return SimpleNamespace(action=_Action(world))

    def change_type(self, server_type: Any, *, upgrade_disk: bool) -> _Action:
        assert not self._server.on, "Hetzner changes only servers that are off"
        assert not upgrade_disk, "a larger disk never shrinks again"
        # The cores of its old type do not count against the limit.
        old = self._server.type
        self._server.type = ""
        code = _refusal(self._world, server_type.name, _LOCATION.name)
        self._server.type = old
        if code:
            raise _api_error(code)
        self._world.touch(self._server.name, "server type changed")
        self._server.type = server_type.name
        if self._world.random.random() < 0.5:
            # Hetzner sometimes starts the server automatically.
            self.power_on()
        return _Action(self._world)


class _Action:
    STATUS_ERROR = "error"
    STATUS_SUCCESS = "success"

    def __init__(self, world: World, error: str | None = None) -> None:
        self._world = world
        self.id = 1
        self.command = "action"
        self.error = error and {"code": error, "message": error}
        self.status = self.STATUS_ERROR if error else self.STATUS_SUCCESS

    def reload(self) -> None:
        self._world.call()

    def wait_until_finished(self, max_retries: int | None = None) -> None:
        self._world.call()
