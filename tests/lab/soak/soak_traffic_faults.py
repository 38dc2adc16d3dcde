"""A handover of traffic that cannot finish only delays the update."""

import json
import os
import signal
import time
from datetime import datetime

import pytest

from oxide_components.cluster.nodes.traffic.handover import STEP_TIMEOUT
from oxide_components.common.facts.naming import NOT_A_LOAD_BALANCER_TARGET
from tests.lab.helpers.addons import enable_addons
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.sites import (
    QUICK_CHECKS,
    WARNING,
    delete_sites,
    deploy_sites,
    no_failed_request,
)

UP = ("up", "--yes", "--skip-preview")
WORKER = "stuck-worker-1"


@pytest.fixture(scope="module")
def cluster(new_stack):
    """Only the first worker is restarted: the second is in another pool."""
    pool = {"name": "spare", "count": 1, "serverType": "cx33"}
    stack = new_stack("stuck", controlPlanes="1", workers="1", workerPools=[pool])
    enable_addons(stack, "cloudController")
    stack.up()
    return stack


@pytest.fixture
def stack(cluster):
    """The next update restarts the worker that has all pods."""
    deploy_sites(cluster, WORKER, QUICK_CHECKS)
    new_type = "cx43" if _server_type(cluster) == "cx33" else "cx33"
    cluster.set("workerServerType", new_type)
    yield cluster
    delete_sites(cluster)
    assert _server_type(cluster) == new_type
    assert WORKER in cluster.consistent_nodes()
    assert NOT_A_LOAD_BALANCER_TARGET not in cluster.nodes()[WORKER]["metadata"]["labels"]


def _server_type(stack):
    return stack.cloud.servers.get_by_name(WORKER).server_type.name


def _timed_update(stack):
    start = time.monotonic()
    text = stack.up().text
    print(f"the update took {time.monotonic() - start:.0f} s")
    return text


def test_a_load_balancer_without_a_healthy_target_is_not_awaited(stack):
    def is_unhealthy():
        balancers = stack.cloud.load_balancers.get_all()
        targets = [target for balancer in balancers for target in balancer.targets]
        return {target.health_status[0].status for target in targets} == {"unhealthy"}

    closed_port = "load-balancer.hetzner.cloud/health-check-port=9"
    stack.kubectl("annotate", "services", "-l=site", closed_port)
    eventually("no target is healthy", is_unhealthy)

    text = _timed_update(stack)

    assert WARNING not in text
    pods = json.loads(stack.kubectl("get", "pods", "-l=site", "-o=json"))["items"]
    assert [pod["spec"]["nodeName"] for pod in pods] == ["stuck-spare-1"] * 4
    # Each eviction creates a pod. The last ones wait only until the first ones are Ready.
    evictions = [datetime.fromisoformat(pod["metadata"]["creationTimestamp"]) for pod in pods]
    assert (max(evictions) - min(evictions)).total_seconds() < STEP_TIMEOUT


def test_a_stopped_cloud_controller_causes_a_warning(stack):
    scale = ("-n", "kube-system", "scale", "deployment/hcloud-cloud-controller-manager")
    stack.kubectl(*scale, "--replicas=0")
    try:
        text = _timed_update(stack)
    finally:
        stack.kubectl(*scale, "--replicas=1")

    assert WARNING in text
    assert "after 60 s: the cloud controller has not removed it" in text


def _leave_new_pods_pending(stack):
    limits = [{"type": "Container", "defaultRequest": {"cpu": "100"}}]
    header = {"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "huge"}}
    stack.apply({**header, "spec": {"limits": limits}})


def test_a_pending_replacement_causes_a_warning(stack):
    _leave_new_pods_pending(stack)
    try:
        text = _timed_update(stack)
    finally:
        stack.kubectl("delete", "limitrange", "huge")

    assert WARNING in text
    assert "after 230 s: Service default/cluster, default/local has no Ready pod" in text


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL], ids=["ctrl-c", "kill"])
@pytest.mark.parametrize("wait", ["to take over from", "to leave its load balancers"])
def test_an_interrupted_handover_is_finished_without_a_failed_request(stack, number, wait):
    with no_failed_request(stack):
        process = stack.start(*UP)
        assert any(wait in line for line in process.stdout)
        os.killpg(process.pid, number)
        process.communicate(timeout=120)

        run = stack.recover() if number == signal.SIGKILL else stack.run(*UP)

    assert run.code == 0, run.text
