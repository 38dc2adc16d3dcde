"""Check whether a server can change to another type."""

import time
from datetime import UTC, datetime
from decimal import Decimal

from hcloud import Client
from hcloud.server_types import BoundServerType
from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.client import ERRORS, is_permanent
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.cluster.hetzner.firmware import firmware_warning
from oxide_components.cluster.run_data.caches import Outages, Reported
from oxide_components.cluster.scheduling import advice
from oxide_components.cluster.scheduling.forecast import Change, Forecast
from oxide_components.cluster.scheduling.refusals import LeftBehindError
from oxide_components.cluster.scheduling.room import Resource, resize_shortage
from oxide_components.common.facts import naming
from oxide_components.common.facts.hetzner_limits import server_type_architecture
from oxide_components.common.process.progress import log_warning
from oxide_components.engine.properties import is_known
from oxide_components.errors import OxideError
from oxide_components.settings.policy import never_failing

from .inputs import NodeInputs
from .staying import new_workers

PREVIEW_TIMEOUT = 5.0
"""Timeout in seconds for the Hetzner requests that validate a new server type in a preview."""

_SKIP_CHECKS_FOR = 300.0
"""Seconds for which a preview skips server type checks after Hetzner was unreachable."""


def architecture_problem(node: NodeInputs, made_as: str, wanted: str) -> str | None:
    """Return an error if `wanted` has a different CPU architecture than the server's first type."""
    if not (made_as and is_known(made_as) and is_known(wanted)):
        return None
    before = server_type_architecture(made_as)
    after = server_type_architecture(wanted)
    if before == after:
        return None
    if node.is_control_plane:
        key = "controlPlaneServerType"
        fix = (
            f"use an {before} type. To move control planes to {after}, recreate all of them from "
            "an etcd snapshot (docs/restore.md, 'All control planes are lost')"
        )
    else:
        is_default = node.pool == naming.DEFAULT_WORKER_POOL
        key = "workerServerType" if is_default else f"serverType of pool {node.pool}"
        fix = (
            f"use an {before} type. Or keep {wanted} and increase {_generation(node)} by one, "
            "which replaces the workers with new servers"
        )
    reason = f"runs on {before}, and a server cannot change its architecture ({wanted} is {after})"
    return f"{key}: {wanted}: {node.node_name} {reason}; {fix}"


def _generation(node: NodeInputs) -> str:
    is_default = node.pool == naming.DEFAULT_WORKER_POOL
    return "rollout.workersGeneration" if is_default else "the pool's generation"


def preview(client: Client, node: NodeInputs, wanted: str) -> None:
    """Raise if the server cannot change to the type, and warn if it is listed as unavailable."""
    outages = Outages.of(node)
    if time.monotonic() < outages.skip_type_checks_until:
        return
    try:
        server = client.servers.get_by_id(int(node.server_id))
        permanent, temporary = obstacles(client, server, wanted, node)
    except ERRORS as error:
        if not is_permanent(error):
            outages.skip_type_checks_until = time.monotonic() + _SKIP_CHECKS_FOR
        return
    if permanent:
        raise OxideError(f"{node.node_name}: {permanent}")
    if temporary:
        log_warning(node.urn, f"{node.node_name}: {temporary}")


@never_failing()
def warn_of_firmware(node: NodeInputs, old: str, new: str) -> None:
    """Warn if the new type may switch between BIOS and UEFI, so that the server cannot boot."""
    generation = None if node.is_control_plane else _generation(node)
    if risk := firmware_warning(old, new, generation):
        Reported.of(node).warn_once(node.urn, risk)


def obstacles(
    client: Client, server: BoundServer, wanted: str, node: NodeInputs
) -> tuple[str, str]:
    """Return an error if the change is impossible, and a warning if Hetzner may refuse it."""
    kind = client.server_types.get_by_name(wanted)
    if kind is None:
        return f"Hetzner has no server type {wanted}; choose a different type", ""
    if kind.architecture != server.server_type.architecture:
        return (
            f"{wanted} has a different architecture than {server.server_type.name}; choose a "
            "different type"
        ), ""
    if (kind.disk or 0) < (server.primary_disk_size or 0):
        own = server.server_type.name
        fix = (
            f"choose a type with a large enough disk, or add {own} to fallbackServerTypes so "
            "that this server keeps its type"
        )
        if not node.is_control_plane:
            fix += (
                f". To replace the workers with new {wanted} servers instead, increase "
                f"{_generation(node)} by one"
            )
        return (
            f"{wanted} has a {kind.disk} GB disk, but the server's disk is "
            f"{server.primary_disk_size} GB and cannot shrink; {fix}"
        ), ""
    here = server.location.name
    offer = next(
        (candidate for candidate in kind.locations or () if candidate.location.name == here), None
    )
    if offer is None:
        return f"{wanted} is not available in {here}; choose a different type", ""
    end = offer.deprecation.unavailable_after if offer.deprecation else None
    if end is not None and end <= datetime.now(UTC):
        return (
            f"{wanted} has not been available in {here} since {end:%Y-%m-%d}; choose a different "
            "type"
        ), ""
    if offer.available is False:
        return "", (
            f"{wanted} is listed as unavailable in {here}, but that list is often wrong. If "
            f"Hetzner refuses the change, the node restarts as {server.server_type.name} and the "
            "update fails"
        )
    return "", ""


def refuse_smaller_type(
    api: KubernetesApi, node: NodeInputs, old: BoundServerType, new: BoundServerType
) -> None:
    """Raise if the node's pods certainly fit neither on it nor elsewhere after the change."""
    sizes = {Resource.MEMORY: (old.memory, new.memory), Resource.CPU: (old.cores, new.cores)}
    shares = {
        resource: Decimal(after) / Decimal(before)
        for resource, (before, after) in sizes.items()
        if before and after
    }
    if all(share >= 1 for share in shares.values()):
        return
    name = node.node_name
    coming = new_workers(node, {registered.name for registered in api.list_nodes()})
    restart = Forecast(api, Change(coming=coming)).restart(name)
    if shortage := resize_shortage(api, restart, shares):
        raise LeftBehindError(
            f"{name} stays {old.name}, because its pods would have no room if it were {new.name}: "
            f"{advice.shortage_text(shortage)}. {advice.smaller_type_advice(restart)}"
        )
