"""The gate, as tables of what it allows and refuses. Each guard has a row that fails without it."""

from functools import partial

import pytest

from oxide_components.clients.talos.etcd import MemberStatus
from oxide_components.cluster.nodes.gate import ERASES, refusal
from oxide_components.cluster.nodes.journal import Do
from oxide_components.cluster.nodes.view import Goal, NodeView
from tests.support.fakes.nodes.node_views import (
    ALARM,
    CORDON,
    DEAD,
    DOWN,
    ETCD,
    LABEL,
    LOCKED_OUT,
    NO_API,
    NO_VOTE,
    NOT_READY,
    OFF,
    cluster,
    journal,
    kube_node,
    node,
)

leaving = partial(node, goal=Goal.REMOVE)
replaced = partial(node, goal=Goal.REBUILD)
skipped = partial(node, is_skipped=True)

CP1 = node("cp1")
W1 = node("w1")
STOPS = (Do.PREPARE, Do.CORDON, Do.INSTALL, Do.REBOOT, Do.CHANGE_TYPE, Do.CHANGE_ADDRESS)
ANY = (Do.APPLY, *STOPS)
APPLY = (Do.APPLY,)
REMOVE = (Do.REMOVE,)
REPLACE = (Do.REBUILD, Do.DELETE)
WAITS_FOR_PEERS = {"member": MemberStatus(not_voting_reason="has no leader", leader="0")}

# The actions are those of the view's first node.
ALLOWED = {
    "a healthy control plane": (cluster(CP1), (*ANY, *REPLACE)),
    "a healthy worker": (cluster(W1), (*ANY, *ERASES)),
    "the only control plane": (cluster(CP1, control_planes=1), ANY),
    "a dead control plane": (cluster(node("cp1", **DEAD)), (*ANY, *REPLACE)),
    "a config beside a skipped control plane": (cluster(CP1, skipped("cp3", **DEAD)), APPLY),
    "a restart beside one skipped of five": (
        cluster(CP1, skipped("cp3", **DEAD), control_planes=5),
        ANY,
    ),
    "a config for a member that is down, beside a dead one": (
        cluster(node("cp1", LABEL, **DOWN), node("cp3", **DEAD)),
        APPLY,
    ),
    "the revert of etcd's config beside a dead member": (
        cluster(node("cp1", ETCD, **DOWN, **journal(Do.APPLY, goal="bad")), node("cp3", **DEAD)),
        APPLY,
    ),
    "a restart while no etcd runs": (
        cluster(*(node(f"cp{i}", **DOWN, **NO_VOTE, serves_api=False) for i in (1, 2, 3))),
        ANY,
    ),
    "a type for a server that is off": (
        cluster(node("cp1", **OFF), node("cp2", **DEAD)),
        (Do.CHANGE_TYPE,),
    ),
    "two workers of maxUnavailable 2": (cluster(W1, node("w2", **CORDON), max_unavailable=2), ANY),
    "a worker that is out of service already": (
        cluster(node("w1", **CORDON), node("w2", **CORDON), node("w3", **DOWN), max_unavailable=2),
        ANY,
    ),
    "beside a control plane that a user has cordoned": (
        cluster(CP1, node("cp3", **kube_node(cordoned=True, by_oxide=False))),
        ANY,
    ),
    "beside another pool's worker": (cluster(W1, node("x1", **NOT_READY)), ANY),
    "beside a skipped worker": (cluster(W1, skipped("w2", **NOT_READY)), ANY),
    "beside a user's cordon": (
        cluster(W1, node("w2", **kube_node(cordoned=True, by_oxide=False))),
        ANY,
    ),
    "a worker that is down beside another": (cluster(node("w1", **DOWN), node("w2", **DOWN)), ANY),
    "a scale-down": (cluster(leaving("cp3"), leaving("cp2")), REMOVE),
    "the removal of a dead member": (cluster(leaving("cp3", **DEAD), leaving("cp2")), REMOVE),
    "agreed volumes": (
        cluster(replaced("w1", local_volumes={"PVC a/b"}, agreed_volumes={"PVC a/b"})),
        REPLACE,
    ),
    "--erase-local-volumes": (
        cluster(replaced("w1", **DOWN, local_volumes=None, agreed_volumes=None)),
        REPLACE,
    ),
}

REFUSED = {
    # Erasing
    "protection": (cluster(node("w1", is_protected=True)), ERASES, "disable-protection 7"),
    "a local volume": (cluster(leaving("w1", local_volumes={"PVC a/b"})), REMOVE, "PVC a/b"),
    "a volume that came after the consent": (
        cluster(replaced("w1", local_volumes={"PVC a/b", "PVC a/c"}, agreed_volumes={"PVC a/b"})),
        (*STOPS, *REPLACE),
        "PVC a/c",
    ),
    "unknown volumes": (cluster(node("w1", local_volumes=None)), ERASES, "does not answer"),
    "the only copy of etcd": (
        cluster(replaced("cp1", **DEAD), control_planes=1),
        REPLACE,
        "only control plane",
    ),
    "the second dead member": (
        cluster(replaced("cp1", **DEAD), node("cp2", **DEAD)),
        REPLACE,
        "etcd needs 2 of its 2",
    ),
    "a worker without a quorum": (
        cluster(replaced("w1", **DOWN), node("cp1", **DEAD), node("cp2", **DEAD)),
        REPLACE,
        "etcd needs 2 of its 3",
    ),
    "unknown members": (
        cluster(replaced("cp1", **DEAD), members=None),
        REPLACE,
        "lists no members",
    ),
    "a healthy node beside one that is down": (
        cluster(replaced("w1"), node("w2", **DOWN)),
        REPLACE,
        "w2 of pool w",
    ),
    "a remaining member is unhealthy": (
        cluster(leaving("cp5"), node("cp1", **NO_VOTE), control_planes=5),
        REMOVE,
        "would lose its quorum",
    ),
    "a remaining control plane does not serve": (
        cluster(leaving("cp3"), node("cp1", serves_api=False)),
        REMOVE,
        "API of cp1",
    ),
    "a healthy member leaves before a dead one": (
        cluster(leaving("cp3"), leaving("cp2", **DEAD)),
        REMOVE,
        "etcd needs 2 of its 2",
    ),
    # A healthy control plane
    "a peer is NotReady": (cluster(CP1, node("cp3", **NOT_READY)), ANY, "node cp3 not ready"),
    "a Kubernetes upgrade, which has no node": (
        cluster(
            NodeView(name="", is_control_plane=True, is_registered=False), node("cp3", **NO_VOTE)
        ),
        APPLY,
        "etcd: cp3",
    ),
    "another run has cordoned a peer": (
        cluster(replaced("cp1"), node("cp3", **CORDON)),
        (*ANY, *REPLACE),
        "`kubectl uncordon cp3`",
    ),
    "two runs have cordoned at once": (
        cluster(node("cp1", **CORDON), node("cp3", **CORDON)),
        ANY,
        "`kubectl uncordon cp3`",
    ),
    "another run has cordoned a remaining control plane": (
        cluster(leaving("cp3"), node("cp1", **CORDON)),
        REMOVE,
        "`kubectl uncordon cp1`",
    ),
    "a peer does not serve": (cluster(CP1, node("cp3", serves_api=False)), ANY, "API of cp3"),
    "a peer does not vote": (cluster(CP1, node("cp3", **NO_VOTE)), ANY, "etcd: cp3: timeout"),
    "an alarm": (cluster(CP1, node("cp3", **ALARM)), ANY, "NOSPACE"),
    "two leaders": (
        cluster(CP1, node("cp3", member=MemberStatus(leader="2"))),
        ANY,
        "no common leader",
    ),
    "Kubernetes is silent": (cluster(CP1, node("cp2", **NO_API)), ANY, "does not answer"),
    "a skipped peer has no vote": (
        cluster(CP1, skipped("cp3")),
        STOPS,
        "rollout.skipNodes lists cp3",
    ),
    "the change may have broken a skipped peer": (
        cluster(CP1, skipped("cp3", **journal(Do.APPLY))),
        ANY,
        "etcd needs 2 of its 3",
    ),
    "two members": (
        cluster(CP1, skipped("cp3", **DEAD), etcd=["cp1", "cp2"]),
        STOPS,
        "etcd needs 2 of its 2",
    ),
    "a member without a node": (
        cluster(CP1, etcd=["cp1", "cp2", "cp3", "old"]),
        STOPS,
        "etcd needs 3 of its 4",
    ),
    # A control plane that is down
    "it still votes": (
        cluster(node("cp1", **DOWN), node("cp3", **DEAD)),
        STOPS,
        "etcd needs 2 of its 3",
    ),
    "a config that can cut off its vote": (
        cluster(node("cp1", ETCD, **DOWN), node("cp3", **DEAD)),
        APPLY,
        "etcd needs 2 of its 3",
    ),
    "it alone reports a vote": (
        cluster(node("cp1", **DOWN), node("cp2", **DEAD), node("cp3", **DEAD)),
        STOPS,
        "no other etcd member",
    ),
    "it is the last that runs": (
        cluster(node("cp1", **DOWN, **WAITS_FOR_PEERS), node("cp2", **DEAD), node("cp3", **DEAD)),
        STOPS,
        "etcd: cp2",
    ),
    "all are silent": (
        cluster(*(node(f"cp{i}", **LOCKED_OUT) for i in (1, 2, 3))),
        STOPS,
        "no control plane reports",
    ),
    "a peer's API server proves a quorum": (
        cluster(node("cp1", **DOWN, **NO_VOTE), node("cp2", **NO_VOTE), node("cp3", **DEAD)),
        STOPS,
        "etcd on cp2 does not report",
    ),
    # A worker
    "a worker is NotReady": (cluster(W1, node("w2", **NOT_READY)), ANY, "maxUnavailable is 1"),
    "a worker is cordoned": (cluster(W1, node("w2", **CORDON)), ANY, "`kubectl uncordon w2`"),
    "a worker has yet to join": (
        cluster(W1, node("w2", node=None, is_registered=False)),
        STOPS,
        "w2 of pool w",
    ),
    "no list of workers": (
        cluster(node("w1", **NO_API, kubernetes_error="timeout")),
        ANY,
        "timeout",
    ),
    "no room for its pods": (
        cluster(node("w1", no_room_reason="no room")),
        (Do.CORDON,),
        "no room",
    ),
}


@pytest.mark.parametrize(("view", "actions"), ALLOWED.values(), ids=ALLOWED)
def test_the_gate_allows_safe_actions(view, actions):
    assert [refusal(view, view.nodes[0], action) for action in actions] == [None] * len(actions)


@pytest.mark.parametrize(("view", "actions", "reason"), REFUSED.values(), ids=REFUSED)
def test_the_gate_rejects_unsafe_actions_with_a_reason(view, actions, reason):
    for action in actions:
        rejection = refusal(view, view.nodes[0], action)
        assert rejection, action
        assert reason in rejection.reason
