"""A healthy cluster's view, and the changes from which the decision tables build their rows."""

from dataclasses import replace

from oxide_components.clients.kubernetes.nodes import CORDONED, KubeNode
from oxide_components.clients.talos.etcd import Alarm, Member, MemberStatus
from oxide_components.cluster.nodes.journal import Do, Entry, boot_tag
from oxide_components.cluster.nodes.view import ClusterView, NodeView, Power
from oxide_components.common.facts.nodes import WantedNode

CONFIG = "version: v1alpha1\nmachine:\n  kubelet: {image: 'kubelet:v1.35.4'}\n"
THIS_BOOT = boot_tag("boot-1")

# Desired states
LABEL = {"config": f"{CONFIG}  nodeLabels: {{a: b}}\n"}
UDEV = {"config": f"{CONFIG}  udev: {{rules: [a]}}\n"}
ETCD = {"config": f"{CONFIG}cluster:\n  etcd: {{extraArgs: {{a: b}}}}\n"}
TYPE = {"server_type": "cx43"}
TALOS = {"talos_version": "v1.14.1"}


def kube_node(ready="True", *, cordoned=False, by_oxide=True):
    raw = {
        "metadata": {"annotations": {CORDONED: "true"} if cordoned and by_oxide else {}},
        "spec": {"unschedulable": cordoned},
        "status": {"conditions": [{"type": "Ready", "status": ready, "reason": "silent"}]},
    }
    return {"node": KubeNode(raw)}


def tried(actions):
    return {"tried": tuple(Do[action] for action in actions.split())}


def journal(action, **fields):
    return {"journal": Entry(action=action, **fields)}


# Observed states
CORDON = kube_node(cordoned=True)
NOT_READY = kube_node("Unknown")
DOWN = NOT_READY | tried("AWAIT")
NO_TALOS_API = {"config": None, "talos_version": None, "talos_error": "timeout"}
NO_API = {"is_registered": None, "node": None}
NO_VOTE = {"member": MemberStatus(not_voting_reason="timeout")}
ALARM = {"member": MemberStatus(leader="1", alarms=[Alarm("NOSPACE", 1)])}
DEAD = NO_TALOS_API | DOWN | NO_VOTE | {"serves_api": False}
LOCKED_OUT = DEAD | NO_API
OFF = NO_TALOS_API | NOT_READY | {"power": Power.OFF, "member": None}


def node(name, wants=None, **observed):
    is_control_plane = name.startswith("cp")
    pool = name.rstrip("12345")
    wanted = WantedNode(
        name=name,
        role="control-plane" if is_control_plane else "worker",
        pool=pool,
        server_type="cx33",
        config=CONFIG,
        talos_version="v1.13.9",
        schematic_id="abc",
    )
    healthy = NodeView(
        name=name,
        is_control_plane=is_control_plane,
        pool=pool,
        wanted=replace(wanted, **wants or {}),
        power=Power.ON,
        server_type="cx33",
        server_id="7",
        config=CONFIG,
        talos_version="v1.13.9",
        boot_id="boot-1",
        member=MemberStatus(leader="1") if is_control_plane else None,
        serves_api=True if is_control_plane else None,
        is_registered=True,
        local_volumes=frozenset(),
        **kube_node(),
    )
    return replace(healthy, **observed)


def cluster(*nodes, control_planes=3, etcd=None, **fields):
    """These nodes, and healthy ones for the rest of cp1 to cp3 and w1 to w3."""
    voters = [f"cp{i + 1}" for i in range(control_planes)]
    given_names = {view.name for view in nodes}
    rest = [node(name) for name in (*voters, "w1", "w2", "w3") if name not in given_names]
    members = [Member(id=name, name=name, address="") for name in etcd or voters]
    return replace(ClusterView(nodes=[*nodes, *rest], members=members), **fields)
