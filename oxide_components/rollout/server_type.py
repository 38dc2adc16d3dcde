"""A different server type for an existing node. The provider would power every server off hard, and all of them together."""

import time
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime

from hcloud import APIException, Client
from hcloud.actions import ActionFailedException, ActionTimeoutException
from hcloud.server_types import ServerType
from hcloud.servers import BoundServer

from oxide_components.clients.hetzner_client import ERRORS, is_refusal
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
from oxide_components.nodes.cluster_node import back_on_failure

from .changing_node import STEP_TIMEOUT, ChangingNode
from .inputs import NodeInputs

SHUTDOWN_TIMEOUT = 180.0
"""Seconds that a node may take to shut down by itself before its power is cut."""

_CHANGE_TIME = 60
"""Seconds within which Hetzner has changed most types."""

PREVIEW_PATIENCE = 5.0
"""Seconds that Hetzner may take to tell a preview whether a server can have a different type."""

_SILENCE = 300.0
"""Seconds for which previews do not ask Hetzner again after it has not answered."""


def architecture_problem(node: NodeInputs, made_as: str, wanted: str) -> str | None:
    """Why an existing server cannot have the wanted type, as its name tells; None if it can, or is yet to be created."""
    if not (made_as and is_known(made_as) and is_known(wanted)):
        return None
    before, after = server_type_architecture(made_as), server_type_architecture(wanted)
    if before == after:
        return None
    if node.is_control_plane:
        key = "controlPlaneServerType"
        fix = (
            f"use a type for {before}. Control planes for {after} come with a restore alone, which makes all of them anew from a "
            "snapshot of etcd (docs/backups.md, 'All control planes are lost')"
        )
    else:
        is_default = node.pool == naming.DEFAULT_WORKER_POOL
        key = "workerServerType" if is_default else f"serverType of pool {node.pool}"
        fix = (
            f"raise {_generation(node)} by one together with it: new workers of that type take over, then the old ones leave. Or set a type "
            f"for {before}"
        )
    reason = f"runs on {before}, and no server changes its architecture ({wanted} has {after})"
    return f"{key}: {wanted}: {node.node_name} {reason}; {fix}"


def _generation(node: NodeInputs) -> str:
    """The setting that replaces the workers of a node's pool. Control planes have none."""
    is_default = node.pool == naming.DEFAULT_WORKER_POOL
    return "rollout.workersGeneration" if is_default else "the pool's generation"


def preview(client: Client, node: NodeInputs, wanted: str) -> None:
    """Refuse a type that the server can never have. Warn of one that is listed as sold out."""
    cluster = node.run.cluster(node.cluster_name)
    if time.monotonic() < cluster.skip_type_checks_until:
        return
    try:
        server = client.servers.get_by_id(int(node.server_id))
        lasting, passing = _obstacles(client, server, wanted, node)
    except ERRORS as error:
        if not is_refusal(error):
            cluster.skip_type_checks_until = time.monotonic() + _SILENCE
        return
    if lasting:
        raise OxideError(f"{node.node_name}: {lasting}")
    if passing:
        log_warning(node.urn, f"{node.node_name}: {passing}")


def warn_of_firmware(node: NodeInputs, old: str, new: str) -> None:
    """Warn if the server may not boot with the new type."""
    generation = None if node.is_control_plane else _generation(node)
    if risk := firmware_warning(old, new, generation):
        log_warning(node.urn, f"{node.node_name}: {risk}")


def _obstacles(
    client: Client, server: BoundServer, wanted: str, node: NodeInputs
) -> tuple[str, str]:
    """Return why the server can never have this type, and a warning. Each can be empty."""
    kind = client.server_types.get_by_name(wanted)
    if kind is None:
        return f"Hetzner has no server type {wanted}; set another", ""
    if kind.architecture != server.server_type.architecture:
        return f"{wanted} has another architecture than {server.server_type.name}; set another", ""
    if (kind.disk or 0) < (server.primary_disk_size or 0):
        own = server.server_type.name
        fix = f"set a type with that much, or keep {own} by listing it in fallbackServerTypes"
        if not node.is_control_plane:
            fix += f", or raise {_generation(node)} by one as well, so that new workers take over"
        sizes = f"a disk of {kind.disk} GB, and the server's has {server.primary_disk_size} GB"
        return f"{wanted} has {sizes}, which never shrinks; {fix}", ""
    here = server.location.name
    offer = next((one for one in kind.locations or () if one.location.name == here), None)
    if offer is None:
        return f"{wanted} is not to be had in {here}; set another type", ""
    end = offer.deprecation.unavailable_after if offer.deprecation else None
    if end is not None and end <= datetime.now(UTC):
        return f"{wanted} is not to be had in {here} since {end:%Y-%m-%d}; set another type", ""
    if offer.available is False:
        risk = f"If Hetzner refuses it, the node restarts as {server.server_type.name}"
        return "", f"{wanted} is listed as sold out in {here}. {risk}, and the run ends"
    return "", ""


@dataclass
class TypeChange:
    """The change of one server's type. The disk keeps its size, so that the change can be reverted."""

    node: ChangingNode
    server: BoundServer
    wanted: str

    def restart(self) -> None:
        """Restart a node that is out of service with the wanted type."""
        with explained(self.node.name):
            # Refused, it runs on; if it went down all the same, the next run starts it.
            self._shut_down()
        self.change_and_start()

    def change_and_start(self) -> None:
        """Change the type of a server that is off, and start it; with the old one where the new one is not to be had."""
        node, refused = self.node, (APIException, ActionFailedException)

        def back_in_service() -> None:
            start(node, self.server)
            node.finish()

        node.say(f"{self.server.server_type.name} -> {self.wanted}")
        with explained(node.name), back_on_failure(node.urn, node.name, back_in_service, refused):
            self._change()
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
            text = f"has not shut down within {SHUTDOWN_TIMEOUT:.0f} s; its power is cut"
            log_warning(node.urn, f"{node.name} {text}")
            server.power_off().wait_until_finished()

    def _change(self) -> None:
        """Ctrl-C is heard once a minute: most changes are through by then, and the server is off until it starts again."""
        action = self.server.change_type(ServerType(name=self.wanted), upgrade_disk=False)
        for _ in range(0, STEP_TIMEOUT, _CHANGE_TIME):
            with suppress(ActionTimeoutException):
                # One poll in a second.
                action.wait_until_finished(max_retries=_CHANGE_TIME)
                return
            if is_interrupted():
                raise OxideError(
                    f"{self.node.name}: interrupted while Hetzner changes its type; it is off until the next `pulumi up`"
                )
        # Nothing can be done with a server that Hetzner works on for longer.
        raise ActionTimeoutException(action)


def start(node: ChangingNode, server: BoundServer) -> None:
    """Start a server if it is off, and wait for its boot."""
    with explained(node.name):
        # After a change of its type, Hetzner has started the server already.
        server.reload()
        if server.status == "off":
            node.say("starting the server")
            server.power_on().wait_until_finished()
    node.await_boot()


def prepare(node: ChangingNode, server: BoundServer, wanted: str) -> TypeChange:
    """Refuse a type that the server cannot have. A server that is off then starts with its own."""
    with explained(node.name):
        client = hetzner_api.client(node.props.run.account)
        obstacle, _ = _obstacles(client, server, wanted, node.props)
    if not obstacle:
        return TypeChange(node, server, wanted)

    def back_in_service() -> None:
        if is_off := server.status == "off":
            start(node, server)
        if is_off or ((found := node.node()) and found.is_left_out):
            node.finish()

    with back_on_failure(node.urn, node.name, back_in_service):
        raise OxideError(f"{node.name} stays {server.server_type.name}: {obstacle}")
