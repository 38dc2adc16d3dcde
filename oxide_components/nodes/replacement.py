"""
The steps of the `oxide replace` command.

Each step can be repeated, so running the command again resumes an interrupted replacement.
"""

from collections.abc import Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, replace

from oxide_components.engine.compression import unpack
from oxide_components.engine.progress import comes_true, log_warning, stop_if_interrupted
from oxide_components.errors import OxideError, UntouchedError, listed
from oxide_components.facts.nodes import WantedNode
from oxide_components.hetzner.project import remove_server
from oxide_components.kubernetes.api import ApiUnavailableError
from oxide_components.kubernetes.places import placement
from oxide_components.talos.talosctl import Talosctl

from .actions.rebuild import erasable, rebuild, refuse_rebuild, take_down
from .changing_node import ChangingNode
from .inputs import NodeInputs
from .mark import Mark, digest, mark_of
from .observation import Observed
from .resources.node_props import NodeProps
from .turn import History, Turn
from .waiting import is_api_down, wait_for

_DELETION_TIMEOUT = 60.0
"""Seconds for which Hetzner may still list a deleted server."""


@dataclass(frozen=True, kw_only=True)
class Target:
    """A node to replace."""

    props: NodeInputs
    wanted: WantedNode
    location: str
    recorded: NodeProps | None
    """The outputs of its `Node` resource. None if no update has reached this server."""


@dataclass(frozen=True, kw_only=True)
class Loss:
    """The data that erasing a node destroys. PVCs are named as `namespace/name`."""

    volumes: Set[str] | None = None
    """The PVCs on its local disk. None if the Kubernetes API is unreachable."""
    maybe_local: Sequence[str] = ()


class Replacement:
    """Reinstalls Talos on a node's server, or deletes the server so that it can be recreated."""

    def __init__(self, talosctl: Talosctl, target: Target) -> None:
        self._talosctl, self._target = talosctl, target
        self._node = ChangingNode(talosctl, target.props)
        self.name = self._node.name

    def check(self, *, new_server: bool) -> Loss:
        """Raise UntouchedError if the node cannot be replaced safely."""
        node, wanted, recorded = self._node, self._target.wanted, self._target.recorded
        if not new_server:
            refuse_rebuild(node, self._talosctl, image_id=wanted.image_id, config=wanted.config)
        else:
            try:
                erasable(node, self._talosctl)
            except OxideError as error:
                raise UntouchedError(f"{node.name} cannot be replaced: {error}") from None
        if recorded and recorded.held and wanted.talos_version != recorded.talos_version:
            text = f"gets Talos {wanted.talos_version} now, although {recorded.held} is set"
            log_warning(node.urn, f"{node.name} {text}")
        return self._loss()

    def hangs(self) -> bool:
        """Return whether the node is neither Ready nor reachable through its Talos API."""
        found = self._node.node()
        return not (found and found.is_ready) and self._node.machine.silent_reason() is not None

    def erase(self, *, new_server: bool, agreed: Loss) -> None:
        """Wait for the safety checks, drain the node, then rebuild or delete its server."""
        node, wanted = self._node, self._target.wanted
        has_no_api = agreed.volumes is None and is_api_down(node.api, node.name)
        node.is_down = has_no_api or self._is_down()
        node.say(f"{node.name} is not drained" if node.is_down else f"draining {node.name}")
        with node.out_of_service():
            if agreed.volumes is not None:
                self._refuse_new_volumes(agreed.volumes)
            self._mark()
            if new_server:
                self._delete_server()
            else:
                rebuild(node, self._talosctl, image_id=wanted.image_id, config=wanted.config)

    def finish(self, *, has_api: bool) -> bool:
        """
        Update the rebuilt node to its desired state, because its image may have an older Talos.

        Return True once it is in service. Return False once it has booted, if it cannot become
        Ready without `pulumi up`: the Kubernetes API is down, or Cilium may not be installed yet.
        """
        node = ChangingNode(self._talosctl, self._target.props, is_new=True)
        node.went_down = True
        if (server := node.server()) is None:
            raise node.gone_error()
        node.wait_booted()
        if (recorded := self._target.recorded) is None or not has_api:
            if node.is_control_plane:
                what, timeout = f"{node.name} to join etcd", node.props.node_timeout
                wait_for(what, node.urn, timeout, lambda: node.health.etcd_reason(node.name))
            return False
        # Keep the current server type, and leave a type change to `pulumi up`: the desired type may
        # be sold out.
        wanted = replace(self._target.wanted, server_type=server.server_type.name)
        history = History(config=unpack(recorded.machine_configuration), has_old_taints=True)
        before = replace(wanted, config=history.config, talos_version=recorded.talos_version)
        # If the node gets a config or Talos version that the Pulumi state does not record, keep its
        # annotation to force an update. If the user reverts the settings to match the state,
        # `pulumi up` would otherwise see no change.
        node.keeps_mark = digest(before) != digest(wanted)
        Turn(node, wanted, history).take()
        node.finish()
        return True

    def _is_down(self) -> bool:
        node = self._node
        found = Observed(name=node.name, is_control_plane=node.is_control_plane)
        found = found.with_server(node.server()).with_kubernetes(node.api)
        return node.stays_down(found.with_control_plane(node.health))

    def _mark(self) -> None:
        """
        Record in the Node object's `oxide/change` annotation that a change is in progress.

        If `oxide replace` is interrupted after the node has left etcd, the annotation makes the
        next `pulumi up --refresh` restart the node.
        """
        node, server = self._node, self._target.props.server_id
        node.mark = mark_of(node.node(), server)
        node.next_mark = node.mark or Mark(server=server, wanted=digest(self._target.wanted))
        node.write_mark(may_need_reboot=True)

    def _loss(self) -> Loss:
        with suppress(ApiUnavailableError):
            if not is_api_down(self._node.api, self.name):
                found = placement(self._node.api, [self.name])
                volumes = {"/".join(claim) for claim in found.erased}
                return Loss(volumes=volumes, maybe_local=found.maybe_local)
        return Loss()

    def _refuse_new_volumes(self, agreed: Set[str]) -> None:
        if (volumes := self._loss().volumes) is None:
            raise OxideError(
                f"{self.name} may have new local volumes, and the Kubernetes API does not answer"
            )
        if new := sorted(volumes - agreed):
            raise OxideError(f"{self.name} now has a local volume for PVC {listed(new)}")

    def _delete_server(self) -> None:
        node = self._node
        server, membership = erasable(node, self._talosctl)
        take_down(node, server, membership)
        stop_if_interrupted(f"deleting the server of {node.name}")
        node.say(f"deleting the server of {node.name}")
        remove_server(server)
        # Wait until Hetzner no longer lists the server, so that a refresh sees the deletion.
        comes_true(lambda: node.server() is None, _DELETION_TIMEOUT)
