"""
The actions that erase a wanted node: Hetzner's rebuild of its server, or the server's deletion.

A rebuilt server keeps its ID, IP addresses and volumes. The Node object keeps its cordon, labels
and VolumeAttachments. Only the etcd member is removed, because its data is erased.
"""

from contextlib import AbstractContextManager

from hcloud import APIException
from hcloud.images import BoundImage
from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import HetznerError, explained
from oxide_components.clients.hetzner.client import by_id
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.cluster.hetzner.project import remove_server
from oxide_components.cluster.hetzner.user_data import user_data
from oxide_components.cluster.machine_config.config_diff import with_versions_of
from oxide_components.cluster.machine_config.secret_drift import drift, drift_fix, outdated_reason
from oxide_components.cluster.nodes.extensions import NOTHING_OWN
from oxide_components.cluster.nodes.journal import Do
from oxide_components.cluster.nodes.servers import Servers
from oxide_components.cluster.nodes.view import REPLACEMENTS, Power
from oxide_components.common.facts.naming import ROLE_CONTROL_PLANE
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.common.process.progress import (
    comes_true,
    log_info,
    stop_if_interrupted,
    wait_until,
)
from oxide_components.errors import OxideError, UntouchedError

from .cluster_node import undo_on_failure
from .etcd_membership import Membership, power_off
from .managed_node import ManagedNode

REBUILD_TIMEOUT = 1800.0
"""Seconds to wait for Hetzner to write the image to the disk."""

_DELETION_TIMEOUT = 60.0
"""Seconds for which Hetzner may still list a deleted server."""


def rebuild(node: ManagedNode) -> None:
    """Erase the node's disk, and boot it from its image. Safe to repeat after an interruption."""
    image, packed = checked(node)
    server = _take_down(node, Do.REBUILD)
    stop_if_interrupted(f"rebuilding {node.name}")
    node.report(f"rebuilding the server of {node.name}")
    with explained(f"{node.name} cannot be rebuilt"):
        with _started_if_refused(node):
            action = server.rebuild(image, user_data=packed).action
        # Poll the server first: the hcloud client's own wait cannot be stopped with Ctrl-C.
        _wait_until_idle(node, server)
        action.wait_until_finished(max_retries=int(REBUILD_TIMEOUT))
    node.project.power(node.name, on=True)
    node.boot_id = ""
    own = NOTHING_OWN if node.wanted.pins_schematic else ""
    node.record(Do.START, configured_in="", installed_in="", own_schematic=own)


def checked(node: ManagedNode) -> tuple[BoundImage, str]:
    """Return the image and the user data for a rebuild. Raise UntouchedError if they do not fit."""
    try:
        image = _image(node, node.server(), node.wanted.image_id)
        return image, user_data(_matched(node))
    except OxideError as error:
        raise UntouchedError(f"{node.name} cannot be rebuilt: {error}") from None


def delete_server(node: ManagedNode) -> None:
    server = _take_down(node, Do.DELETE)
    stop_if_interrupted(f"deleting the server of {node.name}")
    node.report(f"deleting the server of {node.name}")
    with _started_if_refused(node):
        remove_server(server)
    servers = Servers(node.props)
    server_id = node.props.server_id
    # Wait until Hetzner no longer lists the server, so that a refresh sees the deletion.
    comes_true(lambda: servers.fetched(node.name, server_id) is None, _DELETION_TIMEOUT)


def _started_if_refused(node: ManagedNode) -> AbstractContextManager[None]:
    """Start a server that was running, if Hetzner refuses to erase it. Its disk is intact."""

    def start() -> None:
        if node.view.power == Power.ON:
            node.project.power(node.name, on=True)

    return undo_on_failure(node.urn, node.name, start, (APIException, HetznerError))


def _take_down(node: ManagedNode, do: Do) -> BoundServer:
    """Remove the node from the API load balancer and from etcd, and power off its server."""
    server = node.server()
    entry = node.view.journal
    # A rebuild from an interrupted run may still be in progress.
    _wait_until_idle(node, server)
    if entry and entry.action == Do.REMOVE and node.view.goal not in REPLACEMENTS:
        text = "was already removed from the cluster; rebuilding its server to add it back"
        log_info(node.urn, f"{node.name} {text}")
    else:
        # If this is interrupted, `pulumi up` restarts the node, which then joins etcd again.
        node.record(do, is_configured=True)
    node.went_down = True
    membership = None
    if node.endpoint:
        membership = Membership(node.talosctl, node.endpoint, _voting_others(node), node.urn)
        node.set_balancer_target(on=False)
        membership.end(by_itself=membership.is_healthy())
    power_off(node.project, node.name, membership)
    return server


def _voting_others(node: ManagedNode) -> list[Endpoint]:
    others = [endpoint for endpoint in node.props.control_planes if endpoint != node.endpoint]
    voting = [endpoint for endpoint in others if node.health.etcd_member(endpoint.name).is_voting]
    if voting:
        return voting
    raise OxideError("no other control plane has a healthy etcd member")


def _image(node: ManagedNode, server: BoundServer, image_id: str) -> BoundImage:
    with explained(f"image {image_id}"):
        image = by_id(node.project.client.images, image_id or None)
    fix = "Check talos.image if it is set, and run `pulumi up` first"
    if image is None:
        raise OxideError(f"its image {image_id} does not exist. {fix}")
    architecture = server.server_type.architecture
    if image.architecture != architecture or image.disk_size > server.primary_disk_size:
        raise OxideError(
            f"its image {image_id} ({image.architecture}, {image.disk_size} GB) does not fit its "
            f"server ({architecture}, {server.primary_disk_size} GB). {fix}"
        )
    return image


def _matched(node: ManagedNode) -> str:
    """Return the desired config, with the Kubernetes versions that the cluster runs now."""
    healthy = _voting_others(node)
    config = node.wanted.config
    model = healthy[0]
    live = TalosNode(node.talosctl, model.name, model.private_address, healthy).config()
    # Do not restore a CA that has been rotated outside Oxide.
    if reason := outdated_reason(live, config):
        raise OxideError(f"{model.name} {reason}")
    if node.endpoint and (problem := drift(live, config)):
        fix = drift_fix(ROLE_CONTROL_PLANE, model.private_address)
        raise OxideError(f"{model.name} {problem}; {fix}")
    # This is safe during an upgrade: kubelets are upgraded last, so the copied kubelet version is
    # no newer than any API server.
    return with_versions_of(live, config)


def _wait_until_idle(node: ManagedNode, server: BoundServer) -> None:
    def reason() -> str | None:
        with explained(node.name):
            server.reload()
        return None if server.status in ("running", "off") else f"its server is {server.status}"

    wait_until(node.name, node.urn, REBUILD_TIMEOUT, reason, interval=5, silence=(HetznerError,))
