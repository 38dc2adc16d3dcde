"""How `oxide verify` judges what pods, Talos and a bucket report. The lab runs the real pods."""

import json
import os
import signal
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from threading import Event

import pyrage
import pytest
from hcloud.load_balancers import LoadBalancerService, LoadBalancerTarget

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.clients.kubernetes.kubeconfig import credentials
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.cluster.backups.schedule import last_due
from oxide_components.commands.survey import verify_leftovers
from oxide_components.commands.survey.verify_leftovers import NAMESPACE_PATH
from oxide_components.commands.verify import billed
from oxide_components.commands.verify.checks import Check
from oxide_components.commands.verify.pods import Namespace
from oxide_components.common.process import progress
from tests.support.etcd_files import etcd_data, etcd_snapshot
from tests.support.fakes.commands.surveyed_cluster import NAMES
from tests.support.fakes.commands.verified_cluster import NO_RESPONSE, VerifiedCluster
from tests.support.fakes.kubernetes.stored_objects import APPS, StoredObjects
from tests.support.fakes.servers.object_storage import (
    ACCESS_KEY,
    SECRET_KEY,
    ObjectStorage,
    object_storage,
)
from tests.support.pod_security import missing_restrictions

ENCRYPTED = "apiVersion: v1alpha1\nkind: VolumeConfig\nname: STATE\nencryption: {provider: luks2}\n"
KEY = pyrage.x25519.Identity.generate()


@pytest.fixture
def demo(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Iterator[VerifiedCluster]:
    monkeypatch.setattr(progress, "_interrupted", Event())
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        yield VerifiedCluster(root, tmp_path, monkeypatch, capsys)


def _subjects(result: str) -> list[str]:
    return [line.partition(":")[0] for line in result.splitlines()[1:]]


def test_a_healthy_cluster_passes_only_the_checks_that_ran(demo: VerifiedCluster) -> None:
    code, text, errors = demo.verify_text()

    rows = {row[0]: row[1] for row in map(str.split, text.splitlines()[1 : len(Check) + 1])}
    skipped = ["encryption", "user-volumes", "backup", "backup-content", "volume", "load-balancer"]
    assert rows == {check: "skipped" if check in skipped else "passed" for check in Check}
    assert text.count(" UEFI ") == len(NAMES)
    assert text.endswith("Cluster demo: 10 passed, 0 failed, 6 skipped.\n")
    assert "deleting" not in text
    assert "Talos API" in errors
    assert code == 0
    assert not [path for path in demo.objects if path.startswith(NAMESPACE_PATH)]


@pytest.mark.parametrize("options", [(), ("--json",)])
def test_a_secret_is_masked_in_an_error_but_not_in_a_name(
    demo: VerifiedCluster, options: tuple[str, ...]
) -> None:
    demo.config["demo:password"] = {"secret": True, "value": "demo"}
    demo.probe = lambda _, name: "1 rejected demo" if name == "egress" else None

    _, text, _ = demo.verify_text(*options)

    assert text.count("[secret]") == text.count("rejected") > 0
    assert "demo-worker-1" in text


def test_a_skipped_probe_is_in_no_pod(demo: VerifiedCluster) -> None:
    demo.verify_text("--skip=egress,metadata")

    assert "nslookup" in json.dumps(demo.created)
    assert "169.254" not in json.dumps(demo.created)
    assert "nc -w" not in json.dumps(demo.created)


def test_an_unknown_check_is_a_usage_error(demo: VerifiedCluster) -> None:
    code, _, errors = demo.verify_text("--skip=dns,egres")

    assert code == 2
    assert "no check is named egres; use nodes, image, " in errors


@pytest.mark.parametrize(
    ("broken", "subjects"),
    [
        (lambda node, peer: "demo-cp-3" in (node, peer), ["demo-cp-3"]),
        (lambda node, _: node == "demo-cp-1", ["demo-cp-1"]),
        (lambda _, peer: peer == "demo-worker-2", ["demo-worker-2"]),
        (lambda *link: link == ("demo-cp-1", "demo-cp-2"), ["demo-cp-1 and demo-cp-2"]),
        (lambda *_: True, NAMES),
    ],
)
def test_dropped_large_packets_are_located(
    demo: VerifiedCluster, broken: object, subjects: list[str]
) -> None:
    demo.probe = lambda node, name: (
        NO_RESPONSE if name.startswith("large.") and broken(node, name[6:]) else None
    )

    results = demo.verify("pod-network", "metadata")

    assert _subjects(results["pod-network"]) == subjects
    assert "carries small packets but drops full-size ones" in results["pod-network"]
    assert results["metadata"].startswith("skipped: could not be completed")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("probe", "answer", "check", "text"),
    [
        ("demo-cp-2", NO_RESPONSE, "pod-network", "does not carry traffic"),
        ("large.demo-cp-2", "0 abc  -", "pod-network", "corrupted"),
        ("dns", "1", "dns", "demo-cp-1: pods cannot resolve"),
        ("service", "1 wget: refused", "service", "demo-cp-1: pods cannot reach a Service: wget"),
        ("egress", "1", "egress", "demo-cp-1: pods cannot reach registry.k8s.io:443"),
        ("metadata", "0", "metadata", "demo-cp-1: pods can reach the metadata"),
        ("metadata", "1 wget: server returned error: 404", "metadata", "pods can reach"),
    ],
)
def test_a_failed_probe_fails_its_check(
    demo: VerifiedCluster, probe: str, answer: str, check: str, text: str
) -> None:
    coredns = {"metadata": {"name": "coredns"}, "spec": {"replicas": 2}}
    demo.kubernetes.add(f"{APPS}/deployments", coredns)
    demo.probe = lambda *request: answer if request == ("demo-cp-1", probe) else None

    result = demo.verify("pod-network", check)[check]

    assert result.startswith("failed: ")
    assert text in result


def test_the_metadata_check_passes_only_with_evidence(demo: VerifiedCluster) -> None:
    assert demo.verify("metadata") == {"metadata": "skipped: needs the check pod-network"}

    demo.probe = lambda _, name: "127 sh: wget: not found" if name == "metadata" else None
    assert "was not sent: sh: wget: not found" in demo.verify("pod-network", "metadata")["metadata"]


def test_a_pod_without_results_leaves_its_checks_incomplete(demo: VerifiedCluster) -> None:
    demo.states["client-demo-cp-2"] = {"terminated": {"exitCode": 0}}

    for result in demo.verify("pod-network", "dns", "service", "egress").values():
        assert result.startswith("skipped: could not be completed: demo-cp-2\n")


def test_an_ip_address_that_the_registry_blocks_is_reported(demo: VerifiedCluster) -> None:
    error = "HEAD request to https://registry.k8s.io/v2/busybox/manifests/1: 403 Forbidden"
    demo.states["server-demo-worker-1"] = {"waiting": {"reason": "ErrImagePull", "message": error}}

    results = demo.verify("image", "dns", options=("--stack=prod",))

    assert "demo-worker-1: registry.k8s.io blocks its IP address 127." in results["image"]
    assert "oxide replace --stack prod demo-worker-1 --new-address`" in results["image"]
    assert results["dns"].startswith("skipped: could not be completed: demo-worker-1\n")


def test_nodes_that_are_missing_or_not_ready_fail(demo: VerifiedCluster) -> None:
    del demo.objects["/api/v1/nodes/demo-worker-2"]
    demo.node("demo-cp-2")["status"]["conditions"][0] |= {"status": "False", "message": "down"}

    results = demo.verify("nodes", "image")

    assert _subjects(results["nodes"]) == ["demo-cp-2", "demo-worker-2"]
    assert results["image"].startswith("skipped: ")


def test_a_kubelet_without_logs_fails(demo: VerifiedCluster) -> None:
    demo.without_logs = {"server-demo-cp-3"}

    assert "demo-cp-3: does not serve logs: remote error: tls" in demo.verify("logs")["logs"]


def test_malformed_yaml_from_talos_leaves_a_check_incomplete(
    demo: VerifiedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(TalosNode, "ask", lambda *_, **__: "spec: [planted")

    for result in demo.verify("time", "mtu").values():
        assert result.startswith("skipped: could not be completed")
        assert "demo-cp-1 did not return its " in result


def test_a_bad_clock_mtu_or_volume_is_reported_for_its_node(demo: VerifiedCluster) -> None:
    checks = ("time", "mtu", "encryption", "user-volumes")
    for name in ("demo-cp-1", "demo-cp-2"):
        demo.resource("Node", name)["inputs"]["machine_configuration"] = ENCRYPTED
        demo.machine(name)["volumestatus"]["STATE"]["encryptionProvider"] = "luks2"
    volumes = demo.machine("demo-worker-2")["volumestatus"]
    volumes["u-data"] = {"phase": "ready"}
    assert demo.verify(*checks[2:]) == {
        "encryption": "passed: the system disks use LUKS2 on 2 of 5 nodes",
        "user-volumes": "passed: the user volumes are ready on 1 of 5 nodes",
    }

    demo.machine("demo-cp-1")["timestatus"]["node"]["synced"] = False
    del demo.machine("demo-cp-2")["volumestatus"]["STATE"]["encryptionProvider"]
    demo.machine("demo-worker-1")["links"]["eth1"]["mtu"] = 1500
    volumes["u-data"]["phase"] = "waiting"
    results = demo.verify(*checks)

    assert "demo-cp-1: its clock is not synchronized" in results["time"]
    assert "TCP to port 4460 (NTS) and UDP to port 123" in results["time"]
    assert "demo-cp-2: its partition STATE is not encrypted" in results["encryption"]
    assert "demo-worker-1: its private link eth1 has the MTU 1500, not 1450" in results["mtu"]
    assert "demo-worker-2: its user volume data is waiting" in results["user-volumes"]
    assert [len(_subjects(result)) for result in results.values()] == [1, 1, 1, 1]


def test_an_unreachable_node_or_disabled_time_sync_skips_the_check(demo: VerifiedCluster) -> None:
    for machine in demo.talos.values():
        machine["timestatus"]["node"]["syncDisabled"] = True
    assert demo.verify("time") == {"time": "skipped: time sync is disabled"}

    demo.machine("demo-cp-3")["refuses"] = True
    assert demo.verify("mtu")["mtu"].startswith("skipped: could not be completed: demo-cp-3\n")


@pytest.fixture
def storage(demo: VerifiedCluster) -> Iterator[ObjectStorage]:
    with object_storage("backups") as server:
        keys = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
        demo.schedule_backups(server.endpoint, "2020-01-01T00:00:00Z", **keys)
        yield server


def _store(storage: ObjectStorage, data: bytes, days: int = 0, lost_bytes: int = 0) -> None:
    content = pyrage.encrypt(data, [KEY.to_public()])
    name = f"demo/demo-{datetime.now(UTC) - timedelta(days=days):%Y-%m-%dT%H:%M:%SZ}.snap.age"
    storage.put("backups", name, content[: len(content) - lost_bytes])


def _with_authority(config: str) -> bytes:
    return etcd_data() + credentials(config).certificate_authority.ljust(4096)


def _backups(demo: VerifiedCluster, folder: Path, key: object = KEY) -> list[str]:
    (folder / "key").write_text(str(key))
    return list(
        demo.verify("backup", "backup-content", options=(f"--age-key={folder}/key",)).values()
    )


def test_a_good_backup_passes(
    demo: VerifiedCluster, storage: ObjectStorage, tmp_path: Path
) -> None:
    _store(storage, _with_authority(demo.outputs["kubeconfig"]))
    _store(storage, b"uploaded later, but older", days=3)

    assert [result[:7] for result in _backups(demo, tmp_path)] == ["passed:", "passed:"]
    assert demo.verify("backup-content") == {"backup-content": "skipped: needs --age-key"}
    assert "for another key" in _backups(demo, tmp_path, pyrage.x25519.Identity.generate())[1]


@pytest.mark.parametrize(
    ("data", "lost_bytes", "problem"),
    [
        (etcd_snapshot(), 100, ".snap.age: is truncated or corrupt, so it cannot be decrypted"),
        (etcd_snapshot()[:-100], 0, ".snap.age: is truncated ->"),
        (etcd_snapshot(), 0, "before a CA rotation"),
    ],
    ids=["upload", "snapshot", "rotated"],
)
def test_a_bad_backup_fails(
    demo: VerifiedCluster,
    storage: ObjectStorage,
    tmp_path: Path,
    data: bytes,
    lost_bytes: int,
    problem: str,
) -> None:
    _store(storage, data, lost_bytes=lost_bytes)

    recent, content = _backups(demo, tmp_path)

    assert recent.startswith("passed: ")
    assert content.startswith("failed: ")
    assert problem in content


def test_an_old_or_missing_backup_fails(demo: VerifiedCluster, storage: ObjectStorage) -> None:
    storage.put("backups", f"demo/demo-{datetime.now(UTC):%Y%m%dT%H%M%SZ}.db.age", b"an upgrade's")
    assert "the bucket has no scheduled backup" in demo.verify("backup")["backup"]

    _store(storage, etcd_snapshot(), days=2)
    assert "backups: the newest is too old" in demo.verify("backup")["backup"]


def test_a_new_schedule_or_an_unreadable_bucket_skips_the_backup_check(
    demo: VerifiedCluster, storage: ObjectStorage
) -> None:
    keys = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
    demo.schedule_backups(storage.endpoint, datetime.now(UTC).isoformat(), **keys)
    assert demo.verify("backup") == {"backup": "skipped: the first backup is not due yet"}

    storage.secret_key = "another"
    assert demo.verify("backup")["backup"].startswith("skipped: could not be completed")


@pytest.mark.parametrize(
    ("schedule", "due"),
    [
        ("0 3 * * *", "2026-12-28T03:00"),
        ("*/20 * * * *", "2026-12-29T02:40"),
        ("5/30 1-2 * * *", "2026-12-29T02:35"),
        ("0 0 * * 0", "2026-12-27T00:00"),
        ("0 0 15 * 5", "2026-12-25T00:00"),
        ("0 0 29 2 *", "2024-02-29T00:00"),
        ("0 0 30 2 *", None),
    ],
)
def test_the_last_due_time_follows_the_cron_schedule(schedule: str, due: str | None) -> None:
    due_time = last_due(schedule, datetime(2026, 12, 29, 2, 59, tzinfo=UTC))

    assert (due_time and f"{due_time:%Y-%m-%dT%H:%M}") == due


def test_the_volume_check_writes_and_reads_on_two_nodes_of_one_location(
    demo: VerifiedCluster,
) -> None:
    assert demo.verify("volume") == {"volume": "skipped: needs --billed"}
    assert "not one of addons.csi" in demo.verify("volume", options=("--billed",))["volume"]

    demo.enable_addons()
    demo.node("demo-worker-1")["metadata"]["labels"]["csi.hetzner.cloud/location"] = "hel1"
    assert demo.verify("volume", options=("--billed",)) == {
        "volume": "passed: written on demo-worker-2, and read on demo-cp-3"
    }

    demo.states["read-demo-cp-3"] = {"terminated": {"exitCode": 0, "message": "other"}}
    assert "reads other data" in demo.verify("volume", options=("--billed",))["volume"]

    demo.states["write-demo-worker-2"] = {"terminated": {"exitCode": 1, "message": "read-only"}}
    result = demo.verify("volume", options=("--billed",))["volume"]
    assert "demo-worker-2: cannot write a volume: exit code 1: read-only" in result


def test_a_load_balancer_needs_healthy_targets(
    demo: VerifiedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    def provision(name: str) -> None:
        if name == "load-balancer":
            balancer = demo.add_balancer("oxide-verify-demo-7")
            balancer.add_service(LoadBalancerService("tcp", 80, 30000))
            server = demo.cloud.servers.get_by_name("demo-worker-1")
            balancer.add_target(LoadBalancerTarget("server", server))

    monkeypatch.setattr(billed, "TIMEOUT", 0)
    demo.enable_addons()
    assert demo.verify("load-balancer", options=("--billed",))["load-balancer"][:7] == "passed:"

    demo.on_create = provision
    result = demo.verify("load-balancer", options=("--billed",))["load-balancer"]

    assert "load balancer: has unhealthy targets: demo-worker-1 ->" in result
    assert demo.cloud.load_balancers.get_all() == []


def test_ctrl_c_deletes_the_verify_namespace(demo: VerifiedCluster) -> None:
    def interrupt(name: str) -> None:
        if name == "client-demo-cp-2":
            os.kill(os.getpid(), signal.SIGINT)

    demo.on_create = interrupt

    assert demo.verify_text()[:2] == (130, "")
    assert demo.created[-1]["metadata"]["name"] == "client-demo-cp-2"
    assert NAMESPACE_PATH not in demo.objects


def test_verify_deletes_only_its_own_leftovers(demo: VerifiedCluster) -> None:
    demo.add_volume("own", "oxide-verify")
    demo.add_volume("of-a-user", "default")
    demo.add_volume("of-a-namesake", "oxide-verify", network="8")
    demo.add_balancer("oxide-verify-demo-7")
    demo.add_balancer("oxide-verify-demo-8")

    demo.verify()

    assert [volume.name for volume in demo.cloud.volumes.get_all()] == [
        "of-a-user",
        "of-a-namesake",
    ]
    assert [balancer.name for balancer in demo.cloud.load_balancers.get_all()] == [
        "oxide-verify-demo-8"
    ]


def test_a_cleanup_timeout_lists_the_billed_leftovers(
    demo: VerifiedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(verify_leftovers, "TIMEOUT", 0)
    demo.add_volume("pvc-1", "oxide-verify")
    claim = {"namespace": "oxide-verify", "name": "oxide-verify"}
    spec = {"claimRef": claim, "persistentVolumeReclaimPolicy": "Delete"}
    demo.kubernetes.add("/api/v1/persistentvolumes", {"metadata": {"name": "pvc-1"}, "spec": spec})

    code, _, errors = demo.verify_text()

    assert code == 1
    assert "PersistentVolume pvc-1, volume pvc-1 (billed). Run `" in errors


def test_a_users_namespace_is_left_alone(demo: VerifiedCluster) -> None:
    demo.kubernetes.add("/api/v1/namespaces", {"metadata": {"name": "oxide-verify"}})

    code, _, errors = demo.verify_text()

    assert code == 1
    assert "the namespace oxide-verify exists, but Oxide has not created it" in errors
    assert NAMESPACE_PATH in demo.objects


def test_diagnose_warns_of_leftovers(demo: VerifiedCluster) -> None:
    assert "oxide verify" not in demo.findings()

    namespace = {"metadata": {"name": "oxide-verify", "labels": {verify_leftovers.LABEL: "true"}}}
    demo.kubernetes.add("/api/v1/namespaces", namespace)
    demo.add_volume("pvc-1", "oxide-verify")
    warning = demo.findings("--stack=prod")["oxide verify"]

    assert warning.startswith("warning: ")
    assert "namespace oxide-verify, volume pvc-1 (billed) -> " in warning
    assert "oxide verify --stack prod`" in warning


def test_the_cleanup_keeps_a_namespace_without_oxides_label(demo: VerifiedCluster) -> None:
    def take_over(_name: str) -> None:
        if NAMESPACE_PATH in demo.objects:
            demo.objects[NAMESPACE_PATH]["metadata"]["labels"] = {}

    demo.on_create = take_over

    demo.verify_text()

    assert NAMESPACE_PATH in demo.objects


@pytest.mark.parametrize(("namespace", "name"), [("shop", "oxide-verify"), ("oxide-verify", "db")])
def test_the_reclaim_policy_of_another_claims_volume_is_not_changed(
    demo: VerifiedCluster, namespace: str, name: str
) -> None:
    """The fake API fails on any PATCH."""
    claim = {"namespace": namespace, "name": name}
    spec = {"claimRef": claim, "persistentVolumeReclaimPolicy": "Retain"}
    demo.kubernetes.add("/api/v1/persistentvolumes", {"metadata": {"name": "pv"}, "spec": spec})

    assert demo.verify("time")["time"].startswith("passed")


def test_the_volume_check_deletes_no_pod_of_another_namespace(demo: VerifiedCluster) -> None:
    pods = "/api/v1/namespaces/default/pods"
    demo.kubernetes.add(pods, {"metadata": {"name": "write-demo-worker-2"}})
    demo.enable_addons()

    assert "written on demo-worker-2" in demo.verify("volume", options=("--billed",))["volume"]
    assert f"{pods}/write-demo-worker-2" in demo.objects


def test_a_test_pod_is_unprivileged_and_has_no_token() -> None:
    store = StoredObjects()

    Namespace(store.client(), "busybox").start("client", "demo-worker-1", "true")

    (pod,) = store.named(f"{NAMESPACE_PATH}/pods").values()
    assert missing_restrictions(pod["spec"]) == []
    assert pod["spec"]["automountServiceAccountToken"] is False
    labels = store.objects[NAMESPACE_PATH]["metadata"]["labels"]
    assert labels["pod-security.kubernetes.io/enforce"] == "restricted"


def test_verify_overrides_the_retention_of_its_own_volume_only(demo, monkeypatch):
    monkeypatch.setattr(verify_leftovers, "TIMEOUT", 0)
    volumes = "/api/v1/persistentvolumes"
    claims = {
        "own": {"namespace": "oxide-verify", "name": "oxide-verify"},
        "same-name": {"namespace": "shop", "name": "oxide-verify"},
        "same-namespace": {"namespace": "oxide-verify", "name": "data"},
        "unbound": None,
    }
    for name, claim in claims.items():
        spec = {"claimRef": claim, "persistentVolumeReclaimPolicy": "Retain"}
        demo.kubernetes.add(volumes, {"metadata": {"name": name}, "spec": spec})

    demo.verify_text()

    policies = {
        name: volume["spec"]["persistentVolumeReclaimPolicy"]
        for name, volume in demo.kubernetes.named(volumes).items()
    }
    assert policies == dict.fromkeys(claims, "Retain") | {"own": "Delete"}


def test_verify_detaches_only_its_own_volume(demo):
    demo.add_volume("own", "oxide-verify")
    demo.add_volume("of-a-user", "default")
    server = demo.cloud.servers.get_by_name("demo-worker-1")
    for volume in demo.cloud.volumes.get_all():
        volume.attach(server).wait_until_finished()

    demo.verify()

    (volume,) = demo.cloud.volumes.get_all()
    assert (volume.name, volume.server.id) == ("of-a-user", server.id)
