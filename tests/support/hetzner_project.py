"""Plans faults and counts orders in the emulated Hetzner."""

from typing import Any

from hcloud.images import Image
from hcloud.locations import Location
from hcloud.server_types import ServerType

from lab.hetzner.testing import send_request
from oxide_components.common.facts import naming
from tests.support.hetzner_steps import client


class Hetzner:
    """A project in the emulator."""

    def __init__(self, root: str) -> None:
        self._root = root
        self.client = client(root)

    def plan_fault(self, fault: dict[str, Any]) -> None:
        assert send_request("POST", f"{self._root}/_lab/faults", fault)[0] == 201

    def add(self, name: str, server_type: str, labels: dict[str, str]) -> None:
        self.client.servers.create(
            name,
            ServerType(server_type),
            Image(name="debian-13"),
            location=Location("nbg1"),
            labels=labels,
        ).action.wait_until_finished()

    def add_node(self, index: int, server_type: str) -> None:
        labels = naming.labels("demo", pool="worker", index=index)
        self.add(f"demo-worker-{index}", server_type, labels)

    def names(self) -> list[str]:
        return [server.name for server in self.client.servers.get_all()]

    def orders(self) -> int:
        counts = send_request("GET", f"{self._root}/_lab/requests")[1]["requests"]
        return int(counts.get("POST /servers", 0))
