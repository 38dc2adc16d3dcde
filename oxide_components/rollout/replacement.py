"""
The steps of the `oxide replace` command.

Each step can be repeated, so running the command again resumes an interrupted replacement.
"""

from collections.abc import Set
from dataclasses import replace

from oxide_components.engine.compression import unpack
from oxide_components.engine.progress import comes_true, log_warning, stop_if_interrupted
from oxide_components.errors import OxideError, UntouchedError, listed
from oxide_components.facts.nodes import WantedNode
from oxide_components.hetzner.project import remove_server
from oxide_components.kubernetes.api import ApiUnavailableError
from oxide_components.kubernetes.places import placement
from oxide_components.nodes.mark import Mark, digest, mark_of
from oxide_components.nodes.observation import Observed
from oxide_components.nodes.rebuild import erasable, rebuild, refuse_rebuild, take_down
from oxide_components.talos.talosctl import Talosctl

from .changing_node import ChangingNode
from .node_props import NodeProps
from .turn import History, Turn

_DELETION_TIMEOUT = 60.0
"""Seconds for which Hetzner may still list a deleted server."""


class Replacement:
    """Reinstalls Talos on a node's server, or deletes the server so that it can be recreated."""

    def __init__(self, talosctl: Talosctl, props: NodeProps, wanted: WantedNode) -> None:
        self._talosctl, self._props, self._wanted = talosctl, props, wanted
        self._node = ChangingNode(talosctl, props)

    def check(self, *, new_server: bool) -> set[str]:
        """
        Check that the node can be replaced safely, and raise UntouchedError if not.

        Return the PVCs, as `namespace/name`, whose data is on the node's local disk and would be
        lost.
        """
        node, wanted = self._node, self._wanted
        if not new_server:
            refuse_rebuild(node, self._talosctl, image_id=wanted.image_id, config=wanted.config)
        try:
            if new_server:
                erasable(node, self._talosctl)
            volumes = self._local_volumes()
        except ApiUnavailableError as error:
            raise UntouchedError(
                f"{node.name} cannot be drained, because the Kubernetes API does not answer: "
                f"{error}. Run `oxide diagnose`"
            ) from None
        except OxideError as error:
            raise UntouchedError(f"{node.name} cannot be replaced: {error}") from None
        if wanted.is_held and wanted.talos_version != self._props.talos_version:
            text = f"gets Talos {wanted.talos_version} now, although {self._props.held} is set"
            log_warning(node.urn, f"{node.name} {text}")
        return volumes

    def run(self, *, new_server: bool, may_erase: Set[str]) -> None:
        """Wait for the safety checks, drain the node, then rebuild or delete its server."""
        node, wanted = self._node, self._wanted
        found = Observed(name=node.name, is_control_plane=node.is_control_plane)
        found = found.with_server(node.server()).with_kubernetes(node.api)
        node.is_down = node.stays_down(found.with_control_plane(node.health))
        node.say(f"{node.name} is down" if node.is_down else f"draining {node.name}")
        with node.out_of_service():
            if new := sorted(self._local_volumes() - may_erase):
                raise OxideError(f"{node.name} now has a local volume for PVC {listed(new)}")
            self._mark()
            if new_server:
                self._delete_server()
                return
            rebuild(node, self._talosctl, image_id=wanted.image_id, config=wanted.config)
        self._finish()

    def _mark(self) -> None:
        """
        Record in the Node object's `oxide/change` annotation that a change is in progress.

        If `oxide replace` is interrupted after the node has left etcd, the annotation makes the
        next `pulumi up --refresh` restart the node.
        """
        node, server = self._node, self._props.server_id
        node.mark = mark_of(node.node(), server)
        node.next_mark = node.mark or Mark(server=server, wanted=digest(self._wanted))
        node.write_mark(may_need_reboot=True)

    def _local_volumes(self) -> set[str]:
        return {"/".join(claim) for claim in placement(self._node.api, [self._node.name]).erased}

    def _delete_server(self) -> None:
        node = self._node
        server, membership = erasable(node, self._talosctl)
        take_down(node, server, membership)
        stop_if_interrupted(f"deleting the server of {node.name}")
        node.say(f"deleting the server of {node.name}")
        remove_server(server)
        # Wait until Hetzner no longer lists the server, so that a refresh sees the deletion.
        comes_true(lambda: node.server() is None, _DELETION_TIMEOUT)

    def _finish(self) -> None:
        """
        Update the rebuilt node to its desired state, and wait until it is healthy.

        The update is needed because the image that the server was rebuilt from may have an older
        Talos version.
        """
        node = ChangingNode(self._talosctl, self._props, is_new=True)
        node.went_down = True
        if (server := node.server()) is None:
            raise node.gone_error()
        # Keep the current server type, and leave a type change to `pulumi up`: the desired type may
        # be sold out.
        wanted = replace(self._wanted, server_type=server.server_type.name)
        history = History(config=unpack(self._props.machine_configuration), has_old_taints=True)
        recorded = replace(wanted, config=history.config, talos_version=self._props.talos_version)
        # If the node gets a config or Talos version that the Pulumi state does not record, keep its
        # annotation to force an update. If the user reverts the settings to match the state,
        # `pulumi up` would otherwise see no change.
        node.keeps_mark = digest(recorded) != digest(wanted)
        node.wait_booted()
        Turn(node, wanted, history).take()
        node.finish()
