"""Primary IPs as Hetzner's client shows them. A server has the IP whose address is its `public`."""

from types import SimpleNamespace
from typing import Any

from hcloud import APIException

from .objects import Server
from .program import PRIMARY_IP
from .stock import LIMIT, exceeds
from .world import World, labels_match


class PrimaryIps:
    def __init__(self, world: World) -> None:
        self._world = world

    def get_all(self, *, name: str | None = None, label_selector: str = "") -> list[PrimaryIp]:
        return [
            PrimaryIp(self._world, id_, fields)
            for (type_, id_), fields in self._world.objects.items()
            if type_ == PRIMARY_IP
            and name in (None, fields["name"])
            and (not label_selector or labels_match(fields.get("labels") or {}, label_selector))
        ]

    def get_by_id(self, id_: int) -> PrimaryIp:
        for primary_ip in self.get_all():
            if primary_ip.id == id_:
                return primary_ip
        raise APIException("not_found", "not found", None)

    def create(self, *, name: str, labels: Any, auto_delete: bool, **_: Any) -> SimpleNamespace:
        """Hand out the address that was released last."""
        world = self._world
        world.call()
        if exceeds(len(self.get_all()) + 1, world.stock.primary_ips):
            raise APIException(LIMIT, LIMIT, None)
        id_ = world.new_id()
        address = world.released.pop() if world.released else f"198.51.{id_}.1"
        fields = {"name": name, "address": address, "labels": labels, "autoDelete": auto_delete}
        world.objects[PRIMARY_IP, id_] = fields | {"shown_as": name}
        world.call()
        return SimpleNamespace(primary_ip=self.get_by_id(int(id_)))

    def of(self, server: Server) -> PrimaryIp | None:
        """The IP that comes with a worker's server is among the objects only once it is changed."""
        if not server.public:
            return None
        default_fields = {
            "name": f"primary_ip-{server.id}",
            "address": server.public,
            "autoDelete": True,
        }
        listed = (primary_ip for primary_ip in self.get_all() if primary_ip.ip == server.public)
        return next(listed, PrimaryIp(self._world, f"{server.id}000", default_fields))


class PrimaryIp:
    def __init__(self, world: World, id_: str, fields: dict[str, Any]) -> None:
        self._world = world
        self._key = (PRIMARY_IP, id_)
        self._fields = fields
        self.id = int(id_)
        self.ip = fields["address"]
        self.name = fields.get("shown_as", f"renamed-{id_}")
        self.labels = dict(fields.get("labels") or {})
        self.auto_delete = bool(fields.get("autoDelete"))
        self.protection = {"delete": bool(fields.get("protected"))}
        self.assignee_id = int(server.id) if (server := self._server()) else None

    def update(self, *, name: str | None = None, labels: Any = None) -> None:
        changes = {"shown_as": name, "labels": labels}
        self._world.call()
        self._fields.update({key: value for key, value in changes.items() if value is not None})
        self._world.objects[self._key] = self._fields
        self._world.call()

    def unassign(self) -> SimpleNamespace:
        self._world.objects[self._key] = self._fields
        server = self._server()
        assert server, "the IP is not assigned"
        return self._set(server, "")

    def assign(self, id_: int, _type: str) -> SimpleNamespace:
        server = self._world.servers[str(id_)]
        assert not server.public, "the server already has an IPv4 address"
        return self._set(server, self.ip)

    def delete(self) -> None:
        self._world.call()
        assert not self.protection["delete"], "the IP is protected"
        if self._server():
            raise APIException("must_be_unassigned", "the IP is assigned", None)
        if self._world.objects.pop(self._key, None):
            self._world.released.append(self.ip)
        self._world.call()

    def _server(self) -> Server | None:
        return next(
            (server for server in self._world.servers.values() if server.public == self.ip), None
        )

    def _set(self, server: Server, address: str) -> SimpleNamespace:
        self._world.call()
        assert not server.on, "Hetzner changes the IPs only of servers that are off"
        server.public = address
        return SimpleNamespace(wait_until_finished=self._world.call)
