"""
The actions that start a server and change its type.

The hcloud provider is not used for this, because it would cut the power of all servers at once.
"""

from contextlib import suppress

from hcloud import APIException
from hcloud.actions import ActionFailedException, ActionTimeoutException
from hcloud.server_types import ServerType
from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import HetznerError, explained
from oxide_components.cluster.backups import etcd_snapshot
from oxide_components.cluster.machine_config.volume_changes import encrypted_volumes
from oxide_components.cluster.nodes import disk_key
from oxide_components.cluster.nodes.journal import Do
from oxide_components.cluster.nodes.server_type_checks import obstacles, refuse_smaller_type
from oxide_components.common.process.progress import (
    comes_true,
    is_interrupted,
    log_warning,
    stop_if_interrupted,
)
from oxide_components.errors import OxideError

from . import readiness
from .cluster_node import undo_on_failure, undo_or_warn
from .managed_node import ManagedNode
from .talos_upgrade import STEP_TIMEOUT

SHUTDOWN_TIMEOUT = 180.0
"""Seconds to wait for a graceful shutdown before cutting the server's power."""

_CHANGE_TIME = 60
"""Seconds within which Hetzner completes most server type changes."""


def prepare(node: ManagedNode) -> None:
    server = checked(node)
    with explained(node.name):
        new_type = node.project.client.server_types.get_by_name(node.wanted.server_type)
    if new_type and not node.view.looks_down:
        refuse_smaller_type(node.api, node.props, server.server_type, new_type)
    disk_key.refuse_type_change(node.api, node.view, node.wanted)
    # The disk's key can depend on the server's UUID, which may change with the type.
    if node.endpoint and not node.view.is_down and encrypted_volumes(node.view.config or ""):
        etcd_snapshot.take_once(node.talosctl, node.props)


def checked(node: ManagedNode) -> BoundServer:
    """Return the node's server. If it cannot get the type, return it to service and raise."""
    server = node.server()
    with explained(node.name):
        obstacle, _ = obstacles(node.project.client, server, node.wanted.server_type, node.props)
    if not obstacle:
        return server
    error = OxideError(f"{node.name} stays {server.server_type.name}: {obstacle}")
    if server.status == "off":
        undo_or_warn(node.urn, node.name, lambda: _back_in_service(node))
    raise error


def shut_down(node: ManagedNode, server: BoundServer) -> None:
    def is_off() -> bool:
        server.reload()
        return bool(server.status == "off")

    stop_if_interrupted(f"shutting down {node.name}")
    node.report("shutting down")
    with explained(node.name):
        server.shutdown()
        node.went_down = True
        if not comes_true(is_off, SHUTDOWN_TIMEOUT):
            text = f"did not shut down within {SHUTDOWN_TIMEOUT:.0f} s; powering it off"
            log_warning(node.urn, f"{node.name} {text}")
            server.power_off().wait_until_finished()


def change_and_start(node: ManagedNode, server: BoundServer) -> None:
    """Change the type of a server that is off. The disk keeps its size, so a revert is possible."""
    refused = (APIException, ActionFailedException, HetznerError)
    node.report(f"{server.server_type.name} -> {node.wanted.server_type}")
    with (
        explained(node.name),
        undo_on_failure(node.urn, node.name, lambda: _back_in_service(node), refused),
    ):
        node.record(Do.CHANGE_TYPE)
        _change(node, server)
    start(node)


def _change(node: ManagedNode, server: BoundServer) -> None:
    """Ctrl-C takes up to a minute, because stopping in the middle leaves the server off."""
    action = server.change_type(ServerType(name=node.wanted.server_type), upgrade_disk=False)
    for _ in range(0, STEP_TIMEOUT, _CHANGE_TIME):
        with suppress(ActionTimeoutException):
            # The hcloud client polls once per second, so `max_retries` is in seconds.
            action.wait_until_finished(max_retries=_CHANGE_TIME)
            return
        if is_interrupted():
            raise OxideError(
                f"{node.name}: interrupted while Hetzner was changing the server type; "
                "the server stays off until the next `pulumi up`"
            )
    # Give up without starting the server: Hetzner locks it while the action is running.
    raise ActionTimeoutException(action)


def start(node: ManagedNode) -> None:
    """Power on the server if it is off, and wait until it has booted."""
    # Hetzner starts the server by itself after a type change.
    if (server := node.server()).status == "off":
        node.report("starting the server")
        with explained(node.name):
            server.power_on().wait_until_finished()
        node.server()
    node.went_down = True
    node.wait_booted()


def _back_in_service(node: ManagedNode) -> None:
    start(node)
    readiness.recover(node)
