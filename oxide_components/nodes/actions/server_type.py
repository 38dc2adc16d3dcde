"""Change the server type of an existing node.

The hcloud provider is not used for this, because it would cut the power of all servers at once.
"""

import time
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime

from hcloud import APIException, Client
from hcloud.actions import ActionFailedException, ActionTimeoutException
from hcloud.server_types import ServerType
from hcloud.servers import BoundServer

from oxide_components.engine.progress import (
    comes_true,
    is_interrupted,
    log_warning,
    stop_if_interrupted,
)
from oxide_components.engine.properties import is_known
from oxide_components.errors import OxideError
from oxide_components.facts import naming
from oxide_components.facts.hetzner_limits import server_type_architecture
from oxide_components.hetzner import api as hetzner_api
from oxide_components.hetzner.api import explained
from oxide_components.hetzner.firmware import firmware_warning
from oxide_components.hetzner_client.client import ERRORS, is_permanent
from oxide_components.nodes import journal
from oxide_components.nodes.changing_node import STEP_TIMEOUT, ChangingNode
from oxide_components.nodes.inputs import NodeInputs

from .cluster_node import back_on_failure

SHUTDOWN_TIMEOUT = 180.0
"""Seconds to wait for a graceful shutdown before cutting the server's power."""

_CHANGE_TIME = 60
"""Seconds within which Hetzner completes most server type changes."""

PREVIEW_TIMEOUT = 5.0
"""Timeout in seconds for the Hetzner requests that validate a new server type in a preview."""

_SKIP_CHECKS_FOR = 300.0
"""Seconds for which a preview skips server type checks after Hetzner was unreachable."""


def architecture_problem(node: NodeInputs, made_as: str, wanted: str) -> str | None:
    """
    Return an error message if a change to the server type `wanted` would change the server's CPU
    architecture, otherwise None.

    `made_as` is the type with which the server was created. Each architecture is derived from the
    type's name. The result is None if the server does not exist yet.
    """
    if not (made_as and is_known(made_as) and is_known(wanted)):
        return None
    before, after = server_type_architecture(made_as), server_type_architecture(wanted)
    if before == after:
        return None
    if node.is_control_plane:
        key = "controlPlaneServerType"
        fix = (
            f"use an {before} type. To move control planes to {after}, recreate all of them from "
            "an etcd snapshot (docs/backups.md, 'All control planes are lost')"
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
    """
    Return the name of the generation setting of the node's pool, for use in messages.

    Increasing that number replaces all workers of the pool with new servers.
    """
    is_default = node.pool == naming.DEFAULT_WORKER_POOL
    return "rollout.workersGeneration" if is_default else "the pool's generation"


def preview(client: Client, node: NodeInputs, wanted: str) -> None:
    """
    In a preview, check at Hetzner whether the node's server can change to the type `wanted`.

    Raise if the change is impossible, for example because the type's disk is too small. Warn if the
    type is only sold out.
    """
    cluster = node.run.cluster(node.cluster_name)
    if time.monotonic() < cluster.skip_type_checks_until:
        return
    try:
        server = client.servers.get_by_id(int(node.server_id))
        lasting, passing = _obstacles(client, server, wanted, node)
    except ERRORS as error:
        if not is_permanent(error):
            cluster.skip_type_checks_until = time.monotonic() + _SKIP_CHECKS_FOR
        return
    if lasting:
        raise OxideError(f"{node.node_name}: {lasting}")
    if passing:
        log_warning(node.urn, f"{node.node_name}: {passing}")


def warn_of_firmware(node: NodeInputs, old: str, new: str) -> None:
    """
    Warn if the change of the server type may switch the firmware between BIOS and UEFI, which can
    leave the server unable to boot.
    """
    generation = None if node.is_control_plane else _generation(node)
    if risk := firmware_warning(old, new, generation):
        log_warning(node.urn, f"{node.node_name}: {risk}")


def _obstacles(
    client: Client, server: BoundServer, wanted: str, node: NodeInputs
) -> tuple[str, str]:
    """
    Check whether the server can change to the type `wanted`, and return two messages.

    The first is an error that says why the change is impossible. The second is a warning that the
    type is currently sold out. Each is an empty string if it does not apply.
    """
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
    offer = next((one for one in kind.locations or () if one.location.name == here), None)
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
            f"{wanted} is listed as sold out in {here}, so Hetzner may reject the change. In that "
            f"case, the node restarts as {server.server_type.name} and the update fails"
        )
    return "", ""


@dataclass
class TypeChange:
    """Changes one server's type. The disk keeps its size, so that the change can be reverted."""

    node: ChangingNode
    server: BoundServer
    wanted: str

    def restart(self) -> None:
        """Shut down a drained node, and start it with the desired type."""
        with explained(self.node.name):
            # A failed shutdown needs no cleanup, because the node keeps running. If the server
            # powers off later after all, the next run starts it.
            self._shut_down()
        self.change_and_start()

    def change_and_start(self) -> None:
        """Change the type of a powered-off server and start it.

        If Hetzner rejects the new type, start the server with its old type and raise.
        """
        node, refused = self.node, (APIException, ActionFailedException)

        def back_in_service() -> None:
            start(node, self.server)
            node.finish()

        node.say(f"{self.server.server_type.name} -> {self.wanted}")
        with explained(node.name), back_on_failure(node.urn, node.name, back_in_service, refused):
            try:
                if node.is_only_control_plane:
                    # If it does not boot, no other node can confirm that to the next run.
                    node.record(journal.Action.TYPE_CHANGE)
                self._change()
            except refused as error:
                # Remember the rejection, so that this run does not try again. A second attempt
                # would most likely restart the node only to fail too.
                _rejected(node)[node.name] = f"Hetzner rejected {self.wanted}: {error}"
                raise
        start(node, self.server)

    def _shut_down(self) -> None:
        node, server = self.node, self.server
        stop_if_interrupted(f"shutting down {node.name}")
        node.say("shutting down")
        server.shutdown()
        node.went_down = True

        def is_off() -> bool:
            server.reload()
            return bool(server.status == "off")

        if not comes_true(is_off, SHUTDOWN_TIMEOUT):
            text = f"did not shut down within {SHUTDOWN_TIMEOUT:.0f} s; powering it off"
            log_warning(node.urn, f"{node.name} {text}")
            server.power_off().wait_until_finished()

    def _change(self) -> None:
        """
        Request the type change, and wait until Hetzner has finished it.

        Ctrl-C takes up to a minute to end the wait. The delay lets most type changes finish,
        because stopping in the middle of a change leaves the server powered off.
        """
        action = self.server.change_type(ServerType(name=self.wanted), upgrade_disk=False)
        for _ in range(0, STEP_TIMEOUT, _CHANGE_TIME):
            with suppress(ActionTimeoutException):
                # The hcloud client polls once per second, so `max_retries` is in seconds.
                action.wait_until_finished(max_retries=_CHANGE_TIME)
                return
            if is_interrupted():
                raise OxideError(
                    f"{self.node.name}: interrupted while Hetzner was changing the server type; "
                    "the server stays off until the next `pulumi up`"
                )
        # Give up without starting the server: Hetzner locks it while the action is running.
        raise ActionTimeoutException(action)


def _rejected(node: ChangingNode) -> dict[str, str]:
    return node.props.run.cluster(node.props.cluster_name).rejected_types


def start(node: ChangingNode, server: BoundServer) -> None:
    """Power on the server if it is off, and wait until it has booted."""
    with explained(node.name):
        # Hetzner starts the server by itself after a type change.
        server.reload()
        if server.status == "off":
            node.say("starting the server")
            server.power_on().wait_until_finished()
    node.await_boot()


def prepare(node: ChangingNode, server: BoundServer, wanted: str) -> TypeChange:
    """
    Check that the server can change to the type `wanted`, and return a `TypeChange` that makes the
    change.

    If the change is impossible, start the server if it is off, return the node to service with its
    current type, and raise an error.
    """
    with explained(node.name):
        client = hetzner_api.client(node.props.run.account)
        obstacle, _ = _obstacles(client, server, wanted, node.props)
    obstacle = obstacle or _rejected(node).get(node.name, "")
    if not obstacle:
        return TypeChange(node, server, wanted)

    def back_in_service() -> None:
        if is_off := server.status == "off":
            start(node, server)
        if is_off or ((found := node.node()) and found.needs_restoring):
            node.finish()

    with back_on_failure(node.urn, node.name, back_in_service):
        raise OxideError(f"{node.name} stays {server.server_type.name}: {obstacle}")
