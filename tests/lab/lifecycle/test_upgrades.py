"""
Upgrades a running cluster from the defaults of autumn 2026 to the current ones, by settings only.

One upgrade fails on the second control plane in three different ways. Each time, no other node is
changed, the cluster keeps serving, the state is accurate, and after the repair `up` resumes with
exactly the remaining nodes. The tests build on each other.
"""

import json
import re
import shlex
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import yaml

from lab.api import clear_faults, plan_fault
from oxide_components.common.facts.versions import (
    DEFAULT_CILIUM_VERSION,
    DEFAULT_KUBERNETES_VERSION,
)
from tests.lab.helpers import node_events
from tests.lab.helpers.availability import SPARE_POOL, monitor_availability, run_application
from tests.lab.helpers.chart_repository import chart_repository
from tests.lab.helpers.cilium_agents import gateway_manifest
from tests.lab.helpers.inline_manifests import (
    NAMESPACE_PATCH,
    assert_namespace_is_intact,
    manifest_patch,
    remove_namespace_patch,
)
from tests.lab.helpers.stacks import NODE, PREVIOUS_TALOS, TRACEBACK, Run, Stack
from tests.lab.helpers.upgrade_results import (
    assert_one_at_a_time,
    cordoned,
    diagnostics_of,
    rebooted,
    recorded_versions,
    running_versions,
    touched,
    unfinished,
)
from tests.support.fakes.servers.object_storage import (
    ACCESS_KEY,
    REGION,
    SECRET_KEY,
    ObjectStorage,
    object_storage,
)
from tests.support.soak import only_in_soak

BUDGET = 2
GRACE = 50
"""Seconds without a heartbeat until a node is NotReady (`--node-monitor-grace-period`)."""

CANARY = "up-spare-1"
FIRST, SECOND, *REST = ["up-cp-1", "up-cp-2", "up-cp-3", "up-worker-1", "up-worker-2"]
NODES = sorted([CANARY, FIRST, SECOND, *REST])

OLD_TALOS = "v1.13.9"
OLD_KUBERNETES = "1.35.4"
OLD_CILIUM = "1.19.6"
TALOS_UPGRADE = f"Talos {OLD_TALOS} -> {PREVIOUS_TALOS}"
KUBERNETES_UPGRADE = f"Kubernetes {OLD_KUBERNETES} -> {DEFAULT_KUBERNETES_VERSION}"
STOPPED = dict.fromkeys([CANARY, FIRST], PREVIOUS_TALOS) | dict.fromkeys([SECOND, *REST], OLD_TALOS)
"""The node versions after the upgrade has stopped at the second control plane."""

PASSWORD = "only-in-the-manifest"
SECRET = {
    "apiVersion": "v1",
    "kind": "Secret",
    "metadata": {"name": "inline", "namespace": "default"},
    "stringData": {"password": PASSWORD},
}
COREFILE = ("-n", "kube-system", "get", "configmap", "coredns", "-o", "jsonpath={.data.Corefile}")


@pytest.fixture(scope="module")
def storage() -> Iterator[ObjectStorage]:
    """An object storage with a bucket."""
    with object_storage("backups") as server:
        yield server


@pytest.fixture(scope="module")
def stack(
    new_stack: Callable[..., Stack], tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Stack]:
    """
    Three control planes, two workers and an idle one on old versions, and an application with a
    PDB.
    """
    folder: Path = tmp_path_factory.mktemp("charts")
    with chart_repository(folder, OLD_CILIUM, DEFAULT_CILIUM_VERSION) as repository:
        stack = new_stack(
            "up",
            controlPlanes="3",
            workers="2",
            talosVersion=OLD_TALOS,
            kubernetesVersion=OLD_KUBERNETES,
            cilium__version=OLD_CILIUM,
            cilium__chart="cilium",
            cilium__repository=repository,
            cilium__gatewayApi="true",
            cilium__gatewayApiManifest=str(gateway_manifest(folder)),
            rollout__nodeTimeout="300",
            **SPARE_POOL,
            **{
                "talos.patches.controlPlanes[0]": manifest_patch("secret", SECRET),
                "talos.patches.controlPlanes[1]": NAMESPACE_PATCH,
            },
        )
        # New servers run the Talos version of their image.
        stack.unset("talos.image")
        stack.up()
        run_application(stack, replicas=BUDGET + 1, budget=BUDGET)
        yield stack


@pytest.fixture(scope="module")
def authorities(stack: Stack) -> object:
    """All certificate authorities and tokens before the first control plane is upgraded."""
    return _authorities(stack)


def test_removing_an_inline_manifest_keeps_its_namespace(stack: Stack) -> None:
    remove_namespace_patch(stack, "talos.patches.controlPlanes[1]")
    # talosctl creates it again during the upgrade, and prints it.
    stack.kubectl("delete", "secret", "inline")


def test_the_preview_of_an_upgrade_warns_of_manual_changes_to_coredns(stack: Stack) -> None:
    stack.set("kubernetesVersion", "1.35.5")
    assert "CoreDNS" not in stack.ok("preview").text

    edited = {"data": {"Corefile": f"{stack.kubectl(*COREFILE)}# edited\n"}}
    stack.kubectl("-n", "kube-system", "patch", "configmap", "coredns", "-p", json.dumps(edited))
    stack.kubectl("-n", "kube-system", "scale", "deployment", "coredns", "--replicas=3")

    assert "resets your changes to CoreDNS (Corefile and replicas)" in stack.ok("preview").text


@only_in_soak
def test_a_kubernetes_downgrade_is_rejected_in_the_preview(stack: Stack) -> None:
    stack.set("kubernetesVersion", "1.34.9")
    run = stack.run("preview")

    assert run.code != 0
    assert "cannot be downgraded to 1.34.9" in run.text
    assert TRACEBACK not in run.text


def test_a_pause_defers_the_talos_and_kubernetes_upgrades(stack: Stack) -> None:
    stack.set("talosVersion", PREVIOUS_TALOS)
    stack.set("kubernetesVersion", DEFAULT_KUBERNETES_VERSION)
    stack.set("cilium.version", DEFAULT_CILIUM_VERSION)
    stack.set("rollout.pause", "true")
    before = node_events.last_order(stack.lab)
    text = stack.up().text

    for name in NODES:
        assert (
            diagnostics_of(text, "Node", stack.resource_of(name))
            == f"waits (rollout.pause): {TALOS_UPGRADE}"
        )
    assert diagnostics_of(text, "KubernetesVersion", "cluster-kubernetes-version").startswith(
        f"waits (rollout.pause): {KUBERNETES_UPGRADE}"
    )
    assert rebooted(stack, before) == []
    assert recorded_versions(stack) == running_versions(stack) == dict.fromkeys(NODES, OLD_TALOS)
    assert _kubelets(stack) == {f"v{OLD_KUBERNETES}"}
    # An upgrade that was only paused can be reverted.
    stack.set("kubernetesVersion", OLD_KUBERNETES)
    stack.ok("preview")
    stack.set("kubernetesVersion", DEFAULT_KUBERNETES_VERSION)


def test_only_canaries_are_upgraded(stack: Stack) -> None:
    stack.unset("rollout.pause")
    stack.set("rollout.canary[0]", CANARY)
    before = node_events.last_order(stack.lab)
    text = stack.up().text

    assert (
        diagnostics_of(text, "Node", stack.resource_of(CANARY))
        == f"{TALOS_UPGRADE} (drained and rebooted)"
    )
    for name in NODES:
        if name != CANARY:
            assert diagnostics_of(text, "Node", stack.resource_of(name)).startswith(
                f"waits (rollout.canary): Talos {OLD_TALOS} -> v1.14"
            )
    assert diagnostics_of(text, "KubernetesVersion", "cluster-kubernetes-version").startswith(
        f"waits (rollout.canary): {KUBERNETES_UPGRADE}"
    )
    assert touched(stack, before) == {CANARY}
    assert_one_at_a_time(stack, [CANARY], before)
    assert (
        recorded_versions(stack)
        == running_versions(stack)
        == {**dict.fromkeys(NODES, OLD_TALOS), CANARY: PREVIOUS_TALOS}
    )
    assert cordoned(stack) == []


def test_no_control_plane_is_touched_without_a_snapshot_in_the_bucket(
    stack: Stack, storage: ObjectStorage
) -> None:
    plain = {"endpoint": storage.endpoint, "bucket": "lost", "region": REGION}
    plain["accessKey"] = ACCESS_KEY
    secret = ("--secret", f"backup.bucket.secretKey={SECRET_KEY}")
    stack.set_all({f"backup.bucket.{key}": value for key, value in plain.items()}, *secret)
    # A whole pool as canaries.
    stack.set("rollout.canary[1]", "cp")
    before = node_events.last_order(stack.lab)
    run = stack.run("up", "--yes", "--skip-preview")

    assert run.code != 0
    assert "s3://lost/up/up-" in run.text
    assert "NoSuchBucket" in run.text
    assert "the change cannot start, because uploading" in run.text
    assert SECRET_KEY not in run.text
    assert TRACEBACK not in run.text
    assert touched(stack, before) == set()
    assert recorded_versions(stack) == {
        **dict.fromkeys(NODES, OLD_TALOS),
        CANARY: PREVIOUS_TALOS,
    }


@pytest.mark.usefixtures("authorities")
def test_an_image_that_is_not_found_leaves_the_node_as_it_was(stack: Stack) -> None:
    stack.ok("config", "set", "--path", "backup.bucket.bucket", "backups")
    stack.unset("rollout.canary")
    plan_fault(stack.lab, {"kind": "image_not_found", "server": SECOND, "count": 0})
    before = node_events.last_order(stack.lab)
    run = _failed_up(stack)

    assert f"{SECOND} keeps Talos {OLD_TALOS}" in run.text
    assert "not found" in run.text
    assert_one_at_a_time(stack, [FIRST], before)
    assert touched(stack, before) == {FIRST}
    assert recorded_versions(stack) == running_versions(stack) == STOPPED
    assert unfinished(stack) == [SECOND]
    assert cordoned(stack) == []


@only_in_soak
def test_a_node_that_rolls_back_its_upgrade_stays_in_service(stack: Stack) -> None:
    clear_faults(stack.lab)
    plan_fault(stack.lab, {"kind": "upgrade_falls_back", "server": SECOND, "count": 0})
    before = node_events.last_order(stack.lab)
    run = _failed_up(stack)

    back = f"did not boot Talos {PREVIOUS_TALOS} and has rolled back to {OLD_TALOS}"
    assert f"{SECOND} {back}" in run.text
    assert rebooted(stack, before) == [SECOND]
    assert touched(stack, before) == {SECOND}
    assert recorded_versions(stack) == running_versions(stack) == STOPPED
    assert unfinished(stack) == [SECOND]
    assert cordoned(stack) == []


def test_a_node_that_never_returns_stays_out_of_service_and_the_cluster_serves(
    stack: Stack,
) -> None:
    clear_faults(stack.lab)
    plan_fault(stack.lab, {"kind": "reboot_never_returns", "server": SECOND, "count": 1})
    # The timeout can be short, because the first node to be upgraded hangs anyway.
    stack.set("rollout.nodeTimeout", "15")
    before = node_events.last_order(stack.lab)
    with monitor_availability(stack, BUDGET) as availability:
        run = _failed_up(stack)

    assert f"{SECOND} to boot after 15 s" in run.text
    for remedy in ("hcloud server reset ", "oxide replace ", "rollout.skipNodes", "pulumi up"):
        assert remedy in run.text
    assert availability.shortages == []
    assert rebooted(stack, before) == [SECOND]
    assert touched(stack, before) == {SECOND}
    assert recorded_versions(stack) == STOPPED
    assert unfinished(stack) == [SECOND]
    assert cordoned(stack) == [SECOND]


def test_an_upgrade_keeps_quorum_when_a_dead_control_plane_is_skipped(stack: Stack) -> None:
    stack.set("rollout.skipNodes[0]", SECOND)
    before = node_events.last_order(stack.lab)
    run = _failed_up(stack)
    stack.unset("rollout.skipNodes")

    assert "etcd needs 2 of its 3 members for quorum, but only 1 would be healthy" in run.text
    assert f"rollout.skipNodes lists {SECOND}" in run.text
    assert touched(stack, before) == set()
    assert recorded_versions(stack) == STOPPED


def test_a_resumed_run_upgrades_talos_then_kubernetes_within_the_pdb(
    stack: Stack, authorities: object
) -> None:
    server = stack.cloud.servers.get_by_name(SECOND)
    assert server is not None
    server.reset().wait_until_finished()
    stack.set("rollout.nodeTimeout", "300")
    # The boot is so slow that Kubernetes taints the node until seconds after it is Ready. The next
    # node's pods need it.
    slow = {"kind": "slow_boot", "server": "up-worker-1", "seconds": GRACE + 10, "count": 1}
    plan_fault(stack.lab, slow)
    before = node_events.last_order(stack.lab)
    with monitor_availability(stack, BUDGET) as availability:
        text = stack.up().text

    assert "is not drained" not in text
    assert diagnostics_of(text, "Node", "cluster-cp-3").startswith(TALOS_UPGRADE)
    assert diagnostics_of(text, "KubernetesVersion", "cluster-kubernetes-version").startswith(
        KUBERNETES_UPGRADE
    )
    assert availability.successful_polls > 50
    assert availability.shortages == []
    # The reset has brought the second one up with the system that was installed before.
    assert_one_at_a_time(stack, REST, before)
    events = node_events.of_stack(stack, after=before)
    last = max(e.order for e in events if e.kind == "reboot-end")
    first = next(e.order for e in events if e.kind == "static-pod" and "restarts" in e.detail)
    assert last < first
    assert (
        recorded_versions(stack) == running_versions(stack) == dict.fromkeys(NODES, PREVIOUS_TALOS)
    )
    assert _kubelets(stack) == {f"v{DEFAULT_KUBERNETES_VERSION}"}
    # An upgrade recreates no CA.
    assert _authorities(stack) == authorities
    assert unfinished(stack) == []
    assert stack.consistent_nodes() == NODES
    assert stack.up().changes == {}


def test_the_upgrade_has_applied_the_manifests_without_pruning_or_printing_them(
    stack: Stack,
) -> None:
    assert_namespace_is_intact(stack)
    assert "# edited" not in stack.kubectl(*COREFILE)
    stack.kubectl("get", "secret", "inline")
    assert "updating manifests" in stack.log
    assert PASSWORD not in stack.log


def test_runs_that_upgrade_control_planes_keep_a_snapshot(
    stack: Stack, storage: ObjectStorage
) -> None:
    # The first snapshot is from the run whose upload the bucket rejected.
    _, *snapshots = sorted((stack.project / "etcd-snapshots").iterdir())

    for snapshot in snapshots:
        assert snapshot.stat().st_mode & 0o077 == 0
        assert snapshot.stat().st_size > 20_000
    assert storage.buckets["backups"] == {
        f"up/{snapshot.name}": snapshot.read_bytes() for snapshot in snapshots
    }


def test_the_key_of_the_bucket_is_nowhere_in_plain_text(stack: Stack) -> None:
    assert SECRET_KEY not in stack.log
    assert SECRET_KEY not in stack.state()
    assert SECRET_KEY in stack.state(plain=True)
    nodes = [row for row in stack.resources() if row["type"] == NODE]
    assert len(nodes) == len(NODES)
    assert not [
        row for row in nodes if "etcd_snapshot_bucket" in {**row["inputs"], **row["outputs"]}
    ]


@only_in_soak
def test_a_talos_minor_downgrade_keeps_every_etcd_member(stack: Stack) -> None:
    """soak_killed_talos_upgrade.py goes forward again."""
    control_planes = [name for name in NODES if "-cp-" in name]
    stack.set("rollout.canary[0]", "cp")
    stack.set("talosVersion", OLD_TALOS)
    assert " 3.7." in stack.talosctl("-n", "10.0.0.11", "etcd", "status")
    before = node_events.last_order(stack.lab)
    stack.up()

    assert_one_at_a_time(stack, control_planes, before)
    assert running_versions(stack) == {
        **dict.fromkeys(NODES, PREVIOUS_TALOS),
        **dict.fromkeys(control_planes, OLD_TALOS),
    }
    assert stack.ready_nodes() == NODES
    assert stack.members() == control_planes
    assert " 3.6." in stack.talosctl("-n", "10.0.0.11", "etcd", "status")


@only_in_soak
def test_the_advice_after_upgrades_by_hand_works(new_stack):
    stack = new_stack("byhand", controlPlanes="1", workers="0", kubernetesVersion=OLD_KUBERNETES)
    stack.up()
    (node,) = stack.outputs()["nodes"]
    endpoint = f"--endpoint=https://{node['publicAddress']}:6443"
    target = f"--to={DEFAULT_KUBERNETES_VERSION}"
    stack.talosctl("-n", node["privateAddress"], "upgrade-k8s", target, endpoint)

    advice = stack.oxide("diagnose").stdout
    stack.ok("refresh", "--yes", "--skip-preview")
    rejected = stack.run("preview")

    commands = re.findall(r"`pulumi ((?:config set|up) [^`]+)`", " ".join(advice.split()))[:2]
    assert rejected.code != 0
    assert f"`pulumi config set kubernetesVersion {DEFAULT_KUBERNETES_VERSION}`" in rejected.text
    setting, update = map(shlex.split, commands)
    stack.ok(*setting)
    stack.ok(*update, "--yes", "--skip-preview")
    assert stack.oxide("diagnose").returncode == 0
    assert stack.planned() == {}


def _failed_up(stack: Stack) -> Run:
    run = stack.run("up", "--yes", "--skip-preview")
    assert run.code != 0
    assert "The remaining nodes were not changed" in run.text
    assert TRACEBACK not in run.text
    return run


def _kubelets(stack: Stack) -> set[str]:
    return {node["status"]["nodeInfo"]["kubeletVersion"] for node in stack.nodes().values()}


def _authorities(stack: Stack) -> object:
    """All CAs and tokens, from the state and from each control plane's running config."""
    resources = json.loads(stack.state(plain=True))["deployment"]["resources"]
    (secrets,) = (r for r in resources if r["type"] == "talos:machine/secrets:Secrets")
    running = []
    for address in ("10.0.0.11", "10.0.0.12", "10.0.0.13"):
        shown = stack.talosctl("-n", address, "get", "machineconfig", "v1alpha1", "-o", "yaml")
        main = next(yaml.safe_load_all(yaml.safe_load(shown)["spec"]))
        running.append(
            {key: main["cluster"][key] for key in ("ca", "aggregatorCA", "id", "secret")}
        )
        running.append({"os": main["machine"]["ca"], "etcd": main["cluster"]["etcd"]["ca"]})
    return secrets["outputs"]["machineSecrets"], running
