"""A restore that cannot work stops the program before it declares a server."""

import base64
from pathlib import Path

import pulumi
import pytest

import oxide_components as oxide
from oxide_components import testing
from oxide_components.components.assembly import restore_checks
from oxide_components.testing.values import MACHINE_SECRETS
from tests.support.etcd_files import SNAPSHOT, snapshot_with_secrets, with_secretbox

KEY = b"o" * 32
BACKUP = {"backup": {"restore_from": "./etcd.db"}}
STACK = {"backup": {"restoreFrom": "./etcd.db"}}


@pytest.fixture(autouse=True)
def messages(tmp_path, monkeypatch):
    texts = []
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(pulumi.log, "info", lambda text, *_, **__: texts.append(text))
    monkeypatch.setattr(restore_checks, "is_offline", lambda: False)
    key = base64.b64encode(KEY).decode()
    monkeypatch.setitem(MACHINE_SECRETS["secrets"], "secretboxEncryptionSecret", key)
    Path("etcd.db").write_bytes(snapshot_with_secrets(with_secretbox(KEY)))
    return texts


def _run(*clusters, config=None):
    def program():
        for index, arguments in enumerate(clusters):
            settings = {"cluster_name": f"c{index}", "control_planes": 1, "workers": 0}
            oxide.Cluster(f"c{index}", settings | arguments)

    return testing.run(program, config=config or {})


def test_the_clusters_own_snapshot_is_verified(messages):
    run = _run(BACKUP, config=STACK)

    assert "Snapshot verified: ./etcd.db is selected for the cluster c0" in messages
    assert "restore" not in str(run.warnings)


def test_the_snapshot_of_another_cluster_is_rejected(messages):
    Path("etcd.db").write_bytes(snapshot_with_secrets(with_secretbox(b"x" * 32)))

    with pytest.raises(pulumi.RunError, match=r"etcd\.db is from another cluster"):
        _run(BACKUP)

    assert "verified" not in str(messages)


def test_a_snapshot_without_encrypted_secrets_is_neither_verified_nor_rejected(messages):
    Path("etcd.db").write_bytes(SNAPSHOT)

    assert "cannot be verified" in str(_run(BACKUP).warnings)
    assert "verified" not in str(messages)


def test_a_restore_that_the_program_ignores_is_rejected():
    with pytest.raises(pulumi.RunError, match=r"restore nothing.* argument backup\.restore_from"):
        _run({}, config=STACK)


def test_one_cluster_of_several_may_take_the_stacks_snapshot():
    assert "restore" not in str(_run({}, BACKUP, config=STACK).warnings)


def test_a_program_may_pass_another_path_than_the_stack():
    run = _run(BACKUP, config={"backup": {"restoreFrom": "backups/etcd.db"}})

    assert "the program passes another value" in str(run.warnings)
