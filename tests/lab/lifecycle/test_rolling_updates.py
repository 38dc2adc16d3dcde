"""
Running nodes are changed in order, behind gates, and only if affected.

The tests build on each other.
"""

import json
import re
import shlex
from collections.abc import Callable
from itertools import pairwise

import pytest

from lab.api import clear_faults, plan_fault
from oxide_components.common.formats import go_yaml
from tests.lab.helpers import host_paths, node_events
from tests.lab.helpers.availability import monitor_availability, run_application
from tests.lab.helpers.node_lab import STEP_TIMEOUT, eventually
from tests.lab.helpers.pod_readiness import assert_ready_is_restored
from tests.lab.helpers.stacks import TRACEBACK, Stack, run_shell
from tests.support.secret_patches import PLANTED, STORED_AS_SECRET, WITHOUT_REBOOT
from tests.support.soak import only_in_soak

BUDGET = 3
MASK = "[secret]"
NEEDS_REBOOT = 'machine: {udev: {rules: ["SUBSYSTEM==\\"block\\""]}}'
LOCATION = "csi.hetzner.cloud/location"
WORKERS = ["live-worker-1", "live-worker-2", "live-worker-3"]
NODES = ["live-cp-1", *WORKERS, "live-extra-1"]


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    """
    One control plane, three workers, one worker of another pool, and an application with a PDB.
    """
    stack = new_stack("live", controlPlanes="1", workers="3", rollout__nodeTimeout="120")
    for key, value in {"name": "extra", "count": "1", "labels.tier": "one"}.items():
        stack.set(f"workerPools[0].{key}", value)
    stack.up()
    run_application(stack, replicas=BUDGET + 1, budget=BUDGET)
    return stack


def test_the_preview_shows_each_nodes_changed_keys_without_values(stack: Stack) -> None:
    stack.set("talos.patches.all[0]", NEEDS_REBOOT)
    text = stack.ok("preview").text

    for name in NODES:
        row = f"Node {stack.resource_of(name)} update machine.udev.rules (drained and rebooted)"
        assert row in re.sub(r"\s+", " ", text)
    assert "SUBSYSTEM" not in text
    # The nodes, and `Roster`.
    assert re.findall(r"\d+ to \w+", text) == [f"{len(NODES) + 1} to update"]


def test_a_kubelet_restores_the_ready_condition_of_its_pods(stack: Stack) -> None:
    assert_ready_is_restored(stack)


def test_the_plan_warns_of_a_blocking_pdb_and_a_pod_without_a_controller(stack: Stack) -> None:
    image = "--image=registry.k8s.io/pause:3.10"
    stack.kubectl("create", "deployment", "strict", image)
    stack.kubectl("create", "pdb", "strict", "--selector=app=strict", "--min-available=1")
    stack.kubectl("run", "alone", image)
    stack.kubectl("wait", "pod", "--all", "--for=condition=Ready", "--timeout=60s")
    where = "jsonpath={.items[0].spec.nodeName}"
    node = stack.kubectl("get", "pod", "--selector=app=strict", "-o", where)

    run = run_shell(stack.lab, stack.project, "bin/oxide plan")

    assert run.returncode == 0, run.stdout
    assert max(map(len, run.stdout.partition("\n\n- ")[0].splitlines())) <= 120
    assert f"- Takes about {3 * len(NODES)} min" in run.stdout
    waits = f"The drain of {node} will wait for pods in namespace default: The disruption budget strict needs 1 healthy pods"
    assert waits in run.stdout
    assert "because they have no controller: pod default/alone" in run.stdout
    stack.kubectl("delete", "deployment/strict", "pdb/strict", "pod/alone")


def test_only_a_pod_that_would_leave_its_data_stops_the_reboots(stack: Stack) -> None:
    """The pods stay during the reboots of the next test."""
    node = host_paths.run_pods(stack)

    preview = stack.run("preview")
    plan = run_shell(stack.lab, stack.project, "bin/oxide plan")

    assert preview.code != 0
    assert plan.returncode != 0
    for text in (preview.text, plan.stdout):
        refusals = re.findall(r"(\S+) cannot be drained: (.*?) would", " ".join(text.split()))
        ((name, pods),) = set(refusals)
        assert name == node
        assert re.fullmatch(r"pod disks/writer-\S+ \(hostPath /var/mnt/data\)", pods)
    (fix,) = set(re.findall(r"`kubectl (-n disks patch .*?)`", preview.text))
    stack.kubectl(*shlex.split(fix))
    assert host_paths.node_of_writer(stack) == node


def test_nodes_reboot_one_at_a_time_within_the_pdb(
    stack: Stack,
) -> None:
    stack.kubectl(
        "run", "lone", "--image=registry.k8s.io/pause:3.10", "--labels=without=controller"
    )
    stack.kubectl("wait", "pod/lone", "--for=condition=Ready", "--timeout=60s")
    lone = stack.kubectl("get", "pod/lone", "-o", "jsonpath={.metadata.uid}")
    node_with_data = host_paths.node_of_writer(stack)
    before = node_events.last_order(stack.lab)
    # The API is down while the only control plane reboots.
    with monitor_availability(stack, BUDGET, max_outage=STEP_TIMEOUT) as availability:
        run = stack.up()

    events = node_events.of_stack(stack, after=before)
    spans = node_events.spans(events, "reboot")
    assert [name for name, _, _ in spans] == NODES
    for (_, _, end), (name, begin, _) in pairwise(spans):
        assert end is not None
        assert end < begin, f"{name} went down before the node ahead was back"
    for name, begin, _ in spans:
        assert "cordon" in [e.kind for e in events if e.node == name and e.time < begin], name
    assert availability.successful_polls > 50
    assert availability.shortages == []
    assert not any(node["spec"].get("unschedulable") for node in stack.nodes().values())
    # No controller recreates it, so its log and status are kept.
    shown = "jsonpath={.metadata.uid} {.status.phase}"
    assert stack.kubectl("get", "pod/lone", "-o", shown) == f"{lone} Succeeded"
    assert "default/lone will be lost in the restart" in re.sub(r"\s+", " ", run.text)
    assert host_paths.node_of_writer(stack) == node_with_data
    stack.kubectl("-n", "disks", "delete", "deployments,daemonsets,pods", "--all")


def test_labels_and_taints_of_one_pool_reach_its_nodes_and_no_others(stack: Stack) -> None:
    before = node_events.last_order(stack.lab)
    stack.set("workerPools[0].labels.tier", "two")
    stack.set("workerPools[0].labels.more", "yes")
    stack.set("workerPools[0].taints[0].key", "keep")
    stack.set("workerPools[0].taints[0].effect", "NoSchedule")
    run = stack.up()

    # The previous run left no pending work.
    assert run.changes == {"updated": 2}
    node = stack.nodes()["live-extra-1"]
    assert (node["metadata"]["labels"]["tier"], node["metadata"]["labels"]["more"]) == (
        "two",
        "yes",
    )
    assert [t["key"] for t in node["spec"]["taints"]] == ["keep"]
    applied = node_events.of_stack(stack, "apply", "reboot-begin", after=before)
    assert {(e.node, e.kind) for e in applied} == {("live-extra-1", "apply")}


def test_oxide_config_matches_the_running_config_and_masks_secrets(stack: Stack) -> None:
    patches = "workerPools[0].configPatches"
    stack.set(f"{patches}[0]", WITHOUT_REBOOT)
    stack.ok("config", "set", "--secret", "--path", f"{patches}[1]", STORED_AS_SECRET)
    masked, plain, diff = (
        _config(stack, *options) for options in (["extra"], ["extra", "--show-secrets"], ["--diff"])
    )
    stack.up()

    address = next(node for node in stack.outputs()["nodes"] if node["pool"] == "extra")
    get = ("get", "machineconfig", "v1alpha1", "-o", "yaml")
    running = go_yaml.load(stack.talosctl("-n", address["privateAddress"], *get))["spec"]
    assert go_yaml.load_all(plain) == go_yaml.load_all(running)
    pairs = zip(go_yaml.scalars(masked), go_yaml.scalars(running), strict=True)
    assert {shown.value for (_, shown, _), (_, real, _) in pairs if shown.value != real.value} == {
        MASK
    }
    (stack.project / "worker.yaml").write_text(plain)
    stack.talosctl("validate", "--mode=cloud", f"--config={stack.project / 'worker.yaml'}")
    assert "+++ live-cp-1, live-worker-1..3 (next `pulumi up`)\n# No changes.\n" in diff
    assert re.search(r"^\+ +vm.max_map_count: '262144'$", diff, re.MULTILINE)

    stack.unset(patches)
    reverted = _config(stack, "live-extra-1", "--diff")
    stack.up()
    assert f"-password: '{MASK}'" in reverted
    token = go_yaml.load_all(running)[0]["machine"]["token"]
    assert not re.search(f"{PLANTED}|{token}", masked + diff + reverted)


def _config(stack: Stack, *options: str) -> str:
    run = stack.oxide("config", *options)
    assert (run.returncode, run.stderr) == (0, "")
    return run.stdout


@only_in_soak
def test_a_failing_node_stops_the_roll_out_and_the_next_run_resumes_there(stack: Stack) -> None:
    plan_fault(stack.lab, {"kind": "apply_fails", "server": "live-worker-2", "count": 0})
    stack.set("talos.patches.workers[0]", "machine: {sysctls: {vm.max_map_count: '262144'}}")
    before = node_events.last_order(stack.lab)
    run = stack.run("up", "--yes", "--skip-preview")

    assert run.code != 0
    assert "planned fault" in run.text
    assert "The remaining nodes were not changed" in run.text
    assert TRACEBACK not in run.text
    assert _applied(stack, before) == ["live-worker-1"]

    clear_faults(stack.lab)
    before = node_events.last_order(stack.lab)
    stack.up()
    assert _applied(stack, before) == ["live-worker-2", "live-worker-3", "live-extra-1"]


@only_in_soak
def test_reverting_a_setting_that_broke_a_node_repairs_the_node(stack: Stack) -> None:
    stack.set("rollout.nodeTimeout", "40")
    stack.set(
        "talos.patches.controlPlanes[0]", "cluster: {scheduler: {extraArgs: {no-such-flag: x}}}"
    )
    run = stack.run("up", "--yes", "--skip-preview")
    assert run.code != 0
    assert "live-cp-1 after 40 s" in run.text
    eventually("a crash loop", lambda: _scheduler_is_in_a_crash_loop(stack))
    containers = stack.talosctl("-n", "10.0.0.11", "containers", "--namespace", "cri")
    container = re.search(r"(\S+:kube-scheduler:\w+) .* CONTAINER_EXITED", containers)
    assert container
    log = stack.talosctl("-n", "10.0.0.11", "logs", "--namespace", "cri", container[1])
    assert "unknown flag: --no-such-flag" in log

    stack.set("rollout.nodeTimeout", "120")
    stack.unset("talos.patches.controlPlanes")
    before = node_events.last_order(stack.lab)
    stack.up()
    assert _applied(stack, before) == ["live-cp-1"]


@only_in_soak
def test_a_dead_node_that_is_skipped_does_not_hold_up_the_others(stack: Stack) -> None:
    dead = stack.cloud.servers.get_by_name("live-worker-3")
    assert dead is not None
    dead.power_off().wait_until_finished()
    stack.set("rollout.skipNodes[0]", "live-worker-3")
    stack.set("talos.patches.workers[0]", "machine: {sysctls: {vm.max_map_count: '262145'}}")
    before = node_events.last_order(stack.lab)
    run = stack.up()

    assert "live-worker-3" in run.text
    assert _applied(stack, before) == ["live-worker-1", "live-worker-2", "live-extra-1"]

    dead.power_on().wait_until_finished()
    stack.unset("rollout.skipNodes")
    before = node_events.last_order(stack.lab)
    stack.up()
    assert _applied(stack, before) == ["live-worker-3"]


@only_in_soak
def test_type_and_talos_change_with_one_drain_and_one_restart_of_each_node(stack: Stack) -> None:
    ids = {server.name: server.id for server in stack.cloud.servers.get_all()}
    stack.set("workerPools[0].serverType", "cpx32")
    stack.set("talosVersion", "v1.15.0")
    planned = run_shell(stack.lab, stack.project, "bin/oxide plan").stdout
    assert f"Nodes: {len(NODES)} drained and rebooted" in planned
    before = node_events.last_order(stack.lab)
    stack.up()

    events = node_events.of_stack(stack, after=before)
    for kind in ("cordon", "boot-end", "uncordon"):
        assert [event.node for event in events if event.kind == kind] == NODES, kind

    server = stack.cloud.servers.get_by_name("live-extra-1")
    assert server is not None
    assert (server.server_type.name, server.status) == ("cpx32", "running")
    assert {server.name: server.id for server in stack.cloud.servers.get_all()} == ids
    assert len(stack.ready_nodes()) == 5


def test_a_new_pool_generation_is_ready_before_the_old_one_is_cordoned(stack: Stack) -> None:
    stack.set("workerPools[0].location", "hel1")
    refused = stack.run("preview")
    assert refused.code != 0
    assert "cannot move to hel1" in refused.text
    assert "generation" in refused.text

    stack.set("workerPools[0].generation", "2")
    before = node_events.last_order(stack.lab)
    stack.up()

    events = node_events.of_stack(stack, after=before)
    joined = next(e for e in events if e.node == "live-extra-g2-1" and "Ready is True" in e.detail)
    left = next(e for e in events if e.node == "live-extra-1" and e.kind == "cordon")
    assert joined.order < left.order
    assert stack.ready_nodes() == ["live-cp-1", "live-extra-g2-1", *WORKERS]
    assert stack.cloud_objects()["servers"] == stack.ready_nodes()
    assert stack.up().changes == {}


@only_in_soak
def test_a_pool_does_not_move_away_from_its_volumes(stack: Stack) -> None:
    """The move is rejected until the operator allows pending pods, as the message advises."""
    pool = {"location": "hel1", "generation": 2}
    stack.set_all({f"workerPools[0].{key}": value for key, value in pool.items()})
    stack.up()
    _run_database(stack, "hel1")
    stack.set_all({"workerPools[0].location": "nbg1", "workerPools[0].generation": 3})
    for command in (["preview"], ["up", "--yes", "--skip-preview"]):
        run = stack.run(*command)
        assert run.code != 0
        reason = f"(PVC data needs {LOCATION}=hel1) after removing live-extra-g2-1"
        assert "No node could run pod default/db-" in run.text
        assert reason in run.text
        assert TRACEBACK not in run.text
    assert "live-extra-g2-1" in stack.consistent_nodes()
    assert "1/1" in stack.kubectl("get", "deployment/db")

    (command,) = set(re.findall(r"`kubectl (drain live-extra-g2-1 [^`]+)`", run.text))
    stack.kubectl(*command.split())
    assert (
        "No remaining node can attach the volumes of PVCs default/data" in stack.ok("preview").text
    )
    stack.up()
    assert "live-extra-g2-1" not in stack.consistent_nodes()


def _scheduler_is_in_a_crash_loop(stack: Stack) -> bool:
    pod = stack.kubectl("-n", "kube-system", "get", "pod", "kube-scheduler-live-cp-1", "-o", "json")
    (container,) = json.loads(pod)["status"]["containerStatuses"]
    assert not container["ready"]
    assert container["state"]["waiting"]["reason"] == "CrashLoopBackOff"
    assert container["lastState"]["terminated"]["exitCode"] == 1
    return bool(container["restartCount"] >= 2)


def _run_database(stack: Stack, location: str) -> None:
    """A pod with a volume that only nodes of one location reach."""
    for server in stack.cloud.servers.get_all():
        label = f"{LOCATION}={server.location.name}"
        stack.kubectl("label", "node", server.name, label, "--overwrite")
    requirement = {"key": LOCATION, "operator": "In", "values": [location]}
    size = {"storage": "10Gi"}
    modes = ["ReadWriteOnce"]
    volume = {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": "data"},
        "spec": {
            "capacity": size,
            "accessModes": modes,
            "nfs": {"server": "storage.invalid", "path": "/data"},
            "nodeAffinity": {
                "required": {"nodeSelectorTerms": [{"matchExpressions": [requirement]}]}
            },
        },
    }
    claim = {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "data", "namespace": "default"},
        "spec": {
            "storageClassName": "",
            "volumeName": "data",
            "accessModes": modes,
            "resources": {"requests": size},
        },
    }
    labels = {"app": "db"}
    pod = {
        "tolerations": [{"operator": "Exists", "effect": "NoSchedule", "key": "keep"}],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
        "containers": [{"name": "db", "image": "registry.k8s.io/pause:3.10"}],
    }
    database = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "db", "namespace": "default"},
        "spec": {
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod},
        },
    }
    stack.apply(volume, claim, database)
    stack.kubectl("rollout", "status", "deployment/db", "--timeout=120s")


def _applied(stack: Stack, after: int) -> list[str]:
    """Names of the nodes that accepted a config, in order."""
    events = node_events.of_stack(stack, "apply", after=after)
    return [event.node for event in events if "refused" not in event.detail]
