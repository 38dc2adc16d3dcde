"""
The restore drill, with the commands of docs/restore.md as printed.

The tests build on each other.
"""

import base64
import json
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import pyrage
import pytest

from lab.node_events import last_order
from oxide_components.settings.etcd_snapshots import is_copied, snapshot_problem
from tests.lab.helpers.addons import deploy_web, enable_addons
from tests.lab.helpers.availability import APPLICATION, deployment
from tests.lab.helpers.documented_restore import (
    SNAPSHOT,
    restore_commands,
    run_documented,
    take_snapshot,
)
from tests.lab.helpers.restore_reader import RECONNECTED, VERIFIED, Reader
from tests.lab.helpers.stacks import HEALTHY, TRACEBACK, Stack
from tests.lab.helpers.upgrade_results import touched
from tests.support.fakes.servers.object_storage import (
    ACCESS_KEY,
    REGION,
    SECRET_KEY,
    ObjectStorage,
    object_storage,
)

CONTROL_PLANES = {"restore-cp-1", "restore-cp-2", "restore-cp-3"}
WORKER = "restore-worker-1"
KEY = pyrage.x25519.Identity.generate()


@dataclass(frozen=True)
class Fingerprint:
    """The values that identify a cluster and its nodes."""

    servers: dict[str, int]
    """Ids at Hetzner."""
    boots: dict[str, str]
    """The boot IDs that the kubelets report."""
    secrets: object
    """Machine secrets with all certificate authorities."""


@pytest.fixture(scope="module")
def storage() -> Iterator[ObjectStorage]:
    """An object storage with a bucket."""
    with object_storage("backups") as server:
        yield server


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    """A protected cluster with objects, its snapshot, and an object that is newer than that."""
    stack = new_stack("restore", controlPlanes="3", workers="1", deletionProtection="true")
    enable_addons(stack, "csi")
    stack.up()
    stack.kubectl("create", "configmap", "kept", "--from-literal=text=before")
    stack.kubectl("create", "secret", "generic", "kept", "--from-literal=text=before")
    stack.apply(deployment(2))
    _wait_for_application(stack)
    take_snapshot(stack)
    stack.kubectl("create", "configmap", "lost", "--from-literal=text=after")
    return stack


@pytest.fixture(scope="module")
def before(stack: Stack) -> Fingerprint:
    """The cluster before it lost anything."""
    return _fingerprint(stack)


def test_a_damaged_snapshot_is_rejected_before_anything_is_touched(
    stack: Stack, before: Fingerprint
) -> None:
    damaged = bytearray((stack.project / SNAPSHOT).read_bytes())
    damaged[len(damaged) // 2] ^= 1
    (stack.project / "damaged.db").write_bytes(damaged)
    stack.set("backup.restoreFrom", "./damaged.db")
    run = stack.run("up", "--yes")

    assert run.code != 0
    assert (
        "oxide:backup.restoreFrom: ./damaged.db is corrupt: its checksum does not match; "
        in run.text
    )
    assert "talosctl etcd snapshot" in run.text
    assert VERIFIED not in run.text
    assert TRACEBACK not in run.text
    assert _fingerprint(stack) == before


def test_restore_from_does_not_change_a_running_cluster(stack: Stack, before: Fingerprint) -> None:
    stack.set("backup.restoreFrom", SNAPSHOT)
    run = stack.run("up", "--yes")

    assert run.code != 0
    assert "nothing was restored from ./etcd.db, because restore-cp-1 still has etcd" in run.text
    assert "pulumi config rm --path backup.restoreFrom" in run.text
    assert VERIFIED in run.text
    assert "lost" in _config_maps(stack)
    assert _fingerprint(stack) == before
    stack.unset("backup.restoreFrom")


def test_scheduled_backups_can_be_enabled_on_a_running_cluster(
    stack: Stack, before: Fingerprint, storage: ObjectStorage
) -> None:
    _set_bucket(stack, storage)
    # The Helm value is for a later test, because the snapshot lacks it.
    stack.set_all({"backup.schedule": "0 3 * * *", "cilium.values.policyEnforcementMode": "always"})
    stack.up()
    _back_up(stack, "first", "condition=complete")

    ((key, content),) = storage.buckets["backups"].items()
    assert re.fullmatch(r"restore/restore-\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ\.snap\.age", key)
    assert content.startswith(b"age-encryption.org/v1\n")
    assert _fingerprint(stack) == before
    assert SECRET_KEY not in stack.log
    assert SECRET_KEY not in stack.state()


@pytest.mark.parametrize(
    ("namespace", "role", "reason"),
    [
        ("kube-system", "os:admin", "Roles not allowed: [os:admin]"),
        ("default", "os:etcd:backup", "Namespace is not allowed: default"),
    ],
)
def test_backups_grant_no_other_talos_role_or_namespace(
    stack: Stack, namespace: str, role: str, reason: str
) -> None:
    account = {
        "apiVersion": "talos.dev/v1alpha1",
        "kind": "ServiceAccount",
        "metadata": {"name": "greedy", "namespace": namespace},
        "spec": {"roles": [role]},
    }
    stack.apply(account)
    until = f"--for=jsonpath={{.status.failureReason}}={reason}"
    stack.kubectl(
        "-n", namespace, "wait", until, "serviceaccounts.talos.dev/greedy", "--timeout=180s"
    )
    secrets = stack.kubectl("-n", namespace, "get", "secrets", "-o", "name").split()
    assert "secret/greedy" not in secrets


def test_a_backup_that_fails_is_reported_with_its_reason(
    stack: Stack, storage: ObjectStorage, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(storage, "refuses", "QuotaExceeded")
    _back_up(stack, "full", "jsonpath={.status.failed}=1")
    assert "QuotaExceeded" in stack.diagnose().stdout
    monkeypatch.undo()
    monkeypatch.setattr(storage, "secret_key", "another key")
    _back_up(stack, "wrong", "jsonpath={.status.failed}=1")
    assert "SignatureDoesNotMatch" in stack.diagnose().stdout
    monkeypatch.undo()
    _back_up(stack, "last", "condition=complete")
    assert HEALTHY in stack.assert_healthy()


def test_deleted_control_planes_are_not_recreated_after_quorum_is_lost(stack: Stack) -> None:
    _delete(stack, {"restore-cp-1", "restore-cp-3"})
    finding = "etcd: has lost its quorum: Hetzner has no server for restore-cp-1, restore-cp-3"
    assert finding in stack.diagnose().stdout
    # etcd can no longer create a snapshot, but its data file can still be read.
    command = ("talosctl", "-n", "10.0.0.12", "read", "/var/lib/etcd/member/snap/db")
    stack.talosctl("config", "info")  # leaves the credentials in the project
    environment = {**stack.env, "TALOSCONFIG": str(stack.project / "talosconfig.secret")}
    with (stack.project / "copy.db").open("wb") as file:
        subprocess.run(command, env=environment, stdout=file, check=True)
    assert snapshot_problem(file.name) == ""
    assert is_copied(file.name)
    refreshed = stack.run("up", "--refresh", "--yes")
    run_documented(stack, restore_commands("All control planes are lost")[1])
    run = stack.run("up", "--yes")

    for refused in (refreshed, run):
        assert refused.code != 0
        assert "the servers of restore-cp-1, restore-cp-3 are gone" in refused.text
        assert TRACEBACK not in refused.text
    assert set(_servers(stack)) == {"restore-cp-2", WORKER}


def test_control_planes_that_are_gone_are_not_recreated_without_a_snapshot(stack: Stack) -> None:
    _delete(stack, {"restore-cp-2"})
    refresh = restore_commands("All control planes are lost")[1]
    run_documented(stack, refresh)
    run = stack.run("up", "--yes")

    assert run.code != 0
    assert "Set backup.restoreFrom to an etcd snapshot" in run.text
    assert TRACEBACK not in run.text
    assert set(_servers(stack)) == {WORKER}


def test_control_planes_that_are_gone_come_back_with_the_objects_of_the_snapshot(
    stack: Stack, before: Fingerprint
) -> None:
    *commands, cleanup = restore_commands("All control planes are lost")
    output = "".join(run_documented(stack, command) for command in commands)

    assert "etcd was restored from ./etcd.db" in output
    assert sorted(stack.consistent_nodes()) == sorted([*CONTROL_PLANES, WORKER])
    now = _fingerprint(stack)
    assert {name for name, id_ in now.servers.items() if id_ != before.servers[name]} == (
        CONTROL_PLANES
    )
    assert _rebooted(now, before) == CONTROL_PLANES
    assert now.secrets == before.secrets
    _assert_restored(stack)
    run_documented(stack, cleanup)
    assert stack.up().changes == {}
    assert RECONNECTED in Reader(stack).reconnect()
    _assert_pods_start(stack)


def test_wiped_control_planes_get_the_objects_of_the_snapshot_and_keep_their_servers(
    stack: Stack, before: Fingerprint
) -> None:
    stack.kubectl("create", "configmap", "lost", "--from-literal=text=after")
    deploy_web(stack, balancer=False)
    # A member without a quorum only has its data file, which lacks the checksum of a snapshot.
    snapshot = stack.project / SNAPSHOT
    snapshot.write_bytes(snapshot.read_bytes()[:-32])
    wiped = _fingerprint(stack)
    start = last_order(stack.lab)
    *commands, cleanup = restore_commands("The control planes run, etcd is lost")
    output = "".join(run_documented(stack, command) for command in commands)

    assert "etcd was restored from ./etcd.db" in output
    deadline = time.monotonic() + 120
    # This run does not wait for the kubelets. Until they report, the Nodes show the snapshot's
    # status: Ready, with old boot IDs.
    while any(CONTROL_PLANES - _rebooted(_fingerprint(stack), then) for then in (before, wiped)):
        assert time.monotonic() < deadline
        time.sleep(1)
    stack.kubectl("wait", "--for=condition=Ready", "nodes", "--all", "--timeout=180s")
    assert sorted(stack.consistent_nodes()) == sorted([*CONTROL_PLANES, WORKER])
    now = _fingerprint(stack)
    assert (now.servers, now.secrets) == (wiped.servers, wiped.secrets)
    assert WORKER not in touched(stack, start)
    _assert_restored(stack)
    run_documented(stack, cleanup)


def test_the_documented_commands_after_a_restore_reboot_the_worker_once(stack: Stack) -> None:
    before = _fingerprint(stack)
    reader = Reader(stack)
    reader.remove_setting()
    assert "has not booted since the restore" in str(reader.findings())
    early = stack.run("up", "--refresh", "--yes")
    assert early.code != 0
    assert "of PVC default/data" in early.text
    assert RECONNECTED in reader.reconnect()
    after = _fingerprint(stack)
    assert _rebooted(after, before) == {WORKER}
    reader.refresh()
    assert RECONNECTED in reader.reconnect()

    stack.kubectl("-n", "kube-system", "rollout", "status", "daemonset/cilium", "--timeout=180s")
    # The CronJob is newer than the snapshot.
    stack.kubectl("-n", "kube-system", "get", "cronjob", "etcd-backup")
    config = stack.kubectl("-n", "kube-system", "get", "configmap", "cilium-config", "-o=yaml")
    assert "enable-policy: always" in config
    assert _fingerprint(stack) == after
    assert (after.servers, after.secrets) == (before.servers, before.secrets)
    assert "booted" not in str(reader.findings())
    _assert_pods_start(stack)


def test_a_new_stack_continues_with_the_objects_of_a_cluster_whose_state_is_lost(
    stack: Stack, new_stack: Callable[..., Stack], storage: ObjectStorage
) -> None:
    command = [sys.executable, "-m", "oxide_components.commands", "secrets"]
    saved = subprocess.run(
        command, cwd=stack.project, env=stack.env, capture_output=True, text=True, check=True
    )
    lost = _fingerprint(stack).secrets
    passphrase = _passphrase(stack)
    successor = new_stack(
        "heir",
        controlPlanes="1",
        workers="0",
        backup__restoreFrom="s3://backups/restore/latest",
        backup__ageKeyFile="./key.txt",
        backup__secretsFile="./secrets.yaml",
    )
    enable_addons(successor, "csi")
    _set_bucket(successor, storage)
    (successor.project / "key.txt").write_text(f"# public key: {KEY.to_public()}\n{KEY}\n")
    (successor.project / "secrets.yaml").write_text(saved.stdout)
    refused = successor.run("up", "--yes")
    assert refused.code != 0
    assert VERIFIED in refused.text
    assert "still running: restore-cp-" in refused.text
    stack.discard()
    successor.up()

    secret = json.loads(successor.kubectl("get", "secret", "kept", "-o", "json"))["data"]
    assert base64.b64decode(secret["text"]) == b"before"
    assert _fingerprint(successor).secrets == lost
    # Its volumes can still be opened.
    assert _passphrase(successor) == passphrase
    successor.unset("backup.secretsFile")
    successor.unset("backup.restoreFrom")
    assert "replaced" not in successor.up().changes

    # Without --plaintext, Pulumi assumes from the key's name that the value is a secret.
    file = ("--path", "backup.secretsFile", "./secrets.yaml")
    successor.ok("config", "set", "--plaintext", *file)
    run = successor.run("preview")
    assert run.code != 0
    assert "oxide:backup.secretsFile: ./secrets.yaml is for new clusters only" in run.text


def _passphrase(stack: Stack) -> str:
    """The passphrase of encrypted volumes, as the CSI driver gets it."""
    secret = ("secret", "hcloud-csi-encryption", "-o", "jsonpath={.data}")
    return str(stack.kubectl("-n", "kube-system", "get", *secret))


def _delete(stack: Stack, names: set[str]) -> None:
    for server in stack.cloud.servers.get_all():
        if server.name in names:
            server.delete()


def _set_bucket(stack: Stack, storage: ObjectStorage) -> None:
    plain = {
        "endpoint": storage.endpoint,
        "region": REGION,
        "bucket": "backups",
        "accessKey": ACCESS_KEY,
        "agePublicKey": str(KEY.to_public()),
    }
    secret = ("--secret", f"backup.bucket.secretKey={SECRET_KEY}")
    stack.set_all({f"backup.bucket.{key}": value for key, value in plain.items()}, *secret)


def _back_up(stack: Stack, name: str, until: str) -> None:
    """Start the backup job now, and wait for a condition of `kubectl wait`."""
    job = f"job/{name}"
    stack.kubectl("-n", "kube-system", "create", "job", "--from=cronjob/etcd-backup", name)
    stack.kubectl("-n", "kube-system", "wait", f"--for={until}", job, "--timeout=180s")


def _fingerprint(stack: Stack) -> Fingerprint:
    resources = json.loads(stack.state(plain=True))["deployment"]["resources"]
    (secrets,) = (r for r in resources if r["type"] == "talos:machine/secrets:Secrets")
    return Fingerprint(
        servers=_servers(stack),
        boots={name: node["status"]["nodeInfo"]["bootID"] for name, node in stack.nodes().items()},
        secrets=secrets["outputs"]["machineSecrets"],
    )


def _servers(stack: Stack) -> dict[str, int]:
    servers = stack.cloud.servers.get_all(label_selector="cluster=restore")
    return {server.name: server.id for server in servers}


def _rebooted(now: Fingerprint, before: Fingerprint) -> set[str]:
    return {name for name, boot in now.boots.items() if boot != before.boots[name]}


def _config_maps(stack: Stack) -> dict[str, Any]:
    items = json.loads(stack.kubectl("get", "configmaps", "-o", "json"))["items"]
    return {item["metadata"]["name"]: item.get("data") for item in items}


def _wait_for_application(stack: Stack) -> None:
    stack.kubectl("rollout", "status", f"deployment/{APPLICATION}", "--timeout=180s")


def _assert_restored(stack: Stack) -> None:
    config_maps = _config_maps(stack)
    assert config_maps["kept"] == {"text": "before"}
    assert "lost" not in config_maps
    secret = json.loads(stack.kubectl("get", "secret", "kept", "-o", "json"))["data"]
    assert base64.b64decode(secret["text"]) == b"before"


def _assert_pods_start(stack: Stack) -> None:
    """
    Restart the pods, because restored Pod objects look the same in a cluster that runs nothing.

    Run `oxide reconnect` first: until its reboot, a worker can miss new pods.
    """
    stack.kubectl("rollout", "restart", f"deployment/{APPLICATION}")
    _wait_for_application(stack)
