"""
Records each restore of etcd on the control planes' servers, for the next refresh and for
`oxide reconnect`.

Unlike the state, a label also survives an update that fails or is killed after the restore.
"""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final, Self

from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import HetznerError
from oxide_components.clients.hetzner.clock import hetzner_time
from oxide_components.cluster.hetzner.project import Project, add_label
from oxide_components.cluster.state.records import ApiGateRecord
from oxide_components.common.facts.naming import LABEL_RESTORE
from oxide_components.common.process.progress import log_warning
from oxide_components.errors import OxideError

from .api_gate_props import ApiGateProps
from .bootstrap_props import BootstrapProps

_TIME_FORMAT: Final = "%Y%m%d%H%M%S"


def label_restore(props: BootstrapProps) -> None:
    """Call it before the restore. Only warn of a failure, because the cluster is down."""
    try:
        servers = Project.of(props.run, props.cluster_name).by_node(props.server_of)
        control_planes = filter(None, (servers.get(node.name) for node in props.control_planes))
        write_label(control_planes, hetzner_time())
    except HetznerError as error:
        command = label_command(props.control_planes[0].server_id)
        fix = f"Before you reconnect or refresh the stack, run `{command}`"
        log_warning(props.urn, f"this restore is not recorded: {error}. {fix}")


def label_command(server_id: int | str) -> str:
    """Return the command that records a restore at the present time."""
    label = f"{LABEL_RESTORE}={hetzner_time():{_TIME_FORMAT}}"
    return f"hcloud server add-label --overwrite {server_id} {label}"


def write_label(servers: Iterable[BoundServer], time: datetime) -> None:
    add_label(servers, LABEL_RESTORE, f"{time:{_TIME_FORMAT}}")


def last_restore(props: ApiGateProps) -> int | None:
    servers = []
    with suppress(OxideError):
        servers = Project.for_preview(props.run, props.cluster_name).servers()
    return RecordedRestores.of(props).last(servers)


@dataclass(frozen=True, kw_only=True)
class RecordedRestores:
    """The numbers of restores in the state of `ApiGate`."""

    counted: int | None = None
    refreshed: int | None = None

    @classmethod
    def of(cls, gate: ApiGateProps | ApiGateRecord | None) -> Self:
        return cls(counted=gate.restores, refreshed=gate.refreshed_restores) if gate else cls()

    def last(self, servers: Iterable[BoundServer]) -> int | None:
        """
        Return the number of the last restore, or None if none is known.

        The state's numbers outlast the servers. A label overrides them, so it can be corrected.
        """
        recorded = [int(number) for number in (self.counted, self.refreshed) if number]
        return max(restore_numbers(servers) or recorded, default=None)

    def is_refresh_due(self, servers: Iterable[BoundServer]) -> bool:
        """Return whether etcd was restored since the last refresh."""
        return self.last(servers) != self.refreshed


def restore_numbers(servers: Iterable[BoundServer]) -> list[int]:
    times = [server.labels.get(LABEL_RESTORE, "") for server in servers]
    return [int(time) for time in times if time.isdigit()]


def restore_time(numbers: Iterable[int]) -> datetime | None:
    """Return the time of the last restore. Release 0.12.0 only counted them."""
    with suppress(ValueError):
        return datetime.strptime(str(int(max(numbers))), _TIME_FORMAT).replace(tzinfo=UTC)
    return None
