"""
Records each restore of etcd on the control planes' servers, for the next refresh and for
`oxide reconnect`.

Unlike the state, a label also survives an update that fails or is killed after the restore.
"""

from collections.abc import Iterable
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import HetznerError, explained
from oxide_components.common.facts.naming import LABEL_RESTORE
from oxide_components.common.process.progress import log_warning
from oxide_components.errors import OxideError
from oxide_components.provider.hetzner.project import Project

from .api_gate_props import ApiGateProps
from .bootstrap_props import BootstrapProps

_TIME_FORMAT: Final = "%Y%m%d%H%M%S"


def label_restore(props: BootstrapProps) -> None:
    """Call it before the restore. Only warn of a failure, because the cluster is down."""
    now = datetime.now(UTC)
    try:
        servers = Project.of(props.run, props.cluster_name).by_node(props.server_of)
        write_label(filter(None, (servers.get(node.name) for node in props.control_planes)), now)
    except HetznerError as error:
        command = f"hcloud server add-label --overwrite {props.control_planes[0].server_id}"
        label = f"{LABEL_RESTORE}={now:{_TIME_FORMAT}}"
        fix = f"Before you reconnect or refresh the stack, run `{command} {label}`"
        log_warning(props.urn, f"this restore is not recorded: {error}. {fix}")


def write_label(servers: Iterable[BoundServer], time: datetime) -> None:
    with explained(f"label {LABEL_RESTORE}"):
        for server in servers:
            server.update(labels={**server.labels, LABEL_RESTORE: f"{time:{_TIME_FORMAT}}"})


def last_restore(props: ApiGateProps) -> int | None:
    """Return the highest number of any restore that is known, or None if there was none."""
    numbers = [props.restores, props.refreshed_restores]
    with suppress(OxideError):
        numbers += restore_numbers(Project.for_preview(props.run, props.cluster_name).servers())
    return max(filter(None, numbers), default=None)


def restore_numbers(servers: Iterable[BoundServer]) -> list[int]:
    times = [server.labels.get(LABEL_RESTORE, "") for server in servers]
    return [int(time) for time in times if time.isdigit()]


def restore_time(numbers: Iterable[int]) -> datetime | None:
    """Return the time of the last restore. Release 0.12.0 only counted them."""
    with suppress(ValueError):
        return datetime.strptime(str(int(max(numbers))), _TIME_FORMAT).replace(tzinfo=UTC)
    return None
