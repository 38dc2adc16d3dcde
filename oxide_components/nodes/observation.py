"""The observed state of one node, collected from Hetzner, Talos, etcd and Kubernetes."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Self

from hcloud.servers import BoundServer

from oxide_components.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.kubernetes.objects import KubeNode, not_ready_reason
from oxide_components.talos.etcd import MemberStatus
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.talosctl import TalosError

from .health import Health


class Power(StrEnum):
    """The power state of a node's server."""

    ON = "on"
    OFF = "off"
    GONE = "gone"


@dataclass(frozen=True, kw_only=True)
class Observed:
    """
    One node's state at one point in time.

    A field is None if its value is unknown. None never means that the value is unchanged or was
    deleted. Each `with_*` method returns a copy with added data from one source, such as Talos or
    Kubernetes. If Talos or Kubernetes is unreachable, the copy holds the error message in its
    `silent` field instead.
    """

    name: str
    is_control_plane: bool

    power: Power | None = None
    server_type: str | None = None

    config: str | None = field(default=None, repr=False)
    """The node's running machine config. It contains the cluster's secrets."""
    talos_version: str | None = None
    schematic: str | None = None
    """
    The Image Factory schematic ID of the running Talos image. Empty if the image is not from the
    Image Factory.
    """

    is_voting: bool | None = None
    """Whether a control plane's etcd member responds and counts towards quorum."""
    has_etcd_alarm: bool = False
    """Whether the member reports an alarm, such as a full database. It can still be voting."""
    serves_api: bool | None = None

    is_registered: bool | None = None
    """Whether the node has a Node object. None if that is unknown."""
    node: KubeNode | None = None
    """The Node object, with its Ready condition, cordon, versions and Oxide's annotations."""

    silent: Mapping[str, str] = field(default_factory=dict)
    """The error message of each API that could not be reached, keyed by "Talos" or "Kubernetes"."""

    @property
    def down_reason(self) -> str | None:
        """
        A message that says why the node is down, or None if nothing observed so far shows that it
        is. None does not prove that the node is healthy.
        """
        if self.power in (Power.OFF, Power.GONE):
            return f"its server is {self.power}"
        if self.is_voting is False:
            return "its etcd member is not healthy"
        if self.has_etcd_alarm:
            return "etcd has an alarm"
        if self.serves_api is False:
            return "its API server does not answer"
        return None if self.is_registered is None else not_ready_reason(self.node)

    @property
    def is_down(self) -> bool:
        return self.down_reason is not None

    def with_server(self, server: BoundServer | None) -> Self:
        """
        Return a copy with the server's power state and type.

        Pass None only if the server is known to be deleted.
        """
        if server is None:
            return replace(self, power=Power.GONE, server_type=None)
        power = Power.OFF if server.status == "off" else Power.ON
        return replace(self, power=power, server_type=server.server_type.name)

    def with_node(self, node: KubeNode | None) -> Self:
        """Return a copy with an already fetched Node object. Pass None if the node has none."""
        return replace(self, is_registered=node is not None, node=node)

    def with_kubernetes(self, api: KubernetesApi) -> Self:
        """Fetch the Node object, and return a copy that includes it."""
        return self._asked("Kubernetes", lambda: self.with_node(api.node(self.name)))

    def with_control_plane(self, health: Health) -> Self:
        """Return a copy with the health of a control plane's API server and etcd member."""
        if not self.is_control_plane:
            return self
        serves = health.api_reason(self.name) is None
        return replace(self, serves_api=serves).with_member(health.etcd_member(self.name))

    def with_member(self, member: MemberStatus) -> Self:
        return replace(self, is_voting=member.is_voting, has_etcd_alarm=bool(member.alarms))

    def with_config(self, machine: TalosNode) -> Self:
        return self._asked("Talos", lambda: replace(self, config=machine.config()))

    def with_version(self, machine: TalosNode) -> Self:
        return self._asked("Talos", lambda: replace(self, talos_version=machine.version()))

    def with_schematic(self, machine: TalosNode) -> Self:
        return self._asked("Talos", lambda: replace(self, schematic=machine.schematic()))

    def _asked(self, source: str, ask: Callable[[], Self]) -> Self:
        if source in self.silent:
            return self
        try:
            return ask()
        except (ApiUnavailableError, TalosError) as error:
            return replace(self, silent={**self.silent, source: str(error)})
