"""A fake Hetzner load balancer with its target servers."""

from types import SimpleNamespace
from typing import Any

from hcloud import APIException

from oxide_components.common.facts import naming


class FakeBalancer:
    """Acts as both the load balancer and the API client. Changes are logged in `actions`."""

    def __init__(self, actions: list[str], *servers: int) -> None:
        self._actions = actions
        self.server_ids = list(servers)
        # A user has renamed it.
        self.name = "ingress"
        self.labels = naming.labels("demo", role=naming.ROLE_CONTROL_PLANE)
        self.refusal: Exception | None = None

    @property
    def load_balancers(self) -> FakeBalancer:
        """Return itself as the client for load balancers."""
        return self

    @property
    def targets(self) -> list[Any]:
        servers = [
            SimpleNamespace(type="server", server=SimpleNamespace(id=i)) for i in self.server_ids
        ]
        return [*servers, SimpleNamespace(type="ip", server=None)]

    def get_all(self) -> list[FakeBalancer]:
        if self.refusal is not None:
            raise self.refusal
        return [self]

    def remove_target(self, target: Any) -> FakeBalancer:
        self._actions.append(f"leave {target.server.id}")
        self.server_ids.remove(target.server.id)
        return self

    def add_target(self, target: Any) -> FakeBalancer:
        assert target.use_private_ip
        self._actions.append(f"join {target.server.id}")
        if target.server.id in self.server_ids:
            raise refused("target_already_defined")
        self.server_ids.append(target.server.id)
        return self

    def wait_until_finished(self) -> None:
        pass


def refused(code: str) -> APIException:
    """A Hetzner API error with this code."""
    return APIException(code, "planted refusal", details=None)
