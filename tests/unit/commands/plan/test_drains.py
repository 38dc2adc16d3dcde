"""`oxide plan` shows the preview's forecast, and announces a wait only if a drain would wait."""

import json

import pytest

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.cluster.nodes.inputs import NodeInputs
from oxide_components.cluster.nodes.preview.announcement import DrainFacts, Effect, tell_plan
from oxide_components.cluster.nodes.staying import previewed_forecast
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.cluster.scheduling.forecast import Forecast
from oxide_components.cluster.state.preview import read
from oxide_components.commands.plan.command import plan_of
from oxide_components.commands.plan.drains import drain_obstacles
from oxide_components.commands.plan.node_steps import NodeStep
from oxide_components.common.facts.naming import PLAN_DATA
from oxide_components.common.facts.nodes import PlannedNode, WantedNode
from oxide_components.common.process import progress
from oxide_components.engine.run import Run
from tests.support.previews import FOLDER

WAIT = "The drain of worker-1 will wait for pods in namespace shop: blocked"


def node(name, *, ready="True", taints=()):
    return {
        "metadata": {"name": name, "labels": {}},
        "spec": {"taints": [{"key": key, "effect": "NoSchedule"} for key in taints]},
        "status": {"conditions": [{"type": "Ready", "status": ready}]},
    }


def budget(allowed):
    return {"metadata": {"namespace": "shop"}, "status": {"disruptionsAllowed": allowed}}


class Api(KubernetesApi):
    """A cluster with one pod on worker-1, whose eviction is rejected."""

    def __init__(self, *workers, budgets=(0,), has_controller=True):
        owner = {"kind": "ReplicaSet", "controller": has_controller}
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


def obstacles(api, effect, *, removed=(), new_taints=None):
    """Preview the drain of worker-1. With `new_taints`, the update adds worker-2."""
    cluster = NodeInputs(cluster_name="demo", node_name="", role="", pool="", run=Run())
    handovers = Handovers.of(cluster)
    handovers.record_staying([PlannedNode(name="worker-1", role="worker", pool="worker", index=1)])
    handovers.record_removed(removed)
    if new_taints is not None:
        kubelet = {"extraConfig": {"registerWithTaints": new_taints}}
        names = {"name": "worker-2", "role": "worker", "pool": "worker"}
        config = json.dumps({"machine": {"kubelet": kubelet}})
        handovers.record_wanted(
            WantedNode(**names, server_type="", talos_version="", config=config)
        )
    forecast = previewed_forecast(api, cluster, "")
    is_removed = effect == Effect.DELETED
    drain = forecast.removal(["worker-1"]) if is_removed else forecast.restart("worker-1")
    step = NodeStep("demo", "worker-1", "worker", "a change", effect, drain=DrainFacts.of(drain))
    return [*drain_obstacles(api, [step])]


def waits(api, effect, **change):
    return [line for line in obstacles(api, effect, **change) if "will wait" in line]


@pytest.mark.parametrize("effect", [Effect.REBOOTED, Effect.DELETED])
def test_a_pod_that_no_other_node_accepts_is_not_waited_for(effect):
    one_worker = Api(node("worker-1"))
    two_workers = Api(node("worker-1"), node("worker-2"))

    assert waits(one_worker, effect) == []
    assert waits(two_workers, effect) == [WAIT]
    assert waits(two_workers, effect, removed=["worker-2"]) == []
    assert waits(one_worker, effect, new_taints=[]) == [WAIT]


def test_a_new_taint_waits_also_for_a_pod_that_no_other_node_accepts():
    (line,) = waits(Api(node("worker-1")), Effect.DRAINED)

    assert "unless they tolerate the new taint" in line


def test_a_node_that_is_down_is_not_waited_for():
    api = Api(node("worker-1", ready="Unknown"), node("worker-2"))

    assert waits(api, Effect.DELETED) == []


def test_two_pdbs_can_block_a_pod_although_both_allow_disruptions():
    api = Api(node("worker-1"), node("worker-2"), budgets=(1, 1))

    assert waits(api, Effect.REBOOTED) == [WAIT]


@pytest.mark.parametrize("taints", [[], [{"key": "db", "effect": "NoSchedule"}]])
def test_a_new_worker_keeps_pods_up_during_a_reboot_if_it_accepts_them(taints):
    api = Api(node("worker-1"), budgets=())

    (line,) = obstacles(api, Effect.REBOOTED)

    assert line.startswith("Down while their node restarts")
    assert obstacles(api, Effect.REBOOTED, new_taints=taints) == ([line] if taints else [])


def _plan_with(monkeypatch, name, urn_part, drain):
    """Return the plan of a recorded preview, in which a resource has also sent this forecast."""
    digest = json.loads((FOLDER / f"{name}.json").read_text())
    urn = next(step["urn"] for step in digest["steps"] if urn_part in step["urn"])

    def log(urn, text, **_):
        digest["diagnostics"].append({"urn": urn, "message": text, "severity": "info"})

    monkeypatch.setenv(PLAN_DATA, "true")
    monkeypatch.setattr(progress, "_log", log)
    tell_plan(urn, drain)
    return plan_of(read(json.dumps(digest)))


def test_the_plan_shows_the_forecast_of_a_reboot_without_reading_the_pods(monkeypatch):
    restart = Forecast(Api(node("worker-1"), has_controller=False)).restart("worker-1")
    plan = _plan_with(monkeypatch, "talos", "Node::cluster-worker-1", restart)

    assert [*drain_obstacles(Api(budgets=()), plan.nodes)] == [
        "Lost when their node restarts, because they have no controller: pod shop/web"
    ]


@pytest.mark.parametrize("resource", ["Roster::", "ReplacedWorkers::"])
def test_the_plan_gets_the_forecast_of_replaced_workers(monkeypatch, resource):
    removal = Forecast(Api(node("worker-1"))).removal(["worker-1"])
    plan = _plan_with(monkeypatch, "generation", resource, removal)

    deleted = [step for step in plan.nodes if step.effect == Effect.DELETED]
    assert [step.drain.staying for step in deleted] == [["shop/web"]] * 2


@pytest.mark.parametrize(("has_controller", "expected"), [(True, "Down"), (False, "Lost")])
def test_a_drain_that_the_preview_could_not_check_gets_the_same_forecast(has_controller, expected):
    api = Api(node("worker-1"), has_controller=has_controller)
    step = NodeStep("demo", "worker-1", "worker", "a change", Effect.REBOOTED)

    (obstacle,) = drain_obstacles(api, [step])

    assert obstacle.startswith(expected)
    assert [obstacle] == obstacles(api, Effect.REBOOTED)
