"""What the wait for changed pods accepts. soak/soak_rollouts.py has the real controllers."""

from contextlib import nullcontext
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from oxide_components.cluster.addons import rollout, rollout_wait
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.process import progress
from oxide_components.provider.addons.rollout import Rollout, RolloutBaseline
from tests.support.autoscaler_flags import USAGE
from tests.support.certificates import kubeconfig
from tests.support.fakes.clock import Clock
from tests.support.fakes.kubernetes.rolling_workloads import RollingWorkloads
from tests.support.fakes.kubernetes.stored_objects import APPS, SYSTEM
from tests.support.fakes.pulumi.engine import Engine, FailedError

ACCESS = {"cluster_name": "demo", "kubeconfig": kubeconfig(300)}
CRASH = "CrashLoopBackOff"
PULL = "ContainerCreating"
HOST_PORT = [{"readinessProbe": {}, "ports": [{"hostPort": 9963}]}]


def wanted(cilium="1", addon="1", **inputs):
    revisions = {"cilium": cilium, "addon": addon}
    return {**ACCESS, "revisions": revisions, "nodes": ["a", "b"], "is_last": True, **inputs}


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    clock = Clock()
    time = SimpleNamespace(monotonic=lambda: clock.now, sleep=lambda _: clock.sleep(10))
    monkeypatch.setattr(progress, "time", time)
    monkeypatch.setattr(rollout_wait, "time", time)
    return clock


@pytest.fixture
def warnings(monkeypatch):
    logged = []
    monkeypatch.setattr(rollout, "log_warning", lambda _, text: logged.append(text))
    return logged


@pytest.fixture
def cluster(monkeypatch):
    cluster = RollingWorkloads(monkeypatch)
    cluster.workload("DaemonSet", "cilium", 2)
    for name in "ab":
        cluster.node(name)
        cluster.pod(name)
    return cluster


def error_of(engine=None, **inputs):
    with pytest.raises(FailedError) as raised:
        (engine or Engine(Rollout)).up(wanted(**inputs))
    return str(raised.value)


@pytest.mark.parametrize("kind", ["DaemonSet", "Deployment", "StatefulSet"])
def test_a_crashing_pod_is_named_at_once_and_without_its_log(cluster, clock, monkeypatch, kind):
    progress_messages = {}
    monkeypatch.setattr(
        progress, "log_progress", lambda _, text: progress_messages.setdefault(clock.now, text)
    )
    cluster.workload(kind, "addon", 2)
    cluster.pod("a", template="old")
    cluster.pod("b", CRASH)

    pod = "pod addon-b on b: CrashLoopBackOff: container main exited with code 2 (Error)"
    assert error_of() == (
        f"the rollout of addon has stalled for 300 s: {pod}. For details, run `kubectl -n "
        "kube-system logs addon-b -c main`. Fix the cause, or revert your change to the settings. "
        "Then run `pulumi up`"
    )
    assert progress_messages[0] == f"{pod.partition(': ')[2]}; waiting for pods: {pod}"


def crash_with(cluster, log, container="cluster-autoscaler", **pod):
    """Add a pod on node b whose status has the end of its log."""
    cluster.pod("b", **pod)
    end = {"terminated": {"exitCode": 2, "message": f"{log}\n"}}
    status = {"name": container, "restartCount": 1, "state": {"waiting": {"reason": CRASH}}}
    crashed = {"containerStatuses": [{**status, "lastState": end}]}
    cluster.objects[f"{SYSTEM}/pods/addon-b"]["status"] = crashed


@pytest.mark.parametrize(
    ("before", "error"),
    [
        (USAGE, "unknown flag: --scale-down-time"),
        (USAGE, 'invalid argument "5" for "--scan-interval" flag: time: missing unit in duration'),
        ("F0109 18:50:47.123456       1 flags.go:266] ", "Failed to parse flags: wrong nodes"),
    ],
)
def test_a_flag_that_the_autoscaler_rejects_fails_at_once_with_its_message(
    cluster, clock, before, error
):
    cluster.workload("Deployment", "addon", 1)
    crash_with(cluster, before + error)

    assert error_of().startswith(
        "autoscaling has stopped, because pod addon-b rejects autoscaler.extraArgs: "
        f"{error}. For details, run `kubectl -n kube-system logs addon-b -c cluster-autoscaler`"
    )
    assert clock.now == 0


@pytest.mark.parametrize(
    ("container", "log"),
    [
        ("cilium-agent", "unknown flag: --planted"),
        ("cluster-autoscaler", "F0109 18:50:47.123456       1 hetzner_manager.go:9] planted"),
    ],
)
def test_other_logs_are_not_quoted(cluster, clock, container, log):
    cluster.workload("Deployment", "addon", 1)
    crash_with(cluster, log, container)

    assert "planted" not in error_of()
    assert clock.now == 300


@pytest.mark.parametrize("state", [CRASH, "Terminating"])
def test_the_pod_with_a_reverted_flag_does_not_fail_the_revert(cluster, clock, state):
    cluster.workload("Deployment", "addon", 1)
    cluster.pod("a")
    crash_with(cluster, "unknown flag: --reverted", state=state, template="old", age=0)
    clock.after(10, lambda: cluster.objects.pop(f"{SYSTEM}/pods/addon-b"))

    assert Engine(Rollout).up(wanted())


def test_the_log_of_a_crashing_agent_can_be_read_without_kubectl(cluster):
    cluster.pod("b", CRASH)

    assert "`talosctl -n NODE logs --namespace cri ID`" in error_of()


def test_a_retry_and_a_revert_wait_again_and_an_unchanged_stack_sends_no_request(cluster):
    engine = Engine(Rollout)
    engine.up(wanted())
    cluster.workload("DaemonSet", "cilium", 2, generation=2)
    cluster.pod("b", CRASH)
    for revision in "221":
        assert CRASH in error_of(engine, cilium=revision)

    cluster.pod("b")
    assert engine.up(wanted())
    cluster.unreachable.add("https://127.0.0.1:6443")
    assert not engine.up(wanted())


@pytest.mark.parametrize(("generation", "change"), [(1, {"cilium": "2"}), (2, {"addon": "2"})])
def test_a_broken_workload_that_this_run_has_not_changed_is_ignored(cluster, generation, change):
    engine = Engine(Rollout)
    engine.up(wanted())
    cluster.workload("DaemonSet", "cilium", 2, generation=generation)
    cluster.pod("b", CRASH)

    assert engine.up(wanted(**change))


def test_workloads_in_the_baseline_are_checked_only_after_they_change(cluster):
    cluster.pod("b", CRASH)
    baseline = Engine(RolloutBaseline)
    baseline.up(ACCESS)
    assert Engine(Rollout).up(wanted(baseline=baseline.outputs["versions"]))

    cluster.workload("DaemonSet", "cilium", 2, generation=2)
    assert CRASH in error_of(baseline=baseline.outputs["versions"])


def test_a_refresh_leads_to_a_wait_only_if_a_workload_was_deleted(cluster):
    engine = Engine(Rollout)
    engine.up(wanted())
    engine.refresh()
    assert not engine.previewed(wanted())

    del cluster.objects[f"{APPS}/daemonsets/cilium"]
    engine.refresh()
    assert engine.previewed(wanted())


def test_slow_pulls_may_take_the_timeout_each_even_if_another_pod_crashes_meanwhile(cluster, clock):
    cluster.pod("a", PULL)
    cluster.pod("b", CRASH)
    clock.after(800, lambda: (cluster.pod("a"), cluster.pod("b", PULL)))
    clock.after(1600, lambda: cluster.pod("b"))

    assert Engine(Rollout).up(wanted())
    assert clock.now == 1600


def test_a_pull_that_never_ends_fails_after_the_timeout(cluster):
    cluster.pod("a", PULL)

    assert f"for 600 s: pod cilium-a on a: {PULL}" in error_of(cilium_timeout=600)


def test_an_api_that_stops_responding_fails_the_wait(cluster, clock):
    cluster.pod("a", PULL)
    clock.after(10, lambda: cluster.unreachable.add("https://127.0.0.1:6443"))

    assert "for 300 s: the Kubernetes API does not respond" in error_of()


def test_a_pod_without_a_probe_that_crashes_right_after_its_start_fails(cluster, clock):
    cluster.pod("b", age=0, containers=[{}])
    clock.after(1, lambda: cluster.pod("b", CRASH))

    assert CRASH in error_of()


@pytest.mark.parametrize(
    ("node", "pod", "other_template", "reason"),
    [
        ("dead", "Terminating", "new", "the node is down"),
        ("dead", "Terminating", "old", "the node is down; pod cilium-a on a: not replaced yet"),
        ("booting", PULL, "old", "the node is not Ready"),
        ("booting", CRASH, "new", "the node is not Ready"),
        ("cordoned", PULL, "new", "the node is cordoned"),
        ("Ready", CRASH, "old", "rollout.skipNodes lists the node"),
    ],
)
def test_a_node_that_is_out_of_service_only_causes_a_warning(
    cluster, warnings, node, pod, other_template, reason
):
    cluster.node("b", node)
    cluster.pod("a", template=other_template)
    cluster.pod("b", pod)
    Engine(Rollout).up(wanted(skipped_nodes=["b"] if node == "Ready" else []))

    assert f"pod cilium-b on b: {reason}" in warnings[0]


@pytest.mark.parametrize("node", ["booting", "cordoned"])
def test_the_rollout_fails_if_its_only_new_pod_crashes_on_an_unavailable_node(cluster, node):
    cluster.node("b", node)
    cluster.pod("a", template="old")
    cluster.pod("b", CRASH)

    assert CRASH in error_of()


def test_the_pod_of_a_removed_node_causes_no_warning(cluster, warnings):
    cluster.pod("removed", "Terminating")
    Engine(Rollout).up(wanted())

    assert warnings == []


def test_a_new_cluster_waits_for_its_first_agent(cluster):
    for name in "ab":
        cluster.node(name, "booting")
        cluster.pod(name, PULL)

    assert PULL in error_of()


def test_old_pods_are_waited_for_unless_the_strategy_is_on_delete(cluster, warnings):
    cluster.pod("a", template="old")
    assert "pod cilium-a on a: not replaced yet" in error_of()

    cluster.workload("DaemonSet", "cilium", 2, strategy="OnDelete")
    Engine(Rollout).up(wanted())
    assert "the rollout is OnDelete" in warnings[0]


def test_only_cilium_needs_a_pod_on_each_node(cluster):
    cluster.workload("DaemonSet", "addon", 0)
    cluster.node("c")
    assert Engine(Rollout).up(wanted())

    assert "DaemonSet cilium has no pod on c" in error_of(nodes=["a", "b", "c"])


@pytest.mark.parametrize("spec", [{}, {"nodeSelector": {"misspelled": ""}}])
def test_an_unschedulable_pod_fails_the_rollout_even_if_a_node_is_down(cluster, spec):
    cluster.node("b", "dead")
    cluster.workload("Deployment", "addon", 1)
    cluster.pod("a", template="old")
    cluster.pod("", **spec)

    assert "pod addon-pending: Unschedulable: no room" in error_of()


@pytest.mark.parametrize("node", ["dead", "cordoned"])
def test_a_replica_that_needs_an_absent_node_only_causes_a_warning(cluster, warnings, node):
    cluster.node("b", node)
    cluster.workload("Deployment", "addon", 2)
    cluster.pod("a", template="old")
    cluster.pod("", containers=HOST_PORT)
    Engine(Rollout).up(wanted())

    assert "cannot be scheduled without b" in warnings[0]


def test_more_replicas_than_nodes_only_cause_a_warning(cluster, warnings):
    cluster.workload("Deployment", "addon", 3)
    for node in ("a", "b", ""):
        cluster.pod(node, containers=HOST_PORT)
    Engine(Rollout).up(wanted())

    assert "fewer nodes than replicas" in warnings[0]


def test_an_untolerated_taint_fails_the_rollout_only_after_the_node_updates(cluster, warnings):
    for name in "ab":
        cluster.node(name, taint="node-role.kubernetes.io/control-plane")
    cluster.workload("Deployment", "addon", 1)
    cluster.pod("")
    Engine(Rollout).up(wanted(is_last=False))

    assert warnings == []
    assert "Unschedulable" in error_of()


def test_a_node_label_can_arrive_in_the_same_update_as_its_selector(cluster):
    cluster.workload("Deployment", "addon", 1)
    cluster.pod("", nodeSelector={"rack": "top"})

    assert Engine(Rollout).up(wanted(is_last=False))
    assert "Unschedulable" in error_of()


def test_hubble_is_waited_for_only_after_the_nodes(cluster):
    cluster.workload("Deployment", "hubble-relay", 1)
    metadata = cluster.objects[f"{APPS}/deployments/hubble-relay"]["metadata"]
    metadata["annotations"]["meta.helm.sh/release-name"] = "cilium"
    cluster.pod("a", CRASH)

    assert Engine(Rollout).up(wanted(is_last=False))
    assert CRASH in error_of()


def test_a_failed_pull_blocks_the_nodes_unless_their_update_may_fix_it(cluster, monkeypatch):
    running = "version: v1alpha1\nmachine: {type: worker}\n"
    desired = SimpleNamespace(config=running.replace("}", ", nodeLabels: {rack: top}}"))
    monkeypatch.setattr(Handovers, "wanted", lambda *_: desired)
    monkeypatch.setattr(rollout, "Talosctl", nullcontext)
    machine = SimpleNamespace(config=lambda: running)
    monkeypatch.setattr(rollout, "TalosNode", lambda *_: machine)
    cluster.pod("a", template="old")
    cluster.pod("b", "ImagePullBackOff")
    assert "ImagePullBackOff" in error_of(is_last=False)

    desired.config += "---\n{apiVersion: v1alpha1, kind: RegistryMirrorConfig, name: quay.io}"
    assert Engine(Rollout).up(wanted(is_last=False))
    assert "ImagePullBackOff" in error_of()

    cluster.pod("b", CRASH)
    assert CRASH in error_of(is_last=False)


@pytest.mark.parametrize("kind", ["DaemonSet", "Deployment"])
@pytest.mark.parametrize("pod", [PULL, "Ready", "Terminating"])
def test_a_node_that_went_down_during_the_change_fails_it_until_it_is_skipped(cluster, kind, pod):
    cluster.workload(kind, "addon", 1)
    cluster.pod("a")
    cluster.pod("b", pod)
    cluster.node("b", "dead", since=40, heartbeat=90)
    engine = Engine(Rollout)
    for _ in range(2):
        error = error_of(engine)
        assert "pod addon-b on b: the node went down during this change" in error
        assert "`hcloud server reset b`" in error
        assert "add b to rollout.skipNodes" in error

    assert "`kubectl delete node b`" in error_of(nodes=["a"])
    assert engine.up(wanted(skipped_nodes=["b"]))


def test_a_revert_succeeds_and_warns_with_commands_that_recover_the_nodes(cluster, warnings):
    cluster.node("b", "dead", since=40, heartbeat=90)
    cluster.workload("DaemonSet", "cilium", 2, generation=3, age=5)
    cluster.pod("a", template="old")
    cluster.pod("b", "Terminating", template="old", age=4)
    Engine(Rollout).up(wanted())

    assert "`hcloud server reset b`" in warnings[0]
    assert "`kubectl -n kube-system delete pod cilium-a`" in warnings[0]


@pytest.mark.parametrize(
    ("node", "change_age"),
    [
        pytest.param({"state": "dead", "since": 80, "heartbeat": 130}, 110, id="noticed late"),
        pytest.param({"state": "dead", "since": 80, "heartbeat": 130}, 5000, id="long after"),
        pytest.param({"state": "booting", "since": 100, "age": 100}, 110, id="new node"),
    ],
)
def test_an_unrelated_outage_is_not_blamed_on_the_change(cluster, node, change_age):
    cluster.workload("DaemonSet", "cilium", 2, generation=2, age=change_age)
    cluster.pod("b", PULL, age=change_age)
    cluster.node("b", **node)

    assert Engine(Rollout).up(wanted())


@pytest.mark.parametrize("node", [{"state": "booting", "since": 90}, {"state": "cordoned"}])
def test_an_agent_crash_on_a_previously_healthy_node_fails_the_rollout(cluster, node):
    cluster.node("b", **node)
    cluster.pod("b", CRASH)

    assert CRASH in error_of()
    assert Engine(Rollout).up(wanted(skipped_nodes=["b"]))


def test_an_agent_rollout_waits_for_a_new_heartbeat_from_each_node(cluster, clock):
    cluster.workload("DaemonSet", "cilium", 2, generation=2)
    cluster.node("b", heartbeat=95)
    clock.after(50, lambda: cluster.node("b", "dead", since=0, heartbeat=95))
    assert "on b: the node went down" in error_of(cilium_timeout=20)

    cluster.node("b", heartbeat=95)
    clock.after(30, lambda: cluster.node("b"))
    assert Engine(Rollout).up(wanted(cilium_timeout=20))


def test_a_recreated_deployment_is_waited_for_while_its_old_pod_ends(cluster, clock):
    cluster.workload("Deployment", "addon", 1, strategy="Recreate")
    cluster.pod("a")
    engine = Engine(Rollout)
    engine.up(wanted())
    cluster.objects[f"{APPS}/deployments/addon"]["spec"]["template"]["spec"] = "newer"
    cluster.pod("a", "Terminating")
    clock.after(30, lambda: cluster.objects.pop(f"{SYSTEM}/pods/addon-a"))

    assert "Deployment addon has 0 of 1 pods" in error_of(engine, addon="2")


def test_a_recreated_deployment_fails_if_all_nodes_are_cordoned(cluster):
    for name in "ab":
        cluster.node(name, "cordoned")
    cluster.workload("Deployment", "addon", 1, strategy="Recreate")
    cluster.pod("")

    assert "Unschedulable" in error_of(is_last=False)


@pytest.mark.parametrize("template", ["new", "old"])
def test_an_evicted_daemon_set_pod_is_named_and_its_node_can_be_skipped(cluster, template):
    cluster.pod("b", "Evicted", template=template, age=1)

    assert "for 300 s: pod cilium-b on b: Evicted: The node had condition" in error_of()
    assert Engine(Rollout).up(wanted(skipped_nodes=["b"]))


@pytest.mark.parametrize(("state", "age"), [("Ready", 14), ("recovered", 45)])
def test_a_pod_that_runs_for_a_while_before_each_crash_fails(cluster, clock, state, age):
    cluster.pod("b", state, age=age, containers=[{}])
    clock.after(1, lambda: cluster.pod("b", CRASH))

    assert CRASH in error_of()


@pytest.mark.parametrize(("state", "age"), [("rebooted", 1), ("recovered", 61)])
def test_a_reboot_or_an_earlier_crash_causes_no_wait(cluster, clock, warnings, state, age):
    cluster.pod("b", state, age=age)
    Engine(Rollout).up(wanted())

    assert (clock.now, warnings) == (0, [])


def test_the_progress_begins_with_the_cause_from_an_event(cluster, monkeypatch):
    progress_messages = []
    monkeypatch.setattr(progress, "log_progress", lambda _, text: progress_messages.append(text))
    cluster.workload("DaemonSet", "addon", 2)
    message = 'Error creating: pods "addon-" is forbidden: no PriorityClass with name x was found'
    event = {"reason": "FailedCreate", "message": message, "lastTimestamp": "2026-01-01T00:00:00Z"}
    event["involvedObject"] = {"uid": "addon"}
    cluster.add(f"{SYSTEM}/events", {"metadata": {"name": "event"}, **event})
    error_of()

    assert progress_messages[0].startswith("no PriorityClass with name x")


def test_an_outage_long_after_a_rollout_is_not_blamed_on_it(cluster):
    cluster.node("b", "dead", since=1000, heartbeat=1050)
    cluster.workload("Deployment", "addon", 1, generation=2, age=7200)
    cluster.pod("b", "Terminating", age=670)
    cluster.pod("a", age=700)

    assert Engine(Rollout).up(wanted())


def test_a_recreated_deployment_fails_if_a_dead_nodes_pod_keeps_it_from_starting(cluster):
    cluster.node("b", "dead")
    cluster.workload("Deployment", "addon", 1, strategy="Recreate")
    cluster.pod("b", "Terminating", template="old")

    assert "Deployment addon has 0 of 1 pods" in error_of()


def test_the_age_of_a_pod_is_measured_with_the_clusters_clock(cluster, monkeypatch):
    cluster.workload("Deployment", "addon", 1)
    cluster.pod("a", age=25, containers=[{}])
    cluster_time = datetime.now(UTC) - timedelta(seconds=25)
    monkeypatch.setattr(rollout.KubernetesApi, "now", lambda _: cluster_time)

    assert "pod addon-a on a: has just started" in error_of()
