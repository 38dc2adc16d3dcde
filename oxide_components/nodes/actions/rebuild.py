"""Reinstall Talos on an existing server with Hetzner's rebuild action.

The server keeps its ID, IP addresses and volumes. The Node object is kept with its cordon, labels
and VolumeAttachments. Only the etcd member is removed, because its data is erased.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from hcloud.images import BoundImage
from hcloud.servers import BoundServer

from oxide_components.engine.progress import log_progress, stop_if_interrupted, wait_until
from oxide_components.errors import OxideError, UntouchedError
from oxide_components.facts.naming import ROLE_CONTROL_PLANE
from oxide_components.facts.nodes import Endpoint
from oxide_components.hetzner.api import HetznerError, explained
from oxide_components.hetzner.user_data import user_data
from oxide_components.hetzner_client.client import by_id
from oxide_components.nodes import journal
from oxide_components.nodes.reaching import RESTORE
from oxide_components.talos import etcd
from oxide_components.talos.config_diff import with_versions_of
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.secret_drift import drift, drift_fix, outdated_reason
from oxide_components.talos.talosctl import Talosctl, TalosError

from .cluster_node import ClusterNode
from .etcd_membership import Membership, power_off

QUORUM_TIMEOUT = 60.0
"""Seconds to wait for the other etcd members to be healthy, for example after an election."""

REBUILD_TIMEOUT = 1800.0
"""Seconds to wait for Hetzner to write the image to the disk."""


@dataclass(frozen=True, kw_only=True, repr=False)
class _Plan:
    server: BoundServer
    image: BoundImage
    user_data: str
    membership: Membership | None


def refuse_rebuild(node: ClusterNode, talosctl: Talosctl, *, image_id: str, config: str) -> None:
    """
    Run the preliminary checks of `rebuild` without changing anything, and raise UntouchedError if
    the node cannot be rebuilt.

    Call this before draining the node, to avoid a needless drain.
    """
    _plan(node, talosctl, image_id, config)


def rebuild(node: ClusterNode, talosctl: Talosctl, *, image_id: str, config: str) -> None:
    """
    Erase the disk of an unreachable, wiped or drained node, and boot it from an image.

    The node boots with `config`, in which the Kubernetes versions are replaced with those that the
    cluster currently runs. The rebuild does not need the Kubernetes API, and is safe to repeat
    after an interruption.

    Before the call, the caller must check that the node has no local volumes. After the call, the
    caller must wait for the node and uncordon it.

    Raises UntouchedError if a check fails before anything is changed.
    """
    plan, name = _plan(node, talosctl, image_id, config), node.name
    take_down(node, plan.server, plan.membership)
    stop_if_interrupted(f"rebuilding {name}")
    log_progress(node.urn, f"rebuilding the server of {name}")
    with explained(f"{name} cannot be rebuilt"):
        action = plan.server.rebuild(plan.image, user_data=plan.user_data).action
        # Poll the server first: the hcloud client's own wait cannot be stopped with Ctrl-C.
        _wait_until_idle(node, plan.server)
        action.wait_until_finished(max_retries=int(REBUILD_TIMEOUT))
    node.project.power(name, on=True)
    journal.record(node.project.by_node().get(name), None)


def take_down(node: ClusterNode, server: BoundServer, membership: Membership | None) -> None:
    """Remove a node from the API load balancer and from etcd, and power off its server."""
    # A rebuild from an interrupted run may still be in progress.
    _wait_until_idle(node, server)
    node.went_down = True
    if membership:
        node.set_balancer_target(on=False)
        membership.end(by_itself=membership.is_healthy())
    power_off(node.project, node.name, membership)


def erasable(node: ClusterNode, talosctl: Talosctl) -> tuple[BoundServer, Membership | None]:
    """
    Check that a node's disk can be erased, and return its server and its etcd `Membership` (None
    for a worker).

    Raise OxideError if the server is missing or protected, or if etcd has no quorum without the
    node.
    """
    server, me = _server(node), _endpoint(node)
    staying = _healthy_majority(node, talosctl, me)
    return server, Membership(talosctl, me, staying, node.urn) if me else None


def _endpoint(node: ClusterNode) -> Endpoint | None:
    return next((one for one in node.cluster.control_planes if one.name == node.name), None)


def _plan(node: ClusterNode, talosctl: Talosctl, image_id: str, config: str) -> _Plan:
    me = _endpoint(node)
    try:
        server = _server(node)
        image = _image(node, server, image_id)
        staying = _healthy_majority(node, talosctl, me)
        packed = user_data(_matched(talosctl, config, staying, is_control_plane=me is not None))
    except OxideError as error:
        raise UntouchedError(f"{node.name} cannot be rebuilt: {error}") from None
    membership = Membership(talosctl, me, staying, node.urn) if me else None
    return _Plan(server=server, image=image, user_data=packed, membership=membership)


def _server(node: ClusterNode) -> BoundServer:
    server = node.project.by_node().get(node.name)
    if server is None:
        raise OxideError("it has no server. Run `pulumi up --refresh` to create one")
    if server.protection.get("rebuild"):
        # Hetzner only changes delete and rebuild protection together.
        command = f"hcloud server disable-protection {server.id} delete rebuild"
        raise OxideError(
            f"its server is protected at Hetzner. To disable the protection, run `{command}`"
        )
    return server


def _image(node: ClusterNode, server: BoundServer, image_id: str) -> BoundImage:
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


def _healthy_majority(
    node: ClusterNode, talosctl: Talosctl, me: Endpoint | None
) -> Sequence[Endpoint]:
    """
    Return the control planes, other than `node`, whose etcd members are healthy. Raise OxideError
    if they do not form a quorum within `QUORUM_TIMEOUT`.
    """
    others = [one for one in node.cluster.control_planes if one != me]
    if not others:
        raise OxideError(
            "it is the only control plane, and its disk holds the only copy of etcd's data. Set "
            f"controlPlanes to 3 first, so that other nodes have a copy, or {RESTORE}"
        )
    healthy: list[Endpoint] = []

    def reason() -> str | None:
        problems = {one: etcd.unhealthy_reasons(talosctl, [one]) for one in others}
        healthy[:] = [one for one in others if not problems[one]]
        if healthy:
            members = etcd.members_of_any(talosctl, healthy)
            own = etcd.member_of(members, me) if me else None
            if etcd.quorum_of([one for one in members if one != own], healthy).holds:
                return None
        reasons = [text for texts in problems.values() for text in texts]
        return "; ".join(reasons) or "etcd has members that are not in this stack"

    what = f"etcd's quorum without {node.name}" if me else "etcd's quorum"
    try:
        wait_until(what, node.urn, QUORUM_TIMEOUT, reason, silence=(TalosError,))
    except OxideError as error:
        stop_if_interrupted("the rebuild")
        raise OxideError(
            f"{error}. Check that your IP address is in adminCidrs, and repair the control "
            f"planes. If the quorum is lost, {RESTORE}"
        ) from None
    return healthy


def _matched(
    talosctl: Talosctl, config: str, healthy: Sequence[Endpoint], *, is_control_plane: bool
) -> str:
    """
    Return the machine config `config` with the Kubernetes versions that the cluster currently runs.

    The versions are copied from the live machine config of the first control plane in `healthy`.
    """
    model = healthy[0]
    live = TalosNode(talosctl, model.name, model.private_address, healthy).config()
    # Do not restore a CA that has been rotated outside Oxide.
    if reason := outdated_reason(live, config):
        raise OxideError(f"{model.name} {reason}")
    if is_control_plane and (problem := drift(live, config)):
        fix = drift_fix(ROLE_CONTROL_PLANE, model.private_address)
        raise OxideError(f"{model.name} {problem}; {fix}")
    # This is safe during an upgrade: kubelets are upgraded last, so the copied kubelet version is
    # no newer than any API server.
    return with_versions_of(live, config)


def _wait_until_idle(node: ClusterNode, server: BoundServer) -> None:
    def reason() -> str | None:
        with explained(node.name):
            server.reload()
        return None if server.status in ("running", "off") else f"its server is {server.status}"

    wait_until(node.name, node.urn, REBUILD_TIMEOUT, reason, interval=5, silence=(HetznerError,))
