"""A fake Hetzner server for a node of the fake cluster."""

from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any

from hcloud import APIException
from hcloud.actions import Action, ActionFailedException

from tests.support.fakes.nodes.cluster import BOOT_SECONDS, FakeCluster


class ServerTypes:
    """A fake catalog that offers every server type, with properties that the test sets."""

    def __init__(self) -> None:
        self.available = True
        self.location = "fsn1"
        self.deprecation: Any = None
        self.disk = 160
        self.architecture = "x86"

    def get_by_name(self, name: str) -> SimpleNamespace:
        offer = SimpleNamespace(
            location=SimpleNamespace(name=self.location),
            available=self.available,
            deprecation=self.deprecation,
        )
        return SimpleNamespace(
            name=name,
            disk=self.disk,
            architecture=self.architecture,
            locations=[offer],
            cores=3,
            memory=4,
            prices=[],
        )


class FakeServer:
    """One server. Changes are logged in the cluster's `actions`."""

    STATUS_OFF = "off"
    id = 11
    created = datetime(2025, 1, 1, tzinfo=UTC)
    public_net = None
    protection = frozendict()

    def __init__(self, cluster: FakeCluster, name: str, server_type: str = "cpx21") -> None:
        self._cluster = cluster
        self._name = self.name = name
        self.labels: dict[str, str] = {}
        self._address = cluster.addresses[name]
        self.private_net = [SimpleNamespace(ip=self._address)]
        self.server_type = SimpleNamespace(name=server_type, architecture="x86", cores=3, memory=4)
        self.primary_disk_size = 80
        self.location = SimpleNamespace(name="fsn1")
        self.status = "running"
        self.shuts_down = True
        self.lookup_count = 0
        self.refusal: Exception | None = None
        self._failing: Exception | None = None
        self.starts_after_change = False
        """Whether Hetzner starts the server automatically after a type change."""
        self.offers = ServerTypes()

    @property
    def servers(self) -> FakeServer:
        """Return itself as the client for servers."""
        return self

    @property
    def server_types(self) -> ServerTypes:
        return self.offers

    def get_all(self, label_selector: str | None = None) -> list[FakeServer]:
        """The server has none of a cluster's labels, so only its ID finds it."""
        return [] if label_selector else [self]

    def get_by_id(self, server_id: int) -> FakeServer:
        assert int(server_id) in (10, 11, 12)
        self.lookup_count += 1
        return self

    def update(self, *, labels: dict[str, str]) -> FakeServer:
        self.labels = labels
        return self

    def reload(self) -> None:
        pass

    def wait_until_finished(self, max_retries: int | None = None) -> None:
        if self._failing is not None:
            failing = self._failing
            self._failing = None
            raise failing

    def shutdown(self) -> FakeServer:
        self._cluster.actions.append(f"shut down {self._name}")
        if self.shuts_down:
            self._cluster.alive.pop(self._address)
            self._cluster.clock.after(5, self._off)
        return self

    def power_off(self) -> FakeServer:
        self._cluster.actions.append(f"power off {self._name}")
        self._cluster.alive.pop(self._address, None)
        self._off()
        return self

    def power_on(self) -> FakeServer:
        assert self.status == "off"
        self._cluster.actions.append(f"power on {self._name}")
        self._on()
        return self

    def change_type(self, server_type: Any, *, upgrade_disk: bool) -> FakeServer:
        assert self.status == "off"
        assert not upgrade_disk, "a larger disk closes the way back"
        if isinstance(self.refusal, ActionFailedException):
            self._failing = self.refusal
            return self
        if self.refusal is not None:
            raise self.refusal
        self._cluster.actions.append(f"{self.server_type.name} -> {server_type.name}")
        self.server_type = SimpleNamespace(name=server_type.name, architecture="x86")
        if self.starts_after_change:
            self._on()
        return self

    def _off(self) -> None:
        self.status = "off"

    def _on(self) -> None:
        self.status = "running"
        self._cluster.clock.after(BOOT_SECONDS, lambda: self._cluster.boot(self._name))


def refused() -> APIException:
    """Hetzner's error for a sold-out server type."""
    return APIException("resource_unavailable", "server type not available in fsn1", details=None)


def failed() -> ActionFailedException:
    """The error of an action that Hetzner started and could not finish."""
    text = "server type not available in fsn1"
    error: Any = {"code": "resource_unavailable", "message": text, "details": {}}
    return ActionFailedException(Action(id=1, command="change_server_type", error=error))
