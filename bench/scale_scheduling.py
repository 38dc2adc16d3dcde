"""
The check for room and `oxide plan` on clusters in memory.

A factor of 1 has 10 nodes, 300 pods and 50 volumes. `room` and `plan` build the cluster, and return
the work to measure.
"""

import json
from collections.abc import Callable
from typing import Any
from urllib.parse import unquote

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.scheduling import HOST, LOCATION
from oxide_components.cluster.addons.addon_guard import CSI_DRIVER
from oxide_components.cluster.nodes.preview.announcement import DrainFacts, Effect
from oxide_components.cluster.scheduling.forecast import Change, Forecast
from oxide_components.cluster.scheduling.refusals import refuse_left_behind
from oxide_components.cluster.state.preview import read
from oxide_components.cluster.state.resource_types import ResourceType
from oxide_components.commands.plan.command import as_text, plan_of
from oxide_components.commands.plan.drains import drain_obstacles
from oxide_components.common.facts.naming import PLAN_DATA, POOL_NODE_LABEL

_NODES = 10
_PODS_PER_NODE = 30
_VOLUMES_PER_NODE = 5
_SERVER = "hcloud:index/server:Server"


def room(factor: int) -> Callable[[], object]:
    """Three tenths of the workers leave, and their pods fit on the others."""
    names = _node_names(factor)
    api = _Api(names)
    leaving = names[len(names) * 7 // 10 :]
    return lambda: refuse_left_behind(Forecast(api, Change(leaving=leaving)), leaving, None)


def plan(factor: int) -> Callable[[], object]:
    """A Talos upgrade reboots all nodes in turn, and PDBs make the plan try each eviction."""
    names = _node_names(factor)
    api = _Api(names)
    preview = json.dumps(_upgrade_preview(names))

    def work() -> str:
        next_plan = plan_of(read(preview))
        obstacles = [*drain_obstacles(api, next_plan.nodes)]
        return "\n".join([as_text(next_plan, markdown=False), *obstacles])

    return work


class _Api(KubernetesApi):
    """The real client, whose transport has each response ready, as a server's index would."""

    def __init__(self, names: list[str]) -> None:
        pods = {name: [_pod(name, index) for index in range(_PODS_PER_NODE)] for name in names}
        lists = {
            "/api/v1/nodes": [*map(_node, names)],
            "/api/v1/persistentvolumes": [
                _volume(name, index) for name in names for index in range(_VOLUMES_PER_NODE)
            ],
            "/api/v1/pods?fieldSelector=status.phase!=Succeeded,status.phase!=Failed": [
                *on_node for on_node in pods.values()
            ],
            **{f"/api/v1/pods?fieldSelector=spec.nodeName={name}": pods[name] for name in names},
            "/apis/apps/v1/namespaces/kube-system/deployments"
            "?fieldSelector=metadata.name=cluster-autoscaler": [],
            "/apis/policy/v1/poddisruptionbudgets": [
                {"metadata": {"name": name, "namespace": "shop"}} for name in names
            ],
        }
        self._bodies = {path: json.dumps({"items": lists[path]}).encode() for path in lists}

    def request(self, method: str, path: str, *_: Any, **__: Any) -> tuple[int, bytes]:
        if method == "GET":
            return 200, self._bodies[unquote(path)]
        is_blocked = path.endswith("-0/eviction")
        return (
            (429, b'{"message": "The disruption budget db is used up"}')
            if is_blocked
            else (201, b"")
        )


def _node_names(factor: int) -> list[str]:
    return [f"demo-worker-{number}" for number in range(1, _NODES * factor + 1)]


def _node(name: str) -> dict[str, Any]:
    return {
        "metadata": {
            "name": name,
            "labels": {HOST: name, POOL_NODE_LABEL: "worker", LOCATION: "nbg1"},
        },
        "status": {
            "allocatable": {"cpu": "16", "memory": "32Gi"},
            "conditions": [{"type": "Ready", "status": "True"}],
        },
    }


def _pod(node: str, index: int) -> dict[str, Any]:
    name = f"{node}-{index}"
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]
    owner = {"kind": "ReplicaSet", "uid": name, "controller": True}
    return {
        "metadata": {"name": name, "namespace": "shop", "uid": name, "ownerReferences": [owner]},
        "spec": {
            "nodeName": node,
            "containers": [
                {"resources": {"requests": {"cpu": "50m", "memory": f"{100 + index}Mi"}}}
            ],
            "tolerations": [{"key": f"example.com/{index % 3}", "operator": "Exists"}],
            "volumes": volumes if index < _VOLUMES_PER_NODE else [],
        },
        "status": {"phase": "Running"},
    }


def _volume(node: str, index: int) -> dict[str, Any]:
    terms = [{"matchExpressions": [{"key": LOCATION, "operator": "In", "values": ["nbg1"]}]}]
    return {
        "metadata": {"name": f"pvc-{node}-{index}"},
        "spec": {
            "claimRef": {"namespace": "shop", "name": f"{node}-{index}"},
            "csi": {"driver": CSI_DRIVER},
            "nodeAffinity": {"required": {"nodeSelectorTerms": terms}},
        },
        "status": {"phase": "Bound"},
    }


def _upgrade_preview(names: list[str]) -> dict[str, Any]:
    """Return what `pulumi preview --json` prints."""
    change = "Talos v1.14.6 -> v1.14.8"
    facts = {"change": change, "effect": Effect.REBOOTED, "drain": vars(DrainFacts())}
    steps = []
    diagnostics = []
    previous: list[str] = []
    for number, name in enumerate(names):
        server = _step("same", _SERVER, name, {"name": name, "location": "nbg1"}, [])
        inputs = {
            "cluster_name": "demo",
            "node_name": name,
            "role": "worker",
            "pool": "worker",
            "server_id": str(number),
            "server_type": "cx43",
            "server_urn": server["urn"],
            "talos_version": "v1.14.8",
        }
        node = _step("update", ResourceType.NODE, name, inputs, [server["urn"], *previous])
        previous = [node["urn"]]
        steps += [server, node]
        messages = f"{change} ({Effect.REBOOTED})", f"{PLAN_DATA} {json.dumps(facts)}"
        diagnostics += [
            {"urn": node["urn"], "message": text, "severity": "info"} for text in messages
        ]
    return {"steps": steps, "diagnostics": diagnostics}


def _step(
    op: str, kind: str, name: str, inputs: dict[str, str], needs: list[str]
) -> dict[str, Any]:
    state = {"type": kind, "custom": True, "inputs": inputs, "dependencies": needs}
    urn = f"urn:pulumi:demo::demo::{kind}::{name}"
    return {"op": op, "urn": urn, "oldState": {**state, "outputs": inputs}, "newState": state}
