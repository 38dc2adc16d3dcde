"""A client on a real control plane calls applications by name while both workers restart."""

import time

import pytest
import yaml

from tests.lab.helpers.documented_restore import WIPED, age_snapshot, take_snapshot
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.real_nodes import make_real_stack, needs_real_nodes, real_lab
from tests.lab.helpers.restore_reader import RECONNECTED, RESTORED, Reader
from tests.support import ROOT, recipes

__all__ = ["real_lab"]

pytestmark = needs_real_nodes

SYSTEM = ("-n", "kube-system")
APPLICATIONS = ("shop", "plain")

SLOW_START = """
spec:
  template:
    spec:
      initContainers: [{name: pull, image: "lab/busybox:1", command: [sh, -c, sleep 8]}]
"""


def _deploy_applications(stack):
    """`shop` is the tutorial's app with the lab's image. `plain` has replicas and nothing else."""
    page = (ROOT / "docs" / "first-app.md").read_text()
    tutorial = {item["kind"]: item for item in yaml.safe_load_all(recipes.code(page, "yaml")[0])}
    command = ["/bin/serve", "80", "here"]
    (container,) = tutorial["Deployment"]["spec"]["template"]["spec"]["containers"]
    container.update(image="lab/box:1", command=command)
    stack.apply(tutorial["Deployment"], tutorial["Service"], tutorial["PodDisruptionBudget"])
    plain = ("deployment", "plain")
    stack.kubectl("create", *plain, "--image=lab/box:1", "--replicas=2", "--", *command)
    stack.kubectl("expose", *plain, "--port=80")
    stack.kubectl("rollout", "status", "deployments", "--timeout=9m")


def _move_slow_coredns_to_one_worker(stack):
    others = ("real-cp-1", "real-worker-2")
    stack.kubectl("cordon", *others)
    stack.kubectl(*SYSTEM, "patch", "deployment", "coredns", "-p", SLOW_START)
    stack.kubectl(*SYSTEM, "rollout", "status", "deployment/coredns", "--timeout=9m")
    stack.kubectl("uncordon", *others)


def _caller(name):
    request = f"timeout 3 wget -qO /dev/null http://{name}.default.svc.cluster.local./ 2>/dev/null"
    script = f"while :; do {request} && echo ok || echo failed; sleep 0.2; done"
    return {"name": name, "image": "lab/busybox:1", "command": ["sh", "-c", script]}


def _calls(stack, name):
    return stack.kubectl("logs", "client", "-c", name).split()


def _await_answers(stack):
    """Return the number of calls so far, by application."""
    eventually("calls succeed", lambda: _calls(stack, "shop")[-20:] == ["ok"] * 20, 540)
    return {name: len(_calls(stack, name)) for name in APPLICATIONS}


def _calls_since(stack, earlier):
    calls = {name: _calls(stack, name)[earlier[name] :] for name in APPLICATIONS}
    for name, results in calls.items():
        print(f"{name}: {results.count('failed')} of {len(results)} calls failed")
    return calls


@pytest.fixture(scope="module")
def stack(real_lab, tmp_path_factory):
    stack = make_real_stack(real_lab, tmp_path_factory.mktemp("project-traffic"), workers="2")
    _deploy_applications(stack)
    _move_slow_coredns_to_one_worker(stack)
    spec = {"nodeName": "real-cp-1", "containers": [_caller(name) for name in APPLICATIONS]}
    stack.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "client"}, "spec": spec})
    return stack


def test_no_call_to_the_tutorials_app_fails_in_a_rolling_restart(stack):
    earlier = _await_answers(stack)

    stack.set("workerServerType", "cx43")
    stack.up()

    calls = _calls_since(stack, earlier)
    assert set(calls["shop"]) == {"ok"}
    # Without a probe and a preStop hook, a single call can meet a pod that starts or stops.
    assert "failed failed failed" not in " ".join(calls["plain"])


def _restore_old_snapshot(reader):
    take_snapshot(reader.stack)
    age_snapshot(reader.stack)
    reader.select_snapshot()
    reader.erase_etcd(WIPED)
    assert RESTORED in reader.run("pulumi up")
    reader.remove_setting()


def test_the_tutorials_app_answers_after_the_reboots_of_a_restore(stack):
    reader = Reader(stack)
    stack.kubectl("rollout", "restart", "deployment/shop")
    stack.kubectl("rollout", "status", "deployment/shop", "--timeout=9m")
    _restore_old_snapshot(reader)
    earlier = _await_answers(stack)
    start = time.monotonic()

    assert RECONNECTED in reader.reconnect()

    print(f"oxide reconnect took {time.monotonic() - start:.0f} s")
    _await_answers(stack)
    calls = _calls_since(stack, earlier)
    # The workers are not drained, so calls fail until Kubernetes notices each reboot.
    assert calls["shop"].count("failed") < len(calls["shop"]) / 2
