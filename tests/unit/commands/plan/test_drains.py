"""`oxide plan` announces a wait exactly if the drain would wait."""

import pytest

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.cluster.nodes.preview.announcement import Effect
from oxide_components.cluster.nodes.roster_props import RosterProps
from oxide_components.commands.plan.drains import drain_obstacles
from oxide_components.commands.plan.node_steps import NodeStep
from oxide_components.common.facts.nodes import PlannedNode

WAIT = "The drain of worker-1 will wait for pods in namespace shop: blocked"


def node(name, *, ready="True", taints=()):
    return {
        "metadata": {"name": name, "labels": {}},
        "spec": {"taints": [{"key": key, "effect": "NoSchedule"} for key in taints]},
        "status": {"conditions": [{"type": "Ready", "status": ready}]},
    }


def budget(allowed):
    return {"metadata": {"namespace": "shop"}, "status": {"disruptionsAllowed": allowed}}


def step(name, effect):
    return NodeStep("demo", name, "worker", "a change", effect)


class Api(KubernetesApi):
    """A cluster with one pod on worker-1, whose eviction is rejected."""

    def __init__(self, *workers, budgets=(0,)):
        owner = {"kind": "ReplicaSet", "controller": True}
        pod = {"metadata": {"name": "web", "namespace": "shop", "ownerReferences": [owner]}}
        self.lists = {
            "/api/v1/nodes": [node("cp-1", taints=["control-plane"]), *workers],
            "/api/v1/pods?fieldSelector=spec.nodeName%3Dworker-1": [{**pod, "spec": {}}],
            "/apis/policy/v1/poddisruptionbudgets": [budget(allowed) for allowed in budgets],
        }

    def items(self, path):
        return self.lists.get(path, [])

    def evict(self, namespace, pod, *, is_trial=False):
        assert is_trial
        return "blocked"


def roster(taints=()):
    node = PlannedNode(name="worker-2", role="worker", pool="worker", index=2)
    return RosterProps(cluster_name="demo", nodes=[node], pool_taints={"worker": taints})


def waits(api, *steps):
    return [line for line in drain_obstacles(api, steps, [roster()]) if "will wait" in line]


@pytest.mark.parametrize("effect", [Effect.REBOOTED, Effect.DELETED])
def test_a_pod_that_no_other_node_accepts_is_not_waited_for(effect):
    drain = step("worker-1", effect)
    one_worker = Api(node("worker-1"))
    two_workers = Api(node("worker-1"), node("worker-2"))

    assert waits(one_worker, drain) == []
    assert waits(two_workers, drain) == [WAIT]
    assert waits(two_workers, step("worker-2", Effect.DELETED), drain) == []
    assert waits(one_worker, step("worker-2", Effect.CREATED), drain) == [WAIT]


def test_a_new_taint_waits_also_for_a_pod_that_no_other_node_accepts():
    (line,) = waits(Api(node("worker-1")), step("worker-1", Effect.DRAINED))

    assert "unless they tolerate the new taint" in line


def test_a_node_that_is_down_is_not_waited_for():
    api = Api(node("worker-1", ready="Unknown"), node("worker-2"))

    assert waits(api, step("worker-1", Effect.DELETED)) == []


def test_two_pdbs_can_block_a_pod_although_both_allow_disruptions():
    api = Api(node("worker-1"), node("worker-2"), budgets=(1, 1))

    assert waits(api, step("worker-1", Effect.REBOOTED)) == [WAIT]


@pytest.mark.parametrize("taints", [[], [{"key": "db", "effect": "NoSchedule"}]])
def test_a_new_worker_keeps_pods_up_during_a_reboot_if_it_accepts_them(taints):
    api = Api(node("worker-1"), budgets=())
    reboot = step("worker-1", Effect.REBOOTED)

    (line,) = drain_obstacles(api, [reboot], [roster(taints)])
    lines = drain_obstacles(api, [step("worker-2", Effect.CREATED), reboot], [roster(taints)])

    assert line.startswith("Down while their node restarts")
    assert [*lines] == ([line] if taints else [])
