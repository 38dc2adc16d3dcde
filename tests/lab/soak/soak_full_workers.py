"""Workers without room, with the real scheduler. A cx33 has 8 GB, and a cx43 has 16 GB."""

import re
import shlex
from collections.abc import Callable

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.drain import drain
from oxide_components.common.facts.naming import POOL_NODE_LABEL
from tests.lab.helpers.addons import enable_addons
from tests.lab.helpers.autoscaler_stand_in import autoscaler
from tests.lab.helpers.availability import (
    APPLICATION,
    disruption_budget,
    monitor_availability,
    run_large_pods,
)
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.own_images import add_joined_pool
from tests.lab.helpers.plan_comparison import plan_of
from tests.lab.helpers.rollouts import temporary_settings
from tests.lab.helpers.stacks import TRACEBACK, Stack

_RULE = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "web"}}}
ONE_PER_NODE = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [_RULE]}}
TAINTED_POOL = """
taint = {"key": "example.com/db", "effect": "NoSchedule"}
oxide.WorkerPool("cache", {"join": cluster.join, "count": 1, "taints": [taint]})
"""
DEPLOYMENT = """
import pulumi_kubernetes as kubernetes

labels = {"app": "web"}
container = {"name": "web", "image": "nginx", "resources": {"requests": {"memory": "5Gi"}}}
kubernetes.apps.v1.Deployment(
    "web",
    metadata={"name": "web"},
    spec={
        "replicas": pulumi.Config("app").require_int("replicas"),
        "selector": {"match_labels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}},
    },
    opts=cluster.kubernetes_options,
)
"""


def _failed_up(stack: Stack, *texts: str) -> str:
    run = stack.run("up", "--yes", "--skip-preview")
    assert run.code != 0, run.text
    assert all(text in run.text for text in texts), run.text
    assert TRACEBACK not in run.text
    return run.text


def _await_all_pods(stack: Stack) -> None:
    stack.kubectl("rollout", "status", f"deployment/{APPLICATION}", "--timeout=60s")


def _drain_as_printed(stack: Stack, error: str) -> None:
    stack.kubectl(*shlex.split(re.findall("`kubectl (drain [^`]*)`", error)[0]))


def _worker_types(stack: Stack) -> list[str]:
    servers = stack.cloud.servers.get_all(label_selector=f"cluster={stack.name},role=worker")
    return sorted(server.server_type.name for server in servers)


def test_an_unschedulable_replacement_keeps_the_node_until_the_user_drains_it(
    new_stack: Callable[..., Stack],
) -> None:
    stack = new_stack("apart", controlPlanes=1, workers=2)
    stack.up()
    run_large_pods(stack, APPLICATION, 2, "1Gi", affinity=ONE_PER_NODE)
    stack.set("workers", 1)

    # This is what a killed run leaves behind.
    api = KubernetesApi(stack.outputs()["kubeconfig"])
    api.set_unschedulable("apart-worker-2", True)
    eventually("the cordon's taint", lambda: api.node("apart-worker-2").cordoned_at)
    drain(api, "apart-worker-2", 60, None)
    for _ in ("after the kill", "from the start"):
        error = _failed_up(stack, "pod default/web-", "anti-affinity", "put back in service")
        _await_all_pods(stack)
        assert len(stack.consistent_nodes()) == 3

    _drain_as_printed(stack, error)
    stack.up()
    assert stack.consistent_nodes() == ["apart-cp-1", "apart-worker-1"]
    stack.discard()


def test_full_workers_get_a_larger_type_with_one_more_worker_and_keep_it(
    new_stack: Callable[..., Stack],
) -> None:
    stack = new_stack("larger", controlPlanes=1, workers=2, rollout__drainTimeout=20)
    stack.up()
    run_large_pods(stack, APPLICATION, 4, "3Gi")
    stack.apply(disruption_budget(3))
    stack.set("workerServerType", "cx43")

    with monitor_availability(stack, 3) as availability:
        _failed_up(stack, "Insufficient memory", "Add one more worker first")
        stack.set_all({"workers": 3, "rollout.drainTimeout": 120})
        stack.up()
        stack.set("workers", 2)
        stack.up()
    assert availability.shortages == []
    assert _worker_types(stack) == ["cx43"] * 2

    run_large_pods(stack, APPLICATION, 10, "3Gi")
    stack.set("workerServerType", "cx33")
    _failed_up(stack, "larger-worker-1 stays cx43", "of memory is requested")
    assert len(stack.consistent_nodes()) == 3
    stack.discard()


def test_room_that_the_pods_cannot_use_keeps_their_node(new_stack: Callable[..., Stack]) -> None:
    stack = new_stack("unusable", controlPlanes=1, workers=1)
    enable_addons(stack, "cloudController")
    program = stack.project / "__main__.py"
    original = program.read_text()
    add_joined_pool(stack)
    stack.up()
    run_large_pods(stack, APPLICATION, 2, "5Gi")

    for size in ("autoscale.max", "count"):
        pool = {"name": "db", size: 1, "taints[0]": "example.com/db=yes:NoSchedule"}
        settings = {f"workerPools[0].{key}": value for key, value in pool.items()}
        with temporary_settings(stack, {"workers": 0, **settings}):
            _failed_up(stack, "The other nodes have no room")
    assert len(stack.consistent_nodes()) == 3

    program.write_text(original + TAINTED_POOL)
    (obstacle,) = plan_of(stack)["obstacles"]
    assert obstacle.startswith(
        "The update stops at its end, unless its other changes make room: "
        "The other nodes have no room"
    )
    error = _failed_up(stack, "The other nodes have no room")
    _await_all_pods(stack)
    assert len(stack.consistent_nodes()) == 4

    _drain_as_printed(stack, error)
    stack.up()
    assert stack.consistent_nodes() == ["unusable-cache-1", "unusable-cp-1", "unusable-worker-1"]
    stack.discard()


def test_only_pods_that_can_use_a_new_pool_wait_for_it(new_stack):
    stack = new_stack("waiting", controlPlanes=1, workers=2)
    enable_addons(stack, "cloudController")
    stack.up()
    run_large_pods(stack, APPLICATION, 2, "5Gi", nodeSelector={POOL_NODE_LABEL: "worker"})
    stack.set_all({"workers": 1, "workerPools[0].name": "db", "workerPools[0].autoscale.max": 1})
    _failed_up(stack, "The other nodes have no room")

    stack.kubectl("delete", "deployment", APPLICATION, "--cascade=foreground")
    run_large_pods(stack, APPLICATION, 2, "5Gi", tolerations=[{"key": "db", "operator": "Exists"}])
    run_large_pods(stack, "small", 2, "1Mi")
    stack.set("workerPools[0].taints[0]", "db=yes:NoSchedule")
    assert "stay Pending until the update has added room" in stack.ok("up", "--yes").text

    with autoscaler(stack):
        _await_all_pods(stack)
    stack.kubectl("rollout", "status", "deployment/small", "--timeout=60s")
    stack.discard()


def test_an_application_and_its_cluster_shrink_in_two_updates(new_stack):
    stack = new_stack("both", controlPlanes=1, workers=2, **{"app:replicas": 2})
    with (stack.project / "__main__.py").open("a") as program:
        program.write(DEPLOYMENT)
    stack.up()

    stack.set("app:replicas", 1)
    with temporary_settings(stack, {"workers": 1}):
        _failed_up(stack, "change them in an earlier update")
    stack.up()
    stack.set("workers", 1)
    stack.up()

    _await_all_pods(stack)
    assert stack.consistent_nodes() == ["both-cp-1", "both-worker-1"]
    stack.discard()


def test_the_advised_order_of_edits_removes_full_workers(new_stack):
    stack = new_stack("order", controlPlanes=1, workers=2)
    stack.up()
    run_large_pods(stack, APPLICATION, 2, "5Gi")

    with temporary_settings(stack, {"workers": 1, "workerServerType": "cx43"}):
        _failed_up(stack, "larger server type in an earlier update")
    stack.set("workerServerType", "cx43")
    stack.up()
    stack.set("workers", 1)
    stack.up()
    _await_all_pods(stack)

    add_joined_pool(stack)
    stack.up()
    with temporary_settings(stack, {"workers": 0}):
        _failed_up(stack, "allowSchedulingOnControlPlanes: true")
    stack.set("talos.patches.controlPlanes[0].cluster.allowSchedulingOnControlPlanes", "true")
    stack.up()
    stack.set("workers", 0)
    stack.up()

    _await_all_pods(stack)
    assert stack.consistent_nodes() == ["order-batch-1", "order-cp-1"]
    stack.discard()


def test_a_replica_that_a_spread_constraint_strands_is_named(new_stack):
    stack = new_stack("spread", controlPlanes=1, workers=2)
    stack.up()
    spread = {**_RULE, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}
    run_large_pods(stack, APPLICATION, 2, "1Mi", topologySpreadConstraints=[spread])
    stack.set("workers", 1)

    assert "no node accepts pod default/web-" in stack.ok("up", "--yes").text
    assert "nodeTaintsPolicy" in stack.diagnose().stdout

    honoring = [{**spread, "nodeTaintsPolicy": "Honor"}]
    run_large_pods(stack, APPLICATION, 2, "1Mi", topologySpreadConstraints=honoring)
    stack.discard()


def test_an_autoscaled_pool_takes_the_pods_of_a_removed_worker_up_to_its_maximum(
    new_stack: Callable[..., Stack],
) -> None:
    stack = new_stack("burst", controlPlanes=1, workers=2)
    pool = {"workerPools[0].name": "extra", "workerPools[0].autoscale.max": 1}
    stack.set_all({**pool, "fallbackServerTypes[0]": "cpx32"})
    enable_addons(stack, "cloudController")
    stack.up()
    run_large_pods(stack, APPLICATION, 2, "5Gi")

    with autoscaler(stack) as failures:
        stack.set("workers", 1)
        stack.up()
        _await_all_pods(stack)
        stack.kubectl("scale", f"deployment/{APPLICATION}", "--replicas=3")
        eventually("a finding", lambda: "no node accepts it" in stack.diagnose().stdout)
        assert not stack.planned()
        assert _worker_types(stack) == ["cx33"] * 2
    assert failures == []
    stack.discard()
