"""The decision, as a table from the view of a cluster to the next action."""

from functools import partial

import pytest

from oxide_components.cluster.nodes.decision import next_action
from oxide_components.cluster.nodes.journal import Do
from oxide_components.cluster.nodes.view import Goal, Power
from oxide_components.cluster.run_data.handovers import PreviewedHealth
from tests.support.fakes.nodes.node_views import (
    ALARM,
    CONFIG,
    CORDON,
    DEAD,
    DOWN,
    ETCD,
    LABEL,
    LOCKED_OUT,
    NO_API,
    NO_TALOS_API,
    NO_VOTE,
    NOT_READY,
    OFF,
    TALOS,
    THIS_BOOT,
    TYPE,
    UDEV,
    cluster,
    journal,
    kube_node,
    node,
    tried,
)

update, repair, unblock, remove, rebuild, delete, readdress = (
    partial(node, goal=goal) for goal in Goal
)

DRAIN_STEPS = "PREPARE CORDON DRAIN"
INSTALLED = journal(Do.INSTALL, installed_in=THIS_BOOT)
REBOOTED = tried(f"{DRAIN_STEPS} INSTALL REBOOT") | INSTALLED | CORDON | {"boot_id": "boot-2"}
DOWN_AND_CORDONED = kube_node("Unknown", cordoned=True)
REMOVAL_BEGUN = journal(Do.REMOVE)
INSTALLER = {"config": f"{CONFIG}  install: {{image: new}}\n"}

# Each row has the action and its node, then "waits" if the gate holds it, or the reason to stop.
TABLE = {
    "no turn": (cluster(node("w1", TALOS)), ""),
    # A new talosVersion on a worker, from the first action to the last
    "upgrade 1": (cluster(update("w1", TALOS)), "PREPARE w1"),
    "upgrade 2": (cluster(update("w1", TALOS, **tried("PREPARE"))), "CORDON w1"),
    "upgrade 3": (cluster(update("w1", TALOS, **tried("PREPARE CORDON"), **CORDON)), "DRAIN w1"),
    "upgrade 4": (cluster(update("w1", TALOS, **tried(DRAIN_STEPS), **CORDON)), "INSTALL w1"),
    "upgrade 5": (
        cluster(update("w1", TALOS, **tried(f"{DRAIN_STEPS} INSTALL"), **CORDON, **INSTALLED)),
        "REBOOT w1",
    ),
    "upgrade 6": (cluster(update("w1", TALOS, **REBOOTED, **TALOS)), "FINISH w1"),
    "upgrade 7": (
        cluster(update("w1", TALOS, **tried(f"{DRAIN_STEPS} INSTALL REBOOT FINISH"), **TALOS)),
        "",
    ),
    "uncordoned by hand after the drain": (
        cluster(update("w1", TALOS, **tried(DRAIN_STEPS))),
        "CORDON w1",
    ),
    "rolled back": (cluster(update("w1", TALOS, **REBOOTED)), "FINISH w1"),
    "rolled back, in service": (
        cluster(update("w1", TALOS, **tried(f"{DRAIN_STEPS} INSTALL REBOOT FINISH"))),
        "STOP w1 w1 did not boot Talos v1.14.1",
    ),
    "an upgrade beside a worker that is down": (
        cluster(update("w1", TALOS), node("w2", **NOT_READY)),
        "PREPARE w1 waits",
    ),
    # Configs and types
    "a label": (cluster(update("w1", LABEL)), "APPLY w1"),
    "only the installer": (
        cluster(update("w1", INSTALLER, recorded=node("w1"))),
        "SET_INSTALLER w1",
    ),
    "a reboot that the preview did not show": (
        cluster(update("w1", LABEL, **UDEV, recorded=node("w1"))),
        "STOP w1 w1 needs a drain and a reboot",
    ),
    "a type that was changed by hand stays": (
        cluster(update("w1", LABEL, **TYPE, recorded=node("w1"))),
        "APPLY w1",
    ),
    "an upgrade by hand stays": (
        cluster(update("w1", LABEL, **TALOS, recorded=node("w1"))),
        "APPLY w1",
    ),
    "two reboots in vain": (
        cluster(update("w1", UDEV, **tried("REBOOT REBOOT"))),
        "STOP w1 w1 has not applied",
    ),
    "a type that Hetzner has refused": (
        cluster(update("w1", TYPE, **tried("CHANGE_TYPE"))),
        "STOP w1 w1 stays cx33",
    ),
    "a brief outage": (cluster(update("w1", LABEL, **NOT_READY)), "AWAIT w1"),
    "off": (cluster(update("w1", **OFF)), "START w1"),
    "off, with a new type": (cluster(update("w1", TYPE, **OFF)), "CHANGE_TYPE w1"),
    "deleted": (
        cluster(update("w1", power=Power.GONE)),
        "STOP w1 the server 7 of w1 does not exist",
    ),
    # Silence is no evidence
    "silent": (cluster(update("w1", TYPE, **NO_TALOS_API)), "AWAIT w1"),
    "silent but Ready": (
        cluster(update("w1", TYPE, **NO_TALOS_API, **tried("AWAIT"))),
        "STOP w1 w1 does not answer",
    ),
    "silent but serving": (
        cluster(update("cp1", TYPE, **DEAD | {"serves_api": True})),
        "STOP cp1 cp1 does not answer",
    ),
    "silent and NotReady, with a new type": (
        cluster(update("w1", TYPE, **NO_TALOS_API, **DOWN)),
        "PREPARE w1",
    ),
    "hung after an upgrade": (
        cluster(update("w1", **NO_TALOS_API, **DOWN, **INSTALLED)),
        "STOP w1 w1 does not answer",
    ),
    "locked out": (
        cluster(update("cp1", TYPE, **LOCKED_OUT), control_planes=1),
        "STOP cp1 cp1 does not answer",
    ),
    "the only control plane has not booted its type": (
        cluster(update("cp1", TYPE, **LOCKED_OUT, **journal(Do.CHANGE_TYPE)), control_planes=1),
        "PREPARE cp1",
    ),
    "one of three has not booted its type": (
        cluster(update("cp1", TYPE, **LOCKED_OUT, **journal(Do.CHANGE_TYPE))),
        "STOP cp1 cp1 does not answer",
    ),
    "never bootstrapped": (
        cluster(update("cp1", TYPE, **LOCKED_OUT, **journal(Do.BOOTSTRAP))),
        "PREPARE cp1",
    ),
    # Repairs
    "a healthy node needs no repair": (cluster(repair("w1", TALOS)), ""),
    "a node that is down gets its config first": (cluster(repair("w1", LABEL, **DOWN)), "APPLY w1"),
    "a hung node is not repaired": (cluster(repair("w1", UDEV, **NO_TALOS_API, **DOWN)), ""),
    "a type that another node has not booted": (
        cluster(
            repair("w1", TYPE, **DOWN),
            node("w2", **NO_TALOS_API, **NOT_READY, **tried("CHANGE_TYPE")),
        ),
        "",
    ),
    "a failed repair is not repeated": (cluster(repair("w1", LABEL, **DOWN, error="no")), ""),
    "a worker that somebody powered off": (cluster(repair("w1", **OFF)), ""),
    "a worker that is off and blocks another": (cluster(unblock("w1", **OFF)), "START w1"),
    "a stale cordon": (cluster(repair("w1", **CORDON)), "UNCORDON w1"),
    "a user's cordon": (cluster(repair("w1", **kube_node(cordoned=True, by_oxide=False))), ""),
    "the member without a vote goes first": (
        cluster(
            repair("w1", LABEL, **DOWN),
            repair("cp1", LABEL, **DOWN),
            repair("cp2", UDEV, **NOT_READY, **NO_VOTE),
        ),
        "AWAIT cp2",
    ),
    "a node that the preview saw down is restarted": (
        cluster(
            repair(
                "w1",
                UDEV,
                **DOWN,
                previewed=PreviewedHealth(looks_down=True, has_unfinished_change=False),
            )
        ),
        "PREPARE w1",
    ),
    "a node that the preview saw healthy is not": (
        cluster(
            repair(
                "w1",
                UDEV,
                **DOWN,
                previewed=PreviewedHealth(looks_down=False, has_unfinished_change=False),
            )
        ),
        "",
    ),
    "a node that is down needs no drain": (
        cluster(repair("w1", UDEV, **DOWN_AND_CORDONED, **tried("AWAIT PREPARE CORDON"))),
        "REBOOT w1",
    ),
    "a full etcd": (cluster(update("cp1", LABEL, **ALARM)), "STOP cp1 cp1 cannot be updated"),
    "a new quota for a full etcd": (cluster(update("cp1", ETCD, **ALARM)), "AWAIT cp1"),
    # Removals
    "uncordoned by hand during its removal": (
        cluster(remove("w3", **tried("CORDON DRAIN"))),
        "CORDON w3",
    ),
    "cordoned again, so drained again": (
        cluster(remove("w3", **tried("CORDON DRAIN CORDON"), **CORDON)),
        "DRAIN w3",
    ),
    "all are cordoned before a drain": (
        cluster(remove("w3", **tried("CORDON"), **CORDON), remove("w2")),
        "CORDON w2",
    ),
    "one leaves after the other": (
        cluster(
            remove("w3", **tried("CORDON DRAIN"), **CORDON),
            remove("w2", **tried("CORDON"), **CORDON),
        ),
        "REMOVE w3",
    ),
    "removed": (cluster(remove("w3", **tried("CORDON DRAIN REMOVE"))), ""),
    # A node whose removal has begun is wanted again
    "begun, but running": (cluster(update("w1", **REMOVAL_BEGUN)), "KEEP w1"),
    "begun, and silent": (
        cluster(update("w1", **REMOVAL_BEGUN, **NO_TALOS_API, **DOWN)),
        "KEEP w1",
    ),
    "begun, and off": (cluster(update("w1", **REMOVAL_BEGUN, **OFF)), "REBUILD w1"),
    "begun, and off, with a local volume": (
        cluster(update("w1", **REMOVAL_BEGUN, **OFF, local_volumes={"a/b"})),
        "KEEP w1",
    ),
    "begun, and off, with unknown volumes": (
        cluster(update("w1", **REMOVAL_BEGUN, **OFF, local_volumes=None)),
        "REBUILD w1 waits",
    ),
    "begun, and still in etcd": (cluster(update("cp3", **REMOVAL_BEGUN)), "KEEP cp3"),
    "begun, and no longer in etcd": (
        cluster(update("cp3", **REMOVAL_BEGUN), etcd=["cp1", "cp2"]),
        "REBUILD cp3",
    ),
    "begun, and etcd is silent": (
        cluster(update("cp3", **REMOVAL_BEGUN), members=None),
        "KEEP cp3",
    ),
    "no longer in etcd, without a record": (
        cluster(update("cp3", **NO_VOTE), etcd=["cp1", "cp2"]),
        "RESUME cp3",
    ),
    "off during an interrupted `oxide replace`": (
        cluster(update("w1", **OFF, **journal(Do.REBUILD))),
        "START w1",
    ),
    # `oxide replace`
    "replace": (cluster(rebuild("w1")), "PREPARE w1"),
    "replace, drained": (cluster(rebuild("w1", **tried(DRAIN_STEPS), **CORDON)), "REBUILD w1"),
    "replace with a new server": (
        cluster(delete("w1", **tried(DRAIN_STEPS), **CORDON)),
        "DELETE w1",
    ),
    "replace without an API": (
        cluster(rebuild("cp1", **DEAD | NO_API | tried("AWAIT PREPARE"))),
        "REBUILD cp1",
    ),
    "replaced": (cluster(rebuild("w1", **tried(f"{DRAIN_STEPS} REBUILD"))), ""),
    # `oxide replace --new-address`
    "new address": (cluster(readdress("w1", **tried(DRAIN_STEPS), **CORDON)), "CHANGE_ADDRESS w1"),
    "new address beside a dead control plane": (
        cluster(readdress("cp1", **tried(DRAIN_STEPS), **CORDON), node("cp3", **DEAD)),
        "CHANGE_ADDRESS cp1 waits",
    ),
    "new address for a server that is off": (cluster(readdress("w1", **OFF)), "CHANGE_ADDRESS w1"),
    "new address for a node that is only silent": (
        cluster(readdress("cp1", **LOCKED_OUT), control_planes=1),
        "STOP cp1 cp1 does not answer",
    ),
    "off during an interrupted change of its address": (
        cluster(update("w1", **OFF, **journal(Do.CHANGE_ADDRESS))),
        "STOP w1 w1 is off: run `oxide replace w1 --new-address`",
    ),
}


@pytest.mark.parametrize(("view", "expected"), TABLE.values(), ids=TABLE)
def test_each_cluster_state_leads_to_the_expected_next_action(view, expected):
    action = next_action(view)

    detail = action and ("waits" if action.refusal else action.why)
    actual = f"{action.do.name} {action.node} {detail}".strip() if action else ""
    assert actual.startswith(expected) if expected.startswith("STOP") else actual == expected
