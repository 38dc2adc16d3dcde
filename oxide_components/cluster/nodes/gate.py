"""The gate: the only place that decides whether a node may be changed, stopped or erased now."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from oxide_components.clients.kubernetes.nodes import not_ready_reason
from oxide_components.errors import listed

from .config_keys import can_cut_off_etcd
from .connection import RESTORE
from .journal import Do, digest
from .steps import config_changes, restarts_etcd
from .view import REPLACEMENTS, ClusterView, Goal, NodeView, Power

ERASES: Final = (Do.REMOVE, Do.REBUILD, Do.DELETE)
_GATED: Final = (Do.PREPARE, Do.CORDON, Do.INSTALL, Do.REBOOT, Do.CHANGE_TYPE, Do.CHANGE_ADDRESS)
"""The actions that take a running node out of service, or lead up to that."""

_NO_API: Final = "the Kubernetes API does not answer"
_IF_DELETED: Final = " (if its Node object was deleted, `pulumi up --refresh` registers it again)"


@dataclass(frozen=True)
class Refusal:
    awaited: str
    """Completes "waiting for ...". Empty if waiting cannot help."""
    reason: str
    blockers: Sequence[str] = ()


def is_gated(node: NodeView, do: Do) -> bool:
    if do in ERASES:
        return True
    if node.goal == Goal.REMOVE or node.power == Power.OFF:
        return False
    return do in _GATED or (do == Do.APPLY and (not node.was_restarted or _stops(node, do)))


def _stops(node: NodeView, do: Do) -> bool:
    """Return whether a gated action stops the node or its etcd member, or leads up to that."""
    return do != Do.APPLY or restarts_etcd(node, node.wanted)


def erases(node: NodeView, do: Do) -> bool:
    """Return whether the action erases the node's disk, or leads up to that."""
    return do in ERASES or node.goal in REPLACEMENTS


def refusal(cluster: ClusterView, node: NodeView, do: Do) -> Refusal | None:
    """Return why the action is unsafe now, or None."""
    if not is_gated(node, do):
        return None
    if erases(node, do):
        objection = erasure_refusal(cluster, node)
        # Only the replacement of a working node also has to pass the checks of a restart.
        if objection or node.is_down or node.goal not in REPLACEMENTS:
            return objection
    stops = _stops(node, do)
    if node.is_down:
        return _vote_refusal(cluster, node) if stops or _risks_vote(node) else None
    if node.separation_reason:
        return Refusal("", node.separation_reason)
    check = _control_plane_refusal if node.is_control_plane else _worker_refusal
    if objection := check(cluster, node, stops=stops):
        return objection
    if do == Do.CORDON and node.no_room_reason:
        return Refusal(f"a node for the pods of {node.name}", node.no_room_reason)
    return None


def is_known_down(cluster: ClusterView, node: NodeView) -> bool:
    """Return whether a server whose Talos API is silent may be shut down."""
    if node.is_ready or node.serves_api:
        return False
    return node.is_registered is not None or _has_never_started(cluster, node)


def _has_never_started(cluster: ClusterView, node: NodeView) -> bool:
    """Return whether the cluster has not worked since the server was created or got its type."""
    action = node.journal.action if node.journal else None
    return action == Do.BOOTSTRAP or (action == Do.CHANGE_TYPE and cluster.control_planes == [node])


def erasure_refusal(cluster: ClusterView, node: NodeView) -> Refusal | None:
    """Return why the node's disk must not be erased now, although the user has asked for it."""
    if node.is_protected:
        # Hetzner only changes delete and rebuild protection together.
        command = f"hcloud server disable-protection {node.server_id} delete rebuild"
        text = f"its server is protected at Hetzner. To disable the protection, run `{command}`"
        return Refusal("", text)
    if node.agreed_volumes is not None:
        if node.local_volumes is None:
            reason = node.kubernetes_error or _NO_API
            return Refusal(f"the list of local volumes of {node.name}", reason)
        if volumes := sorted(node.local_volumes - node.agreed_volumes):
            return Refusal("", f"{node.name} now has a local volume for {listed(volumes)}")
    if node.goal == Goal.REMOVE:
        return _removal_refusal(cluster, node) if node.is_control_plane else None
    if cluster.control_planes == [node]:
        text = (
            "it is the only control plane, and its disk holds the only copy of etcd's data. Set "
            f"controlPlanes to 3 first, so that other nodes have a copy, or {RESTORE}"
        )
        return Refusal("", text)
    return _quorum_refusal(cluster, node, _others(cluster, node), leaves=True)


def _removal_refusal(cluster: ClusterView, node: NodeView) -> Refusal | None:
    awaited = "the remaining control planes"
    staying = [peer for peer in cluster.control_planes if peer.goal != Goal.REMOVE]
    if reason := _etcd_reason(staying):
        return Refusal(awaited, f"etcd would lose its quorum: {reason}")
    # Before Cilium is installed, no node is Ready.
    loses_ready_node = any(peer.is_ready for peer in cluster.control_planes if peer not in staying)
    if loses_ready_node and (reason := _not_serving_reason(staying)):
        return Refusal(awaited, reason)
    if reason := _cordoned_reason([peer for peer in staying if not peer.is_skipped]):
        return Refusal(awaited, reason)
    return _quorum_refusal(cluster, node, _others(cluster, node), leaves=True)


def _control_plane_refusal(cluster: ClusterView, node: NodeView, *, stops: bool) -> Refusal | None:
    others = _others(cluster, node)
    relied_on = [peer for peer in others if not peer.is_skipped]
    reason = _not_serving_reason(relied_on)
    if not reason and (etcd_reason := _etcd_reason(relied_on)):
        reason = f"etcd: {etcd_reason}"
    # Wait even if this node is cordoned too: the other run may have passed its gate already.
    if reason := reason or _cordoned_reason(relied_on):
        peers = f"other control planes before {node.name}" if node.name else "control planes"
        return Refusal(f"the {peers}", reason, [peer.name for peer in relied_on])
    # The unfinished change of a skipped control plane may have broken it, and may break this one.
    is_at_risk = bool(node.name) and any(peer.is_skipped and peer.journal for peer in others)
    return _quorum_refusal(cluster, node, relied_on) if others and (stops or is_at_risk) else None


def _cordoned_reason(control_planes: Sequence[NodeView]) -> str | None:
    """
    Return the reason to wait if Oxide has cordoned one of these nodes.

    A run on another machine may be about to stop a control plane that Oxide has cordoned.
    """
    if not (names := [node.name for node in control_planes if node.is_cordoned_by_oxide]):
        return None
    return (
        f"Oxide has taken {', '.join(names)} out of service; if no other update or replacement is "
        f"in progress, run `kubectl uncordon {' '.join(names)}`"
    )


def _vote_refusal(cluster: ClusterView, node: NodeView) -> Refusal | None:
    """
    Hold a node that is down if etcd's quorum needs its vote.

    A control plane that is down may still vote, for example if only its kubelet has failed.
    """
    if not (node.is_control_plane and (others := _others(cluster, node))):
        return None
    if any(peer.is_voting for peer in others):
        return _quorum_refusal(cluster, node, others)
    if node.is_voting:
        is_alone = [member.name for member in cluster.members or ()] == [node.name]
        reason = None if is_alone else "no other etcd member is healthy"
    elif node.member and node.member.leader:
        # It answers, so it lacks only the other members. It may be the last one that runs.
        reason = f"etcd: {_etcd_reason(others)}"
    elif node.config is None and not _has_never_started(cluster, node):
        reason = "no control plane reports the status of etcd"
    else:
        # An API server that works proves that etcd runs, and that only Talos is unreachable.
        serving = [peer.name for peer in others if peer.serves_api]
        reason = f"etcd on {serving[0]} does not report its status" if serving else None
    blockers = [peer.name for peer in others]
    return Refusal(f"etcd's quorum without {node.name}", reason, blockers) if reason else None


def _risks_vote(node: NodeView) -> bool:
    """
    Return whether the new config could cut off the node's etcd member.

    The revert of the node's own unfinished change stays possible while another one is down.
    """
    if not (node.is_voting and node.wanted):
        return False
    if node.journal and node.journal.goal != digest(node.wanted):
        return False
    return can_cut_off_etcd(config_changes(node, node.wanted))


def _quorum_refusal(
    cluster: ClusterView, node: NodeView, relied_on: Sequence[NodeView], *, leaves: bool = False
) -> Refusal | None:
    """Require that `relied_on` alone is a quorum. A member that `leaves` etcd no longer counts."""
    awaited = f"etcd's quorum without {node.name}" if node.is_control_plane else "etcd's quorum"
    voters = {member.name for member in cluster.members or () if not member.learner}
    if leaves:
        voters.discard(node.name)
    healthy_voters = voters & {peer.name for peer in relied_on if peer.is_voting}
    if len(healthy_voters) > len(voters) // 2:
        return None
    blockers = [peer.name for peer in relied_on]
    etcd_reason = _etcd_reason(relied_on)
    if cluster.members is None and relied_on:
        return Refusal(awaited, etcd_reason or "etcd lists no members", blockers)
    reason = (
        f"etcd needs {len(voters) // 2 + 1} of its {len(voters)} members for quorum, but only "
        f"{len(healthy_voters)} would be healthy without this node"
    )
    skipped = {peer.name for peer in _others(cluster, node) if peer.is_skipped}
    if not leaves and (missing := sorted((voters & skipped) - healthy_voters)):
        return Refusal(
            "",
            f"{reason}. rollout.skipNodes lists {', '.join(missing)}, and skipped nodes do not "
            "count as healthy. Repair or replace them, and remove them from that list",
        )
    return Refusal(awaited, f"{reason}; {etcd_reason}" if etcd_reason else reason, blockers)


def _worker_refusal(cluster: ClusterView, node: NodeView, *, stops: bool) -> Refusal | None:
    if node.is_new:
        return None
    awaited = f"the other workers before {node.name}"
    if node.is_registered is None:
        return Refusal(awaited, node.kubernetes_error or "")
    peers = [peer for peer in cluster.pool_peers(node) if not peer.is_skipped]
    # A drain also waits for new and other unregistered workers, because pods can move to them.
    peers = [peer for peer in peers if peer.node or (stops and (peer.wanted or peer.stays))]
    unavailable = [peer for peer in peers if peer.is_cordoned_by_oxide or not peer.is_ready]
    if node.is_cordoned_by_oxide:
        # Workers that Oxide has taken out of service must not wait for each other.
        unavailable = [peer for peer in unavailable if not peer.is_cordoned_by_oxide]
    if len(unavailable) < cluster.max_unavailable:
        return None
    names = [peer.name for peer in unavailable]
    limit = f"rollout.maxUnavailable is {cluster.max_unavailable}"
    reason = f"{', '.join(names)} of pool {node.pool} not in service ({limit})"
    if cordoned := " ".join(peer.name for peer in unavailable if peer.is_ready):
        reason += f"; if no maintenance is in progress, run `kubectl uncordon {cordoned}`"
    return Refusal(awaited, reason, names)


def _others(cluster: ClusterView, node: NodeView) -> list[NodeView]:
    return [peer for peer in cluster.control_planes if peer.name != node.name]


def _not_serving_reason(control_planes: Sequence[NodeView]) -> str | None:
    for node in control_planes:
        if node.is_registered is None:
            return node.kubernetes_error or _NO_API
        if reason := not_ready_reason(node.node):
            return f"node {node.name} {reason}{'' if node.node else _IF_DELETED}"
        if not node.serves_api:
            return f"the Kubernetes API of {node.name}: {node.api_reason}"
    return None


def _etcd_reason(control_planes: Sequence[NodeView]) -> str | None:
    """Return why the control planes are not all healthy members with the same leader."""
    reasons = []
    for node in control_planes:
        if reason := node.member.unhealthy_reason if node.member else "unknown":
            reasons.append(f"{node.name}: {reason}")
    if reasons:
        return "; ".join(reasons)
    leaders = sorted({node.member.leader for node in control_planes if node.member})
    return f"no common leader: {', '.join(leaders)}" if len(leaders) > 1 else None
