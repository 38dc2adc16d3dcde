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
    DEFAULT_TALOS_VERSION,
)
from tests.lab.helpers import node_events
from tests.lab.helpers.availability import SPARE_POOL, run_application, watched
from tests.lab.helpers.chart_repository import chart_repository
from tests.lab.helpers.cilium_agents import gateway_manifest
from tests.lab.helpers.inline_manifests import (
    NAMESPACE_PATCH,
    assert_namespace_is_intact,
    manifest_patch,
    remove_namespace_patch,
)
from tests.lab.helpers.stacks import NODE, TRACEBACK, Run, Stack
from tests.lab.helpers.upgrade_results import (
    assert_one_at_a_time,
    cordoned,
    rebooted,
    recorded,
    running,
    said,
    touched,
    unfinished,
)
from tests.support.object_storage import (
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
TALOS_MOVES = f"Talos {OLD_TALOS} -> {DEFAULT_TALOS_VERSION}"
KUBERNETES_MOVES = f"Kubernetes {OLD_KUBERNETES} -> {DEFAULT_KUBERNETES_VERSION}"
STOPPED = dict.fromkeys([CANARY, FIRST], DEFAULT_TALOS_VERSION) | dict.fromkeys(
    [SECOND, *REST], OLD_TALOS
)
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
def up(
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
def authorities(up: Stack) -> object:
    """All certificate authorities and tokens before the first control plane is upgraded."""
    return _authorities(up)


def test_removing_an_inline_manifest_keeps_its_namespace(up: Stack) -> None:
    remove_namespace_patch(up, "talos.patches.controlPlanes[1]")
    # talosctl creates it again during the upgrade, and prints it.
    up.kubectl("delete", "secret", "inline")


def test_the_preview_of_an_upgrade_warns_of_manual_changes_to_coredns(up: Stack) -> None:
    up.set("kubernetesVersion", "1.35.5")
    assert "CoreDNS" not in up.ok("preview").text

    edited = {"data": {"Corefile": f"{up.kubectl(*COREFILE)}# edited\n"}}
    up.kubectl("-n", "kube-system", "patch", "configmap", "coredns", "-p", json.dumps(edited))
    up.kubectl("-n", "kube-system", "scale", "deployment", "coredns", "--replicas=3")

    assert "resets your changes to CoreDNS (Corefile and replicas)" in up.ok("preview").text


def test_a_step_back_of_kubernetes_is_rejected_in_the_preview(up: Stack) -> None:
    up.set("kubernetesVersion", "1.34.9")
    run = up.run("preview")

    assert run.code != 0
    assert "cannot be downgraded to 1.34.9" in run.text
    assert TRACEBACK not in run.text


def test_a_pause_lets_every_upgrade_wait(up: Stack) -> None:
    up.set("talosVersion", DEFAULT_TALOS_VERSION)
    up.set("kubernetesVersion", DEFAULT_KUBERNETES_VERSION)
    up.set("cilium.version", DEFAULT_CILIUM_VERSION)
    up.set("rollout.pause", "true")
    before = node_events.last_order(up.lab)
    text = up.up().text

    for name in NODES:
        assert said(text, "Node", up.resource_of(name)) == f"waits (rollout.pause): {TALOS_MOVES}"
    assert said(text, "KubernetesVersion", "cluster-kubernetes-version").startswith(
        f"waits (rollout.pause): {KUBERNETES_MOVES}"
    )
    assert rebooted(up, before) == []
    assert recorded(up) == running(up) == dict.fromkeys(NODES, OLD_TALOS)
    assert _kubelets(up) == {f"v{OLD_KUBERNETES}"}
    # An upgrade that was only paused can be reverted.
    up.set("kubernetesVersion", OLD_KUBERNETES)
    up.ok("preview")
    up.set("kubernetesVersion", DEFAULT_KUBERNETES_VERSION)


def test_canaries_move_and_the_others_wait(up: Stack) -> None:
    up.unset("rollout.pause")
    up.set("rollout.canary[0]", CANARY)
    before = node_events.last_order(up.lab)
    text = up.up().text

    assert said(text, "Node", up.resource_of(CANARY)) == f"{TALOS_MOVES} (drained and rebooted)"
    for name in NODES:
        if name != CANARY:
            assert said(text, "Node", up.resource_of(name)).startswith(
                f"waits (rollout.canary): Talos {OLD_TALOS} -> v1.14"
            )
    assert said(text, "KubernetesVersion", "cluster-kubernetes-version").startswith(
        f"waits (rollout.canary): {KUBERNETES_MOVES}"
    )
    assert touched(up, before) == {CANARY}
    assert_one_at_a_time(up, [CANARY], before)
    assert (
        recorded(up)
        == running(up)
        == {**dict.fromkeys(NODES, OLD_TALOS), CANARY: DEFAULT_TALOS_VERSION}
    )
    assert cordoned(up) == []


def test_no_control_plane_is_touched_without_a_snapshot_in_the_bucket(
    up: Stack, storage: ObjectStorage
) -> None:
    plain = {"endpoint": storage.endpoint, "bucket": "lost", "region": REGION}
    plain["accessKey"] = ACCESS_KEY
    secret = ("--secret", f"backup.bucket.secretKey={SECRET_KEY}")
    up.set_all({f"backup.bucket.{key}": value for key, value in plain.items()}, *secret)
    # A whole pool as canaries.
    up.set("rollout.canary[1]", "cp")
    before = node_events.last_order(up.lab)
    run = up.run("up", "--yes", "--skip-preview")

    assert run.code != 0
    assert "s3://lost/up/up-" in run.text
    assert "NoSuchBucket" in run.text
    assert "the change cannot start, because uploading" in run.text
    assert SECRET_KEY not in run.text
    assert TRACEBACK not in run.text
    assert touched(up, before) == set()
    assert recorded(up) == {**dict.fromkeys(NODES, OLD_TALOS), CANARY: DEFAULT_TALOS_VERSION}


@pytest.mark.usefixtures("authorities")
def test_an_image_that_is_not_found_leaves_the_node_as_it_was(up: Stack) -> None:
    up.ok("config", "set", "--path", "backup.bucket.bucket", "backups")
    up.unset("rollout.canary")
    plan_fault(up.lab, {"kind": "image_not_found", "server": SECOND, "count": 0})
    before = node_events.last_order(up.lab)
    run = _failed(up)

    assert f"{SECOND} keeps Talos {OLD_TALOS}" in run.text
    assert "not found" in run.text
    assert_one_at_a_time(up, [FIRST], before)
    assert touched(up, before) == {FIRST}
    assert recorded(up) == running(up) == STOPPED
    assert unfinished(up) == [SECOND]
    assert cordoned(up) == []


@only_in_soak
def test_a_system_that_falls_back_leaves_the_node_in_service(up: Stack) -> None:
    clear_faults(up.lab)
    plan_fault(up.lab, {"kind": "upgrade_falls_back", "server": SECOND, "count": 0})
    before = node_events.last_order(up.lab)
    run = _failed(up)

    back = f"did not boot Talos {DEFAULT_TALOS_VERSION} and has rolled back to {OLD_TALOS}"
    assert f"{SECOND} {back}" in run.text
    assert rebooted(up, before) == [SECOND]
    assert touched(up, before) == {SECOND}
    assert recorded(up) == running(up) == STOPPED
    assert unfinished(up) == [SECOND]
    assert cordoned(up) == []


def test_a_node_that_never_returns_stays_out_of_service_and_the_cluster_serves(up: Stack) -> None:
    clear_faults(up.lab)
    plan_fault(up.lab, {"kind": "reboot_never_returns", "server": SECOND, "count": 1})
    # The timeout can be short, because the first node to be upgraded hangs anyway.
    up.set("rollout.nodeTimeout", "15")
    before = node_events.last_order(up.lab)
    with watched(up, BUDGET) as seen:
        run = _failed(up)

    assert f"{SECOND} to boot after 15 s" in run.text
    for way in ("hcloud server reset ", "oxide replace ", "rollout.skipNodes", "pulumi up"):
        assert way in run.text
    assert seen.shortages == []
    assert rebooted(up, before) == [SECOND]
    assert touched(up, before) == {SECOND}
    assert recorded(up) == STOPPED
    assert unfinished(up) == [SECOND]
    assert cordoned(up) == [SECOND]


def test_beside_a_dead_control_plane_that_is_skipped_no_other_goes_down(up: Stack) -> None:
    up.set("rollout.skipNodes[0]", SECOND)
    before = node_events.last_order(up.lab)
    run = _failed(up)
    up.unset("rollout.skipNodes")

    assert "etcd needs 2 of its 3 members for quorum, but only 1 would be healthy" in run.text
    assert f"rollout.skipNodes lists {SECOND}" in run.text
    assert touched(up, before) == set()
    assert recorded(up) == STOPPED


def test_after_the_repair_talos_and_then_kubernetes_move_in_one_run_while_the_application_serves(
    up: Stack, authorities: object
) -> None:
    server = up.cloud.servers.get_by_name(SECOND)
    assert server is not None
    server.reset().wait_until_finished()
    up.set("rollout.nodeTimeout", "300")
    # The boot is so slow that Kubernetes taints the node until seconds after it is Ready. The next
    # node's pods need it.
    slow = {"kind": "slow_boot", "server": "up-worker-1", "seconds": GRACE + 10, "count": 1}
    plan_fault(up.lab, slow)
    before = node_events.last_order(up.lab)
    with watched(up, BUDGET) as seen:
        text = up.up().text

    assert "is not drained" not in text
    assert said(text, "Node", "cluster-cp-3").startswith(TALOS_MOVES)
    assert said(text, "KubernetesVersion", "cluster-kubernetes-version").startswith(
        KUBERNETES_MOVES
    )
    assert seen.answers > 50
    assert seen.shortages == []
    # The reset has brought the second one up with the system that was installed before.
    assert_one_at_a_time(up, REST, before)
    events = node_events.of_stack(up, after=before)
    last = max(e.order for e in events if e.kind == "reboot-end")
    first = next(e.order for e in events if e.kind == "static-pod" and "restarts" in e.detail)
    assert last < first
    assert recorded(up) == running(up) == dict.fromkeys(NODES, DEFAULT_TALOS_VERSION)
    assert _kubelets(up) == {f"v{DEFAULT_KUBERNETES_VERSION}"}
    # An upgrade recreates no CA.
    assert _authorities(up) == authorities
    assert unfinished(up) == []
    assert up.agreed() == NODES
    assert up.up().changes == {}


def test_the_upgrade_has_applied_the_manifests_without_pruning_or_printing_them(up: Stack) -> None:
    assert_namespace_is_intact(up)
    assert "# edited" not in up.kubectl(*COREFILE)
    up.kubectl("get", "secret", "inline")
    assert "updating manifests" in up.log
    assert PASSWORD not in up.log


def test_runs_that_upgrade_control_planes_keep_a_snapshot(
    up: Stack, storage: ObjectStorage
) -> None:
    # The first snapshot is from the run whose upload the bucket rejected.
    _, *snapshots = sorted((up.project / "etcd-snapshots").iterdir())

    for snapshot in snapshots:
        assert snapshot.stat().st_mode & 0o077 == 0
        assert snapshot.stat().st_size > 20_000
    assert storage.buckets["backups"] == {f"up/{one.name}": one.read_bytes() for one in snapshots}


def test_the_key_of_the_bucket_is_nowhere_in_plain_text(up: Stack) -> None:
    assert SECRET_KEY not in up.log
    assert SECRET_KEY not in up.state()
    assert SECRET_KEY in up.state(plain=True)
    nodes = [row for row in up.resources() if row["type"] == NODE]
    assert len(nodes) == len(NODES)
    assert not [
        row for row in nodes if "etcd_snapshot_bucket" in {**row["inputs"], **row["outputs"]}
    ]


def test_talos_goes_back_to_the_minor_before_without_losing_a_member(up: Stack) -> None:
    """soak_killed_talos_upgrade.py goes forward again."""
    control_planes = [name for name in NODES if "-cp-" in name]
    up.set("rollout.canary[0]", "cp")
    up.set("talosVersion", OLD_TALOS)
    assert " 3.7." in up.talosctl("-n", "10.0.0.11", "etcd", "status")
    before = node_events.last_order(up.lab)
    up.up()

    assert_one_at_a_time(up, control_planes, before)
    assert running(up) == {
        **dict.fromkeys(NODES, DEFAULT_TALOS_VERSION),
        **dict.fromkeys(control_planes, OLD_TALOS),
    }
    assert up.ready_nodes() == NODES
    assert up.members() == control_planes
    assert " 3.6." in up.talosctl("-n", "10.0.0.11", "etcd", "status")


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


def _failed(stack: Stack) -> Run:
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
