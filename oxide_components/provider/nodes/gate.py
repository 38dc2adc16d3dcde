"""The gate: the only place that decides whether a node may be changed, stopped or erased now."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from oxide_components.clients.kubernetes.objects import not_ready_reason
from oxide_components.errors import listed

from .config_keys import can_cut_off_etcd
from .journal import Do, digest
from .reaching import RESTORE
from .steps import config_changes
from .view import REPLACEMENTS, ClusterView, Goal, NodeView, Power

ERASES: Final = (Do.REMOVE, Do.REBUILD, Do.DELETE)
_TAKES_OUT: Final = (
    Do.PREPARE,
    Do.CORDON,
    Do.INSTALL,
    Do.REBOOT,
    Do.CHANGE_TYPE,
    Do.CHANGE_ADDRESS,
)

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
    return do in _TAKES_OUT or (do == Do.APPLY and not node.was_restarted)


def erases(node: NodeView, do: Do) -> bool:
    """Return whether the action erases the node's disk, or leads up to that."""
    return do in ERASES or node.goal in REPLACEMENTS


def refusal(cluster: ClusterView, node: NodeView, do: Do) -> Refusal | None:
    """Return why the action is unsafe now, or None."""
    if not is_gated(node, do):
        return None
    if erases(node, do):
        found = erasure_refusal(cluster, node)
        # Only the replacement of a working node also has to pass the checks of a restart.
        if found or node.is_down or node.goal not in REPLACEMENTS:
            return found
    stops = do != Do.APPLY
    if node.is_down:
        return _vote_refusal(cluster, node) if stops or _risks_vote(node) else None
    check = _control_plane_refusal if node.is_control_plane else _worker_refusal
    if found := check(cluster, node, stops=stops):
        return found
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
            why = node.silent.get("Kubernetes", "the Kubernetes API does not answer")
            return Refusal(f"the list of local volumes of {node.name}", why)
        if new := sorted(node.local_volumes - node.agreed_volumes):
            return Refusal("", f"{node.name} now has a local volume for PVC {listed(new)}")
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
    staying = [one for one in cluster.control_planes if one.goal != Goal.REMOVE]
    reason = _etcd_reason(staying)
    reason = reason and f"etcd would lose its quorum: {reason}"
    # Before Cilium is installed, no node is Ready.
    if any(one.is_ready for one in cluster.control_planes if one not in staying):
        reason = reason or next(filter(None, map(_not_serving_reason, staying)), "")
    if reason := reason or _cordoned_reason([one for one in staying if not one.is_skipped]):
        return Refusal("the remaining control planes", reason)
    return _quorum_refusal(cluster, node, _others(cluster, node), leaves=True)


def _control_plane_refusal(cluster: ClusterView, node: NodeView, *, stops: bool) -> Refusal | None:
    others = _others(cluster, node)
    relied_on = [one for one in others if not one.is_skipped]
    reason = next(filter(None, map(_not_serving_reason, relied_on)), "")
    reason = reason or ((why := _etcd_reason(relied_on)) and f"etcd: {why}")
    # Wait even if this node is cordoned too: the other run may have passed its gate already.
    if reason := reason or _cordoned_reason(relied_on):
        what = f"the other control planes before {node.name}" if node.name else "the control planes"
        return Refusal(what, reason, [one.name for one in relied_on])
    # The unfinished change of a skipped control plane may have broken it, and may break this one.
    is_at_risk = bool(node.name) and any(one.is_skipped and one.journal for one in others)
    return _quorum_refusal(cluster, node, relied_on) if others and (stops or is_at_risk) else None


def _cordoned_reason(control_planes: Sequence[NodeView]) -> str:
    """A run on another machine may be about to stop a control plane that Oxide has cordoned."""
    if not (names := [one.name for one in control_planes if one.is_cordoned_by_oxide]):
        return ""
    return (
        f"Oxide has taken {', '.join(names)} out of service; if no other update or replacement is "
        f"in progress, run `kubectl uncordon {' '.join(names)}`"
    )


def _vote_refusal(cluster: ClusterView, node: NodeView) -> Refusal | None:
    """A control plane that is down may still vote, for example if only its kubelet has failed."""
    if not (node.is_control_plane and (others := _others(cluster, node))):
        return None
    if any(one.is_voting for one in others):
        return _quorum_refusal(cluster, node, others)
    if node.is_voting:
        is_alone = [one.name for one in cluster.members or ()] == [node.name]
        reason = "" if is_alone else "no other etcd member is healthy"
    elif node.member and node.member.leader:
        # It answers, so it lacks only the other members. It may be the last one that runs.
        reason = f"etcd: {_etcd_reason(others)}"
    elif node.config is None and not _has_never_started(cluster, node):
        reason = "no control plane reports the status of etcd"
    else:
        # An API server that works proves that etcd runs, and that only Talos is unreachable.
        serving = [one.name for one in others if one.serves_api]
        reason = f"etcd on {serving[0]} does not report its status" if serving else ""
    names = [one.name for one in others]
    return Refusal(f"etcd's quorum without {node.name}", reason, names) if reason else None


def _risks_vote(node: NodeView) -> bool:
    """The revert of the node's own unfinished change stays possible while another one is down."""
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
    blockers = [one.name for one in relied_on]
    voters = {one.name for one in cluster.members or () if not one.learner}
    voters -= {node.name} if leaves else set()
    voting = voters & {one.name for one in relied_on if one.is_voting}
    if len(voting) > len(voters) // 2:
        return None
    if cluster.members is None and relied_on:
        return Refusal(awaited, _etcd_reason(relied_on) or "etcd lists no members", blockers)
    reason = (
        f"etcd needs {len(voters) // 2 + 1} of its {len(voters)} members for quorum, but only "
        f"{len(voting)} would be healthy without this node"
    )
    skipped = {one.name for one in _others(cluster, node) if one.is_skipped}
    if not leaves and (missing := sorted(voters & skipped - voting)):
        return Refusal(
            "",
            f"{reason}. rollout.skipNodes lists {', '.join(missing)}, and skipped nodes do not "
            "count as healthy. Repair or replace them, and remove them from that list",
        )
    return Refusal(awaited, "; ".join(filter(None, (reason, _etcd_reason(relied_on)))), blockers)


def _worker_refusal(cluster: ClusterView, node: NodeView, *, stops: bool) -> Refusal | None:
    if node.is_new:
        return None
    awaited, most = f"the other workers before {node.name}", cluster.max_unavailable
    if node.is_registered is None:
        return Refusal(awaited, node.silent.get("Kubernetes", ""))
    peers = [one for one in cluster.nodes if one.pool == node.pool and one is not node]
    # A drain also waits for the workers that this run creates, because pods can move to them.
    peers = [one for one in peers if not one.is_skipped and (one.node or (stops and one.wanted))]
    out = [one for one in peers if one.is_cordoned_by_oxide or not one.is_ready]
    if node.is_cordoned_by_oxide:
        # Workers that Oxide has taken out of service must not wait for each other.
        out = [one for one in out if not one.is_cordoned_by_oxide]
    if len(out) < most:
        return None
    names = [one.name for one in out]
    reason = (
        f"{', '.join(names)} of pool {node.pool} not in service (rollout.maxUnavailable is {most})"
    )
    if ready := " ".join(one.name for one in out if one.is_ready):
        reason += f"; if no maintenance is in progress, run `kubectl uncordon {ready}`"
    return Refusal(awaited, reason, names)


def _others(cluster: ClusterView, node: NodeView) -> list[NodeView]:
    return [one for one in cluster.control_planes if one.name != node.name]


def _not_serving_reason(node: NodeView) -> str:
    if node.is_registered is None:
        return node.silent.get("Kubernetes", "the Kubernetes API does not answer")
    if why := not_ready_reason(node.node):
        return f"node {node.name} {why}{'' if node.node else _IF_DELETED}"
    return "" if node.serves_api else f"the Kubernetes API of {node.name}: {node.api_reason}"


def _etcd_reason(nodes: Sequence[NodeView]) -> str:
    """Return why these control planes are not all healthy members with the same leader, or ""."""
    found = {one.name: one.member.unhealthy_reason if one.member else "unknown" for one in nodes}
    if reasons := [f"{name}: {why}" for name, why in found.items() if why]:
        return "; ".join(reasons)
    leaders = sorted({one.member.leader for one in nodes if one.member})
    return f"no common leader: {', '.join(leaders)}" if len(leaders) > 1 else ""
