"""
The restore drill, with the commands of docs/backups.md as printed.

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

from oxide_components.settings.etcd_snapshots import is_copied, snapshot_problem
from tests.lab.helpers.addons import switch_on
from tests.lab.helpers.availability import NAME as APPLICATION
from tests.lab.helpers.availability import deployment
from tests.lab.helpers.documented_restore import (
    SNAPSHOT,
    documented,
    perform,
    restoring,
    take_snapshot,
)
from tests.lab.helpers.stacks import HEALTHY, TRACEBACK, Stack
from tests.support.object_storage import (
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
class Seen:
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
def restore(new_stack: Callable[..., Stack]) -> Stack:
    """A protected cluster with objects, its snapshot, and an object that is newer than that."""
    stack = new_stack("restore", controlPlanes="3", workers="1", deletionProtection="true")
    switch_on(stack, "csi")
    stack.up()
    stack.kubectl("create", "configmap", "kept", "--from-literal=text=before")
    stack.kubectl("create", "secret", "generic", "kept", "--from-literal=text=before")
    stack.apply(deployment(2))
    _wait_for_application(stack)
    take_snapshot(stack)
    stack.kubectl("create", "configmap", "lost", "--from-literal=text=after")
    return stack


@pytest.fixture(scope="module")
def before(restore: Stack) -> Seen:
    """The cluster before it lost anything."""
    return _seen(restore)


def test_a_damaged_snapshot_is_rejected_before_anything_is_touched(
    restore: Stack, before: Seen
) -> None:
    damaged = bytearray((restore.project / SNAPSHOT).read_bytes())
    damaged[len(damaged) // 2] ^= 1
    (restore.project / "damaged.db").write_bytes(damaged)
    restore.set("backup.restoreFrom", "./damaged.db")
    run = restore.run("up", "--yes")

    assert run.code != 0
    assert (
        "oxide:backup.restoreFrom: ./damaged.db is corrupt: its checksum does not match; "
        in run.text
    )
    assert "talosctl etcd snapshot" in run.text
    assert TRACEBACK not in run.text
    assert _seen(restore) == before


def test_a_running_cluster_stays_as_it_is_whatever_restore_from_names(
    restore: Stack, before: Seen
) -> None:
    restore.set("backup.restoreFrom", SNAPSHOT)
    run = restore.up()

    assert (
        "nothing was restored by this run, because restore-cp-1 already has etcd data" in run.text
    )
    assert "pulumi config rm --path backup.restoreFrom" in run.text
    assert "lost" in _config_maps(restore)
    assert _seen(restore) == before
    restore.unset("backup.restoreFrom")


def test_a_running_cluster_begins_to_back_itself_up(
    restore: Stack, before: Seen, storage: ObjectStorage
) -> None:
    _set_bucket(restore, storage)
    restore.set("backup.schedule", "0 3 * * *")
    restore.up()
    _back_up(restore, "first", "condition=complete")

    ((key, content),) = storage.buckets["backups"].items()
    assert re.fullmatch(r"restore/restore-\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ\.snap\.age", key)
    assert content.startswith(b"age-encryption.org/v1\n")
    assert _seen(restore) == before
    assert SECRET_KEY not in restore.log
    assert SECRET_KEY not in restore.state()


@pytest.mark.parametrize(
    ("namespace", "role", "reason"),
    [
        ("kube-system", "os:admin", "Roles not allowed: [os:admin]"),
        ("default", "os:etcd:backup", "Namespace is not allowed: default"),
    ],
)
def test_backups_open_nothing_else_of_talos(
    restore: Stack, namespace: str, role: str, reason: str
) -> None:
    account = {
        "apiVersion": "talos.dev/v1alpha1",
        "kind": "ServiceAccount",
        "metadata": {"name": "greedy", "namespace": namespace},
        "spec": {"roles": [role]},
    }
    restore.apply(account)
    until = f"--for=jsonpath={{.status.failureReason}}={reason}"
    restore.kubectl(
        "-n", namespace, "wait", until, "serviceaccounts.talos.dev/greedy", "--timeout=180s"
    )
    secrets = restore.kubectl("-n", namespace, "get", "secrets", "-o", "name").split()
    assert "secret/greedy" not in secrets


def test_a_backup_that_fails_is_reported_with_its_reason(
    restore: Stack, storage: ObjectStorage, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(storage, "refuses", "QuotaExceeded")
    _back_up(restore, "full", "jsonpath={.status.failed}=1")
    assert "QuotaExceeded" in restore.diagnose().stdout
    monkeypatch.undo()
    monkeypatch.setattr(storage, "secret_key", "another key")
    _back_up(restore, "wrong", "jsonpath={.status.failed}=1")
    assert "SignatureDoesNotMatch" in restore.diagnose().stdout
    monkeypatch.undo()
    _back_up(restore, "last", "condition=complete")
    assert HEALTHY in restore.assert_healthy()


def test_control_planes_that_took_the_quorum_with_them_are_not_recreated(restore: Stack) -> None:
    _delete(restore, {"restore-cp-1", "restore-cp-3"})
    assert "etcd: has lost its quorum: restore-cp-1, restore-cp-3" in restore.diagnose().stdout
    # etcd can no longer create a snapshot, but its data file can still be read.
    command = ("talosctl", "-n", "10.0.0.12", "read", "/var/lib/etcd/member/snap/db")
    restore.talosctl("config", "info")  # leaves the credentials in the project
    environment = {**restore.env, "TALOSCONFIG": str(restore.project / "talosconfig.secret")}
    with (restore.project / "copy.db").open("wb") as file:
        subprocess.run(command, env=environment, stdout=file, check=True)
    assert snapshot_problem(file.name) == ""
    assert is_copied(file.name)
    refreshed = restore.run("up", "--refresh", "--yes")
    perform(restore, restoring("All control planes are lost")[1])
    run = restore.run("up", "--yes")

    for refused in (refreshed, run):
        assert refused.code != 0
        assert "the servers of restore-cp-1, restore-cp-3 are gone" in refused.text
        assert TRACEBACK not in refused.text
    assert set(_servers(restore)) == {"restore-cp-2", WORKER}


def test_control_planes_that_are_gone_are_not_recreated_without_a_snapshot(restore: Stack) -> None:
    _delete(restore, {"restore-cp-2"})
    refresh = restoring("All control planes are lost")[1]
    perform(restore, refresh)
    run = restore.run("up", "--yes")

    assert run.code != 0
    assert "Set backup.restoreFrom to an etcd snapshot" in run.text
    assert TRACEBACK not in run.text
    assert set(_servers(restore)) == {WORKER}


def test_control_planes_that_are_gone_come_back_with_the_objects_of_the_snapshot(
    restore: Stack, before: Seen
) -> None:
    *commands, cleanup = restoring("All control planes are lost")
    said = "".join(perform(restore, command) for command in commands)

    assert "etcd was restored from ./etcd.db" in said
    assert sorted(restore.agreed()) == sorted([*CONTROL_PLANES, WORKER])
    now = _seen(restore)
    assert {name for name, id_ in now.servers.items() if id_ != before.servers[name]} == (
        CONTROL_PLANES
    )
    assert _rebooted(now, before) == CONTROL_PLANES
    assert now.secrets == before.secrets
    _assert_restored(restore)
    perform(restore, cleanup)
    assert restore.up().changes == {}


def test_wiped_control_planes_get_the_objects_of_the_snapshot_and_keep_their_servers(
    restore: Stack, before: Seen
) -> None:
    restore.kubectl("create", "configmap", "lost", "--from-literal=text=after")
    # A member without a quorum only has its data file, which lacks the checksum of a snapshot.
    snapshot = restore.project / SNAPSHOT
    snapshot.write_bytes(snapshot.read_bytes()[:-32])
    wiped = _seen(restore)
    *commands, cleanup = restoring("The control planes run, etcd is lost")
    said = "".join(perform(restore, command) for command in commands)

    assert "etcd was restored from ./etcd.db" in said
    deadline = time.monotonic() + 120
    # This run does not wait for the kubelets. Until they report, the Nodes show the snapshot's
    # status: Ready, with old boot IDs.
    while any(_rebooted(_seen(restore), then) != CONTROL_PLANES for then in (before, wiped)):
        assert time.monotonic() < deadline
        time.sleep(1)
    restore.kubectl("wait", "--for=condition=Ready", "nodes", "--all", "--timeout=180s")
    assert sorted(restore.agreed()) == sorted([*CONTROL_PLANES, WORKER])
    now = _seen(restore)
    assert (now.servers, now.secrets) == (wiped.servers, wiped.secrets)
    _assert_restored(restore)
    perform(restore, cleanup)


def test_what_watches_the_cluster_restarts_with_the_documented_commands(restore: Stack) -> None:
    before = _seen(restore)
    for command in documented("After a restore"):
        perform(restore, command)

    restore.kubectl("-n", "kube-system", "rollout", "status", "daemonset/cilium", "--timeout=180s")
    # The CronJob is newer than the snapshot.
    restore.kubectl("-n", "kube-system", "get", "cronjob", "etcd-backup")
    assert _seen(restore) == before


def test_a_new_stack_continues_with_the_objects_of_a_cluster_whose_state_is_lost(
    restore: Stack, new_stack: Callable[..., Stack], storage: ObjectStorage
) -> None:
    command = [sys.executable, "-m", "oxide_components.commands", "secrets"]
    saved = subprocess.run(
        command, cwd=restore.project, env=restore.env, capture_output=True, text=True, check=True
    )
    lost = _seen(restore).secrets
    passphrase = _passphrase(restore)
    # The lab distinguishes clusters by their CAs.
    restore.discard()
    heir = new_stack(
        "heir",
        controlPlanes="1",
        workers="0",
        backup__restoreFrom="s3://backups/restore/latest",
        backup__ageKeyFile="./key.txt",
        backup__secretsFile="./secrets.yaml",
    )
    switch_on(heir, "csi")
    _set_bucket(heir, storage)
    (heir.project / "key.txt").write_text(f"# public key: {KEY.to_public()}\n{KEY}\n")
    (heir.project / "secrets.yaml").write_text(saved.stdout)
    heir.up()

    secret = json.loads(heir.kubectl("get", "secret", "kept", "-o", "json"))["data"]
    assert base64.b64decode(secret["text"]) == b"before"
    assert _seen(heir).secrets == lost
    # Its volumes can still be opened.
    assert _passphrase(heir) == passphrase
    heir.unset("backup.secretsFile")
    heir.unset("backup.restoreFrom")
    assert "replaced" not in heir.up().changes

    # Without --plaintext, Pulumi assumes from the key's name that the value is a secret.
    file = ("--path", "backup.secretsFile", "./secrets.yaml")
    heir.ok("config", "set", "--plaintext", *file)
    run = heir.run("preview")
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


def _seen(stack: Stack) -> Seen:
    resources = json.loads(stack.state(plain=True))["deployment"]["resources"]
    (secrets,) = (r for r in resources if r["type"] == "talos:machine/secrets:Secrets")
    return Seen(
        servers=_servers(stack),
        boots={name: node["status"]["nodeInfo"]["bootID"] for name, node in stack.nodes().items()},
        secrets=secrets["outputs"]["machineSecrets"],
    )


def _servers(stack: Stack) -> dict[str, int]:
    found = stack.cloud.servers.get_all(label_selector="cluster=restore")
    return {server.name: server.id for server in found}


def _rebooted(now: Seen, before: Seen) -> set[str]:
    return {name for name, boot in now.boots.items() if boot != before.boots[name]}


def _config_maps(stack: Stack) -> dict[str, Any]:
    items = json.loads(stack.kubectl("get", "configmaps", "-o", "json"))["items"]
    return {item["metadata"]["name"]: item.get("data") for item in items}


def _wait_for_application(stack: Stack) -> None:
    stack.kubectl("rollout", "status", f"deployment/{APPLICATION}", "--timeout=180s")


def _assert_restored(stack: Stack) -> None:
    found = _config_maps(stack)
    assert found["kept"] == {"text": "before"}
    assert "lost" not in found
    secret = json.loads(stack.kubectl("get", "secret", "kept", "-o", "json"))["data"]
    assert base64.b64decode(secret["text"]) == b"before"
    # Restart the pods, because restored Pod objects would look the same in a cluster that runs
    # nothing.
    stack.kubectl("rollout", "restart", f"deployment/{APPLICATION}")
    _wait_for_application(stack)
