"""Puts the findings of a forecast into words. A `_reason` is None if there is no such finding."""

import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final

from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.scheduling import HOST, listed_values, terms_text
from oxide_components.common.formats.quantities import amount
from oxide_components.errors import listed

from .destinations import Answer
from .forecast import Drain, Move, Removal, Restart
from .room import VOLUMES_PER_SERVER, Resource, Shortage
from .separation import Separation

_UNITS: Final = {Resource.MEMORY: "Mi", Resource.CPU: "m", Resource.VOLUMES: ""}

_PODS_FIRST: Final = "If your program declares these pods, change them in an earlier update"
"""Pulumi changes and deletes a program's own objects after the nodes."""

_TYPE_FIRST: Final = "To use larger servers, set a larger server type in an earlier update"
"""Nodes are removed before the others change."""

_CONTROL_PLANES_FIRST: Final = (
    "The control planes accept pods only after the workers have left. To use their room, add the "
    "patch `cluster: {allowSchedulingOnControlPlanes: true}` to talos.patches.controlPlanes in an "
    "earlier update"
)

_AWAIT_COLLECTION: Final = (
    "wait a minute, until Kubernetes has deleted the pods of the missing Node"
)


def described(drain: Drain, move: Move) -> str:
    """Name a pod, and why no other node fits it."""
    name = f"pod {move.pod.qualified_name}"
    if move.verdict.answer is not Answer.NEVER or move.verdict.blocked_by:
        return name
    needs = [
        f"{f'PVC {claim.partition("/")[2]}' if claim else 'it'} needs {terms_text(terms)}"
        for claim, terms in drain.destinations.requirements(move.pod).items()
        if terms in move.verdict.unmet
    ]
    return (
        f"{name} ({', '.join(needs) or 'every other node has a taint that it does not tolerate'})"
    )


def lone_pods(drain: Drain) -> list[str]:
    return [f"pod {pod.qualified_name}" for pod in drain.lone_pods]


def unavailable_reason(drain: Drain) -> str | None:
    """Some pods fit only on nodes that are unavailable now."""
    if not (moves := drain.moves_with(Answer.NOT_NOW)):
        return None
    problems = {**move.verdict.blocked_by for move in moves}
    fix = "Repair or replace one of these nodes"
    if cordoned := sorted(problems.keys() & _cordoned(drain)):
        fix = f"Run `kubectl uncordon {' '.join(cordoned)}`"
    return _sentences(
        f"No other node can run {_pods(drain, moves)} (now on {listed(_nodes_of(moves))}), because "
        f"{listed([f'{name} {text}' for name, text in sorted(problems.items())])}",
        f"{fix} first",
        _to_insist(drain, _nodes_of(moves)),
    )


def homeless_reason(removal: Removal) -> str | None:
    """Some pods fit on no other node."""
    if not (moves := removal.homeless):
        return None
    return _sentences(
        f"No node could run {_pods(removal, moves)} after removing {listed(_nodes_of(moves))}",
        "Keep a pool that fits, or move the workload first (docs/scaling.md, Moving a pool)",
        "If your program declares these pods, change or delete them in an earlier update",
        _CONTROL_PLANES_FIRST if removal.awaits_control_planes else "",
        _to_insist(removal, _nodes_of(moves)),
    )


def changed_pool_reason(removal: Removal, pool: str) -> str | None:
    """Some pods of an autoscaled pool do not fit on its new nodes."""
    if not (moves := removal.moves_with(Answer.NEVER)):
        return None
    return _sentences(
        f"No node could run {_pods(removal, moves)} after replacing {listed(_nodes_of(moves))}, "
        f"because the new nodes of pool {pool} have different labels or taints",
        "Revert your change to the pool, or change the pods' requirements",
        _PODS_FIRST,
        _to_insist(removal, _nodes_of(moves)),
    )


def shortage_text(shortage: Shortage) -> str:
    unit = _UNITS[shortage.resource]
    needed, free = (
        f"{quantity / amount(f'1{unit}'):.0f}{unit}"
        for quantity in (shortage.needed, shortage.free)
    )
    extent = "in total" if shortage.is_total else "at most"
    pods = listed(shortage.pods)
    nodes = listed(shortage.nodes)
    if shortage.resource is Resource.VOLUMES:
        return (
            f"pod {pods} {'need' if shortage.is_total else 'needs'} {needed} Hetzner volumes, but "
            f"{extent} {free} more can be attached to {nodes} ({VOLUMES_PER_SERVER} per server)"
        )
    return (
        f"{needed} of {shortage.resource} is requested by pod {pods}, but {extent} {free} is free "
        f"on {nodes}"
    )


def no_room_reason(removal: Removal, shortage: Shortage | None) -> str | None:
    if shortage is None:
        return None
    return (
        f"The other nodes have no room for the pods of {listed([*removal.nodes])}: "
        f"{shortage_text(shortage)}. {room_advice(removal, shortage)}"
    )


def room_advice(removal: Removal, shortage: Shortage | None = None) -> str:
    """Without a shortage, the scheduler has rejected a pod for any reason."""
    lacks_volumes = shortage is not None and shortage.resource is Resource.VOLUMES
    return _sentences(
        f"Keep the nodes, or {_make_room(removal, 'volumes' if lacks_volumes else 'requests')}",
        _PODS_FIRST,
        "" if lacks_volumes or removal.awaits_control_planes else _TYPE_FIRST,
        _CONTROL_PLANES_FIRST if removal.awaits_control_planes else "",
        _to_insist(removal, removal.nodes),
    )


def smaller_type_advice(restart: Restart) -> str:
    return _sentences(
        f"Keep the server type, or {_make_room(restart, 'requests')}",
        _PODS_FIRST,
        _to_insist(restart, restart.nodes),
    )


def rejection_fix(pod: Pod) -> str:
    """Return the fix for a pod that the scheduler has rejected."""
    if pod.lacks_claim:
        return "create that PVC, or correct its name in the pod"
    if pod.is_held_by_spread:
        return (
            "add a worker, lower the replicas, or relax the topology spread constraint. It counts "
            "tainted nodes, such as control planes, unless it has `nodeTaintsPolicy: Honor`"
        )
    return (
        "return any node that is down or cordoned to service, add a worker that accepts it, or "
        "change the requests, replicas or constraints of pods"
    )


def erasure_reason(removal: Removal) -> str | None:
    """The removal would erase data on local volumes."""
    if not (volumes := removal.local_data.volumes):
        return None
    return (
        f"The data of {listed([*volumes])} would be erased: it is on the local disk of "
        f"{listed(sorted({*volumes.values()}))}, regardless of any reclaim policy. To keep the "
        "data, keep the node or copy the data elsewhere. To discard it, "
        f"{release_steps(removal)}"
    )


def release_steps(removal: Removal) -> str:
    """Return the steps after which the nodes have no local data."""
    commands = _emptying_commands(removal, sorted({*removal.local_data.volumes.values()}))
    # A pod that can start on another node takes its PVC along, so a deletion would never end.
    moving = [
        move for move in removal.moves if move.verdict.targets and not move.pod.names_its_node
    ]
    taken_along = {*move.pod.claims for move in moving}
    claims = [
        claim.split("/")
        for claim in removal.local_data.claims
        if claim not in taken_along and not _may_run_elsewhere(removal, claim)
    ]
    if deletions := [f"`kubectl -n {namespace} delete pvc {name}`" for namespace, name in claims]:
        commands.append(listed(deletions, len(deletions)))
    return f"run {', then '.join(commands)}" if commands else _AWAIT_COLLECTION


def _may_run_elsewhere(removal: Removal, claim: str) -> bool:
    """If the node is down and the PV does not name it, the PVC may be in use on another node."""
    name = removal.local_data.claims[claim]
    node = removal.nodes[name]
    if node and node.is_ready:
        return False
    return name not in listed_values(removal.destinations.volumes[claim].node_terms)


def doubtful_claims_warning(claims: Sequence[str]) -> str:
    return (
        f"PVC {listed(claims)} does not use Hetzner's CSI driver, so its data may be on the disks "
        "that are erased. Check that your storage system has a copy on a node that stays"
    )


def outage_warning(removal: Removal, passing_shortage: Shortage | None) -> str | None:
    if removal.staying:
        return (
            f"No other node accepts {listed(removal.staying)} yet. These pods will stop when their "
            "nodes are removed, without a drain and regardless of PDBs"
        )
    if passing_shortage:
        text = shortage_text(passing_shortage)
        return f"Some pods stay Pending until the update has added room: {text}"
    return None


def loss_warnings(removal: Removal) -> Iterator[str]:
    if claims := removal.local_data.doubtful_claims:
        yield doubtful_claims_warning(claims)
    if claims := removal.unattachable_claims:
        yield f"No remaining node can attach the volumes of PVCs {listed(claims)}"
    if pods := lone_pods(removal):
        yield f"{listed(pods)} will be deleted: no controller recreates these pods"


def separation_reason(
    restart: Restart, stays: Callable[[Pod], bool] = lambda _pod: False
) -> str | None:
    """The drain would move a pod away from its data. `stays` selects pods that it spares."""
    if not (separations := [each for each in restart.separations if not stays(each.pod)]):
        return None
    (node,) = restart.nodes
    pods = [f"pod {each.pod.qualified_name} ({', '.join(each.volumes)})" for each in separations]
    fixes = dict.fromkeys(map(_pinning_step, separations))
    return (
        f"{node} cannot be drained: {listed(pods)} would start on another "
        f"node, without the data on the disk of {node}. To keep each pod with its data, "
        f"{', and '.join(fixes)}. Make the same change in the workload's manifest. If the data is "
        "disposable, use an emptyDir instead. If your program declares the workload, apply its "
        "change first, in an update that does not restart the node"
    )


def _pinning_step(separation: Separation) -> str:
    pod = separation.pod
    name = pod.qualified_name
    if separation.has_replicas_elsewhere:
        # A nodeSelector would move the other replicas away from their data.
        return f"give each replica of {name} a local PersistentVolume (docs/storage.md)"
    if not pod.workload:
        return f"let {name} finish, or give it the nodeSelector {HOST}: {separation.hostname}"
    spec: dict[str, Any] = {"nodeSelector": {HOST: separation.hostname}}
    if separation.taints:
        # A patch replaces the whole list.
        added = [{"key": key, "operator": "Exists"} for key in separation.taints]
        spec["tolerations"] = [*pod.tolerations, *added]
    patch: dict[str, Any] = {"template": {"spec": spec}}
    if pod.workload.startswith("deployment"):
        # A rolling update would start a second writer beside the first.
        patch["strategy"] = {"type": "Recreate", "rollingUpdate": None}
    text = json.dumps({"spec": patch}, separators=(",", ":"))
    command = f"kubectl -n {pod.namespace} patch {pod.workload} -p '{text}'"
    if separation.needs_uncordon:
        return f"run `kubectl uncordon {pod.node_name}`, then `{command}`"
    return f"run `{command}`"


def _make_room(drain: Drain, demand: str) -> str:
    fix = f"add a worker, or lower the pods' {demand} or replicas"
    if cordoned := sorted(_cordoned(drain)):
        fix = f"run `kubectl uncordon {' '.join(cordoned)}`, {fix}"
    return f"make room first: {fix}"


def _to_insist(drain: Drain, nodes: Iterable[str]) -> str:
    if isinstance(drain, Removal) and drain.local_data.host_paths:
        # Only their pods show that the nodes have data.
        return ""
    if not (commands := _emptying_commands(drain, nodes)):
        return f"If these pods can stay pending, {_AWAIT_COLLECTION}"
    return f"If these pods can stay pending, drain their nodes yourself: {', then '.join(commands)}"


def _emptying_commands(drain: Drain, names: Iterable[str]) -> list[str]:
    """Return the commands that end the nodes' pods. Both commands need a Node object."""
    nodes = [node for name in names if (node := drain.nodes[name])]
    commands = []
    if ready := " ".join(node.name for node in nodes if node.is_ready):
        # Without --force, kubectl rejects a node with a pod that has no controller.
        force = " --force" if drain.lone_pods else ""
        commands.append(
            f"`kubectl drain {ready} --ignore-daemonsets --delete-emptydir-data{force}`"
        )
    # Without a kubelet, pods end only with their Node object, so a drain would hang.
    if down := " ".join(node.name for node in nodes if not node.is_ready):
        commands.append(f"`kubectl delete node {down}`")
    return commands


def _cordoned(drain: Drain) -> set[str]:
    """Return the other nodes that are Ready, but cordoned."""
    return {place.name for place in drain.destinations.others if place.needs_uncordon}


def _pods(drain: Drain, moves: Iterable[Move]) -> str:
    return listed([described(drain, move) for move in moves])


def _nodes_of(moves: Iterable[Move]) -> list[str]:
    return sorted({move.node for move in moves})


def _sentences(*sentences: str) -> str:
    return ". ".join(filter(None, sentences))
