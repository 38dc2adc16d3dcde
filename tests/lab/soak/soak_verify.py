"""
`oxide verify` on emulated nodes, whose pods run nothing: backups, Ctrl-C and a kill.

The tests build on each other.
"""

import os
import signal
from collections.abc import Callable, Iterator

import pyrage
import pytest

from tests.lab.helpers.addons import deploy_web, enable_addons, save_passphrase
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.rotation import GENERATION_SETTING, refresh_credentials
from tests.lab.helpers.stacks import TRACEBACK, Stack
from tests.lab.helpers.verify_command import (
    COMMAND,
    Results,
    failure,
    only,
    passed,
    run_fix,
    verify,
)
from tests.support.fakes.servers.object_storage import (
    ACCESS_KEY,
    REGION,
    SECRET_KEY,
    ObjectStorage,
    object_storage,
)

KEY = pyrage.x25519.Identity.generate()
BACKUPS = ["backup", "backup-content"]


@pytest.fixture(scope="module")
def storage() -> Iterator[ObjectStorage]:
    with object_storage("backups") as server:
        yield server


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack], storage: ObjectStorage) -> Stack:
    bucket = {"endpoint": storage.endpoint, "bucket": "backups", "region": REGION}
    bucket["agePublicKey"] = str(KEY.to_public())
    stack = new_stack("verified", controlPlanes="1", workers="1", backup__schedule="0 3 * * *")
    keys = {"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}
    stack.set_all(
        {f"backup.bucket.{key}": value for key, value in bucket.items()},
        *(f"--secret=backup.bucket.{key}={value}" for key, value in keys.items()),
    )
    enable_addons(stack, "cloudController", "csi")
    stack.up()
    (stack.project / "age.key").write_text(str(KEY))
    return stack


def _backups(stack: Stack) -> Results:
    return verify(stack, only(*BACKUPS), "--age-key=age.key")[1]


def _billed(stack: Stack) -> list[str]:
    cloud = stack.cloud
    return [
        resource.name for resource in (*cloud.volumes.get_all(), *cloud.load_balancers.get_all())
    ]


def _end_while_billed(stack: Stack, number: signal.Signals) -> tuple[int, str, list[str]]:
    """Return the exit code, the output and the billed objects of a run that gets a signal."""
    before = set(_billed(stack))
    process = stack.spawn(["bin/oxide", *COMMAND, "--billed", only("volume", "load-balancer")])
    try:
        eventually("a volume and a load balancer", lambda: len(set(_billed(stack)) - before) == 2)
        eventually(
            "they are attached", lambda: all(v.server for v in stack.cloud.volumes.get_all())
        )
        added = sorted(set(_billed(stack)) - before)
    finally:
        os.killpg(process.pid, number)
        output, _ = process.communicate(timeout=200)
    return process.returncode, output, added


def test_ctrl_c_leaves_nothing(stack: Stack) -> None:
    code, output, _ = _end_while_billed(stack, signal.SIGINT)

    assert code == 130, output
    assert TRACEBACK not in output
    assert _billed(stack) == []
    assert "oxide-verify" not in stack.kubectl("get", "namespaces,persistentvolumes")


def test_after_a_kill_status_names_the_leftovers_and_the_next_run_deletes_them(
    stack: Stack,
) -> None:
    _, _, left = _end_while_billed(stack, signal.SIGKILL)
    # As if the default StorageClass retained its volumes.
    retain = '{"spec": {"persistentVolumeReclaimPolicy": "Retain"}}'
    stack.kubectl("patch", "persistentvolume", left[1], "--patch", retain)

    status = stack.oxide("status", "--json", "--timeout=20").stdout
    for name in (*left, "namespace oxide-verify"):
        assert name in status

    code, results = verify(stack, only("nodes", "mtu"))
    assert (code, passed(results)) == (0, ["nodes", "mtu"]), results
    assert _billed(stack) == []
    assert "oxide verify" not in stack.oxide("status", "--timeout=20").stdout


def test_a_backup_that_is_truncated_or_too_old_fails(stack: Stack, storage: ObjectStorage) -> None:
    stack.kubectl("-n", "kube-system", "create", "job", "--from=cronjob/etcd-backup", "first")
    objects = storage.buckets["backups"]
    ((name, content),) = eventually("a backup", lambda: list(objects.items()))
    assert passed(_backups(stack)) == BACKUPS

    del objects[name]
    storage.put("backups", "verified/verified-2026-01-02T03:00:00Z.snap.age", content[:-100_000])
    results = _backups(stack)

    assert failure(results, "backup")["problem"].startswith("the newest is too old")
    assert failure(results, "backup-content")["problem"].startswith("is truncated")
    storage.put("backups", name, content)


def test_a_backup_from_before_a_rotation_fails(stack: Stack, storage: ObjectStorage) -> None:
    stack.set(GENERATION_SETTING, "2")
    for _ in range(3):
        stack.up()
    refresh_credentials(stack)

    finding = failure(_backups(stack), "backup-content")
    assert "from before a CA rotation" in finding["problem"]

    count = len(storage.buckets["backups"])
    run_fix(stack, finding)
    eventually("a new backup", lambda: len(storage.buckets["backups"]) > count)
    assert passed(_backups(stack)) == BACKUPS


def test_after_a_kill_a_destroy_keeps_only_the_users_volume(stack: Stack) -> None:
    deploy_web(stack, balancer=False)
    users = _billed(stack)
    save_passphrase(stack)
    _end_while_billed(stack, signal.SIGKILL)

    stack.destroy()

    assert _billed(stack) == users
    assert len(users) == 1
