"""An update succeeds only if the changed pods work, and waits for nothing else. One cluster."""

import json
import os
import re
import shlex
import time

import pytest

from lab import api
from oxide_components.commands.manual import look_up
from tests.lab.helpers.addons import ADDON_SETTINGS, enable_addons
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.rollouts import (
    WAITING,
    failed_up,
    run_advised_kubectl,
    stuck_pod_settings,
    temporary_settings,
)
from tests.lab.helpers.terminal import opened_terminal
from tests.support.documented_commands import commands_in

SYSTEM = "--namespace=kube-system"
TIMEOUT = 30 + 2 * int(os.environ.get("LAB_POD_SECONDS", "0"))

VALUES = {
    "cilium": "cilium.values",
    "hcloud-cloud-controller-manager": "addons.cloudController.values",
    "hcloud-csi": "addons.csi.values.controller",
    "metrics-server": "addons.metricsServer.values",
}


@pytest.fixture(scope="module")
def stack(new_stack):
    stack = new_stack("rolled", controlPlanes=1, workers=2, cilium__timeout=TIMEOUT)
    enable_addons(stack, *ADDON_SETTINGS)
    return stack


def restart_all(stack, mark):
    settings = {f"{values}.podAnnotations.mark": mark for values in VALUES.values()}
    settings["cilium.values.operator.podAnnotations.mark"] = mark
    settings["addons.csi.values.node.tolerations[0].operator"] = "Exists"
    settings["addons.csi.values.node.tolerations[1].key"] = mark
    stack.set_all(settings)
    return stack.up().text


def agents(stack):
    pods = json.loads(stack.kubectl("get", "pods", SYSTEM, "-l=k8s-app=cilium", "-o=json"))["items"]
    return {pod["spec"].get("nodeName"): pod["metadata"] for pod in pods}


def test_a_first_install_fails_until_its_value_is_removed(stack):
    with temporary_settings(stack, stuck_pod_settings("cilium.values", "CrashLoopBackOff")):
        for _ in range(2):
            assert re.search(r"stalled .*pod cilium-\w+ on rolled-.*: CrashLoop", failed_up(stack))

    assert "not all pods" not in stack.up().text
    stack.assert_healthy()


@pytest.mark.parametrize("release", VALUES)
def test_a_pod_that_cannot_start_fails_the_change_and_its_retry(stack, release):
    reason = "ImagePullBackOff" if "hcloud" in release else "CrashLoopBackOff"
    with temporary_settings(stack, stuck_pod_settings(VALUES[release], reason)):
        for options in ((), ("--refresh",) if release == "hcloud-csi" else ()):
            text = failed_up(stack, *options)
            pod = rf"pod {release}-\S+ on rolled-\S+: {reason}"
            assert re.search(f"waiting for pods: {pod}", text), text
            assert re.search(rf"rollout of {release} has stalled for \d+ s: {pod}", text), text
            assert "the end of the log" not in text
        assert reason in stack.diagnose().stdout
        if reason == "ImagePullBackOff":
            assert reason in run_advised_kubectl(stack, text)

    stack.up()
    stack.assert_healthy()


@pytest.mark.parametrize("release", VALUES)
def test_a_rejected_object_fails_the_change_and_its_retry(stack, release):
    with temporary_settings(stack, {f"{VALUES[release]}.podAnnotations.port": 8080}):
        for _ in range(2):
            assert "cannot unmarshal number" in failed_up(stack)
        assert stack.diagnose().returncode != 0

    stack.up()
    stack.assert_healthy()


def test_a_corrected_change_also_applies_the_removals_of_the_rejected_one(stack):
    with temporary_settings(stack, {"cilium.values.podAnnotations.old": "mark"}):
        stack.up()
    with temporary_settings(stack, {"cilium.values.podLabels.team": "not a label"}):
        assert "Invalid value" in failed_up(stack)

    stack.up()
    assert all("old" not in pod["annotations"] for pod in agents(stack).values())


@pytest.mark.parametrize(
    ("key", "value", "reason"),
    [
        ("resources.requests.memory", "900Gi", "Insufficient memory"),
        ("priorityClassName", "missing", "no PriorityClass with name missing"),
        ("tolerations[0].key", "other", "has no pod on rolled-cp-1"),
    ],
)
def test_no_node_is_changed_while_agents_are_missing(stack, key, value, reason):
    patch = {"talos.patches.all[0]": "machine: {nodeLabels: {rack: top}}"}
    with temporary_settings(stack, {f"cilium.values.{key}": value, **patch}):
        text = failed_up(stack)
        assert re.search(f"has stalled .*{reason}", text), text
        assert "cilium" in run_advised_kubectl(stack, text)
        assert all("rack" not in node["metadata"]["labels"] for node in stack.nodes().values())

    stack.up()
    stack.assert_healthy()


def test_the_manual_finds_and_unblocks_a_dead_webhook(stack):
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]}
    webhook = {
        "name": "policy.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "clientConfig": {"service": {"namespace": "default", "name": "absent"}},
        "rules": [{**rule, "operations": ["CREATE"]}],
    }
    kind = "ValidatingWebhookConfiguration"
    header = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind}
    stack.apply({**header, "metadata": {"name": "policy"}, "webhooks": [webhook]})
    with temporary_settings(stack, {"cilium.values.podAnnotations.mark": "blocked"}):
        assert "failed calling webhook" in failed_up(stack)
    assert "failed calling webhook" in failed_up(stack)

    steps = look_up("docs/troubleshooting.md#a-webhook-blocks-new-pods")
    searches = (shlex.split(line) for _, line in commands_in(steps) if " get " in line)
    events, configurations, _ = (stack.kubectl(*words[1:]) for words in searches)
    assert 'failed calling webhook "policy.example.com"' in events
    assert f"{kind} policy policy.example.com" in " ".join(configurations.split())

    # The manual does this with `kubectl edit`.
    ignore = {"webhooks": [{"name": webhook["name"], "failurePolicy": "Ignore"}]}
    stack.kubectl("patch", kind, "policy", f"--patch={json.dumps(ignore)}")
    for _, line in commands_in(steps):
        if " annotate " in line:
            stack.kubectl(*shlex.split(line)[1:])
    eventually("the agents", lambda: len(agents(stack)) == 3, seconds=60)
    stack.up()
    stack.assert_healthy()
    stack.kubectl("delete", kind, "policy")


def test_a_terminal_of_120_columns_shows_the_cause_during_the_wait(stack):
    missing = {"cilium.values.priorityClassName": "missing"}
    with temporary_settings(stack, missing), opened_terminal(stack.lab, stack.project) as terminal:
        text = terminal.run(f"pulumi up --yes --skip-preview --stack {stack.name}", code=1)

    assert re.search(r"cilium-rollout +updating \([1-5]?\ds\)\S* +no PriorityClass", text), text
    stack.up()


def test_a_mirror_reaches_the_nodes_whose_agents_need_it(stack):
    mirror = {"apiVersion": "v1alpha1", "kind": "RegistryMirrorConfig", "name": "quay.io"}
    mirror["endpoints"] = [{"url": "https://mirror.example.com"}]
    stack.set("talos.patches.all[0]", json.dumps(mirror))
    with temporary_settings(stack, stuck_pod_settings("cilium.values", "ImagePullBackOff")):
        text = failed_up(stack)

    assert "applying RegistryMirrorConfig/quay.io" in text, text
    assert re.search("addons-rollout.*stalled .*ImagePullBackOff", text), text
    stack.up()


def test_a_slow_image_pull_may_exceed_the_rollout_timeout(stack):
    selector = "-l=app.kubernetes.io/name=metrics-server"
    with temporary_settings(
        stack, stuck_pod_settings(VALUES["metrics-server"], "ContainerCreating")
    ):
        log = stack.project / "slow.log"
        with log.open("w") as output:
            process = stack.start("up", "--yes", "--skip-preview", output=output)
        eventually("the pull", lambda: "ContainerCreating" in log.read_text())
        time.sleep(TIMEOUT + 5)
        assert process.poll() is None

        def has_finished():
            slow = "--field-selector=status.phase=Pending"
            stack.kubectl("annotate", "pods", SYSTEM, selector, slow, f"{WAITING}-")
            return process.poll() is not None

        eventually("the end of the update", has_finished)
        assert process.returncode == 0, log.read_text()
    stack.up()


def test_neither_on_delete_nor_a_broken_pod_of_another_release_blocks_a_change(stack):
    crash = {"spec": {"template": {"metadata": {"annotations": {WAITING: "CrashLoopBackOff"}}}}}
    stack.kubectl("patch", SYSTEM, "deployment/metrics-server", f"--patch={json.dumps(crash)}")
    manual = {"updateStrategy.type": "OnDelete", "podAnnotations.mark": "manual"}
    with temporary_settings(stack, {f"cilium.values.{key}": manual[key] for key in manual}):
        assert "the rollout is OnDelete" in stack.up().text
    stack.kubectl("rollout", "undo", SYSTEM, "deployment/metrics-server")


def test_cordoned_workers_do_not_block_a_change(stack):
    workers = ("rolled-worker-1", "rolled-worker-2")
    stack.kubectl("cordon", *workers)

    assert "cannot be scheduled without rolled-worker-1" in restart_all(stack, "cordoned")
    assert {pod["annotations"]["mark"] for pod in agents(stack).values()} == {"cordoned"}
    stack.kubectl("uncordon", *workers)


def test_a_dead_node_blocks_no_change_and_hides_no_failure(stack):
    api.plan_fault(stack.lab, {"kind": "dead", "server": "rolled-worker-2"})
    eventually("the node is down", lambda: "rolled-worker-2" not in stack.ready_nodes())

    assert "on rolled-worker-2: the node is down" in restart_all(stack, "dead")
    assert agents(stack)["rolled-worker-1"]["annotations"]["mark"] == "dead"
    with temporary_settings(stack, stuck_pod_settings("cilium.values", "CrashLoopBackOff")):
        assert "CrashLoopBackOff" in failed_up(stack)

    stack.set("rollout.skipNodes[0]", "rolled-worker-2")
    stack.up()
    stack.unset("rollout")
    api.clear_faults(stack.lab)
    stack.cloud.servers.get_by_name("rolled-worker-2").reset().wait_until_finished()
    eventually("the node is back", lambda: "rolled-worker-2" in stack.ready_nodes())


def reset_as_advised(stack, text):
    api.clear_faults(stack.lab)
    for server_id in set(re.findall(r"hcloud server reset (\d+)", text)):
        stack.cloud.servers.get_by_id(int(server_id)).reset().wait_until_finished()


def test_agents_that_cut_off_their_nodes_fail_the_change_and_the_advice_repairs_it(stack):
    workers = ("rolled-worker-1", "rolled-worker-2")
    eventually("the agents", lambda: stack.diagnose().returncode == 0)
    with temporary_settings(stack, {"cilium.values.podAnnotations.cuts": "off"}):
        log = stack.project / "cut.log"
        with log.open("w") as output:
            process = stack.start("up", "--yes", "--skip-preview", output=output)
        eventually("the new agents", lambda: "has not reported since" in log.read_text())
        for name in workers:
            api.plan_fault(stack.lab, {"kind": "dead", "server": name})
        assert process.wait(300) != 0
        for text in (log.read_text(), failed_up(stack)):
            assert re.search("stalled .*rolled-worker-.: the node went down during", text), text

    text = stack.up().text
    stack.kubectl(*re.search(r"To replace one now, run `kubectl ([^`]+)`", text)[1].split())
    agent = eventually("the old agent", lambda: agents(stack).get("rolled-cp-1"))
    assert "cuts" not in agent["annotations"]
    reset_as_advised(stack, text)
    eventually("a clean diagnosis", lambda: stack.diagnose().returncode == 0)
    assert all("cuts" not in pod["annotations"] for pod in agents(stack).values())
    assert stack.up().changes == {}


def test_the_workers_can_be_removed_together_with_a_change_of_all_releases(stack):
    # The agents of deleted Nodes can use up `maxUnavailable` for a minute.
    stack.set_all({"workers": 0, "cilium.hubble": "relay", "cilium.timeout": TIMEOUT + 60})

    assert re.findall("not all pods.*", restart_all(stack, "alone")) == []
    stack.assert_healthy()
    assert stack.up().changes == {}
