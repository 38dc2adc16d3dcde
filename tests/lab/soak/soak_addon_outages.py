"""Changes and drains while an add-on, a pod or a control plane is broken. One cluster."""

import re
import shlex

import pytest

from lab import api
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.drain import DrainTimeoutError, drain
from tests.lab.helpers import node_events
from tests.lab.helpers.addons import enable_addons
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.rollouts import failed_up, stuck_pod_settings, temporary_settings

AUTOSCALER = ("--namespace=kube-system", "--selector=app=cluster-autoscaler")


@pytest.fixture(scope="module")
def stack(new_stack):
    pool = {"workerPools[0].name": "auto", "workerPools[0].autoscale.max": 2}
    stack = new_stack("outages", controlPlanes=3, workers=0, cilium__timeout=60, **pool)
    enable_addons(stack, "cloudController")
    stack.up()
    return stack


def test_no_node_reboots_while_the_changed_cloud_controller_crashes(stack):
    start = node_events.last_order(stack.lab)
    crash = stuck_pod_settings("addons.cloudController.values", "CrashLoopBackOff")
    with temporary_settings(stack, {**crash, "controlPlaneServerType": "cx43"}):
        assert "CrashLoopBackOff" in failed_up(stack)

    assert node_events.of_stack(stack, "power-off", after=start) == []
    stack.up()


def test_the_autoscaler_is_changed_and_removed_beside_its_pod_on_a_dead_node(stack):
    node = stack.kubectl("get", "pods", *AUTOSCALER, "-o=jsonpath={.items[0].spec.nodeName}")
    other = next(name for name in stack.nodes() if name != node)
    stack.kubectl("config", "use-context", f"admin@{other}")
    api.plan_fault(stack.lab, {"kind": "dead", "server": node})
    eventually("the node is down", lambda: node not in stack.ready_nodes())
    # Kubernetes does this after five minutes.
    stack.kubectl("delete", "pods", *AUTOSCALER, "--wait=false")

    stack.set_all({"rollout.skipNodes[0]": node, "workerPools[0].autoscale.max": 5})
    stack.up()

    assert " Running " in stack.kubectl("get", "pods", *AUTOSCALER)
    stack.unset("workerPools")
    stack.up()


def test_the_advised_command_ends_a_pod_that_stays_terminating(stack):
    (dead,) = stack.nodes().keys() - stack.ready_nodes()
    kubernetes = KubernetesApi(stack.outputs()["kubeconfig"])
    with pytest.raises(DrainTimeoutError) as raised:
        drain(kubernetes, dead, 35, None)
    advice = re.search(r"`kubectl (.* delete pod (\S+) --force)`", str(raised.value))

    stack.kubectl(*advice[1].split())

    assert advice[2] not in stack.kubectl("get", "pods", "--all-namespaces")


def test_the_advised_command_removes_the_finalizer_of_a_terminating_pod(stack):
    (dead,) = stack.nodes().keys() - stack.ready_nodes()
    metadata = {"name": "held", "namespace": "default", "finalizers": ["example.com/hold"]}
    containers = [{"name": "held", "image": "nginx"}]
    spec = {"nodeName": dead, "containers": containers, "terminationGracePeriodSeconds": 0}
    stack.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
    with pytest.raises(DrainTimeoutError) as raised:
        drain(KubernetesApi(stack.outputs()["kubeconfig"]), dead, 10, None)
    advice = re.search(r"`kubectl ([^`]* patch [^`]*)`", str(raised.value))

    stack.kubectl(*shlex.split(advice[1]))

    assert "held" not in stack.kubectl("get", "pods")
