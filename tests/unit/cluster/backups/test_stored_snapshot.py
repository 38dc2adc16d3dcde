"""A restore from object storage: which file is fetched, and the checks before anything changes."""

import hashlib
from collections.abc import Iterator
from pathlib import Path

import pyrage
import pytest

from oxide_components.cluster.backups.stored_snapshot import snapshot_file
from oxide_components.errors import OxideError
from oxide_components.settings.checks.backup import snapshot_problems
from oxide_components.settings.schema.settings import BackupSettings, Settings, SnapshotBucket
from tests.support.fakes.servers.object_storage import (
    ACCESS_KEY,
    REGION,
    SECRET_KEY,
    ObjectStorage,
    object_storage,
)

_DATA = bytes(16) + bytes.fromhex("edda0ced") + bytes(492)
SNAPSHOT = _DATA + hashlib.sha256(_DATA).digest()
KEY = pyrage.x25519.Identity.generate()
ENCRYPTED = pyrage.encrypt(SNAPSHOT, [KEY.to_public()])


@pytest.fixture
def storage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ObjectStorage]:
    """A storage with backups of two clusters, and a project with the private key."""
    monkeypatch.chdir(tmp_path)
    Path("key.txt").write_text(f"# created: 2026-11-29\n# public key: {KEY.to_public()}\n{KEY}\n")
    with object_storage("backups") as server:
        server.put("backups", "prod/old.snap.age", ENCRYPTED)
        server.put("backups", "prod/new.snap.age", ENCRYPTED)
        server.put("backups", "test/plain.db", SNAPSHOT)
        yield server


def _fetched(
    storage: ObjectStorage, source: str, key_file: str | None = "key.txt", **more: str
) -> str | None:
    bucket = SnapshotBucket(
        endpoint=storage.endpoint,
        bucket="backups",
        region=REGION,
        access_key=ACCESS_KEY,
        secret_key=SECRET_KEY,
    )
    return snapshot_file(
        BackupSettings(bucket=bucket, restore_from=source, age_key_file=key_file, **more)
    )


@pytest.mark.parametrize(
    ("source", "file"),
    [
        ("s3://backups/prod/latest", "etcd-snapshots/new.snap"),
        ("s3://backups/prod/old.snap.age", "etcd-snapshots/old.snap"),
        ("s3://backups/test/latest", "etcd-snapshots/plain.db"),
    ],
)
def test_a_snapshot_becomes_a_file_that_only_its_owner_can_read(
    storage: ObjectStorage, source: str, file: str
) -> None:
    path = Path(_fetched(storage, source) or "")
    assert str(path).startswith(f"{file}-")
    assert path.read_bytes() == SNAPSHOT
    assert path.stat().st_mode & 0o777 == 0o600
    assert [*Path("etcd-snapshots").iterdir()] == [path]


def test_a_fetched_snapshot_stays_out_of_git_even_without_a_backup_directory(
    storage: ObjectStorage,
) -> None:
    path = _fetched(storage, "s3://backups/prod/latest", directory="")
    assert path is not None
    assert path.startswith("etcd-snapshots/new.snap-")


def test_a_snapshot_is_fetched_once(storage: ObjectStorage) -> None:
    """Each preview and each run requests it."""
    for _ in range(2):
        _fetched(storage, "s3://backups/prod/old.snap.age")

    assert storage.requests.count("GET /backups/prod/old.snap.age") == 1


def test_different_snapshots_of_the_same_name_are_each_fetched(storage: ObjectStorage) -> None:
    """It may be that of another cluster, or a newer one."""
    storage.put("backups", "other/old.snap.age", ENCRYPTED)
    addresses = ["s3://backups/prod/old.snap.age", "s3://backups/other/old.snap.age"]
    paths = {_fetched(storage, address) for address in addresses}
    storage.put("backups", "prod/old.snap.age", ENCRYPTED)
    paths.add(_fetched(storage, addresses[0]))

    assert len(paths) == 3


def test_a_local_path_is_used_without_a_download(storage: ObjectStorage) -> None:
    assert _fetched(storage, "./etcd.db") == "./etcd.db"
    assert storage.requests == []


def test_the_latest_snapshot_is_chosen_by_the_timestamp_in_its_name(storage: ObjectStorage) -> None:
    """Backups copied to another bucket have the copy's timestamps, in arbitrary order."""
    storage.put("backups", "copied/prod-2026-12-18T03:00:00Z.snap.age", ENCRYPTED)
    storage.put("backups", "copied/prod-20261201T030000Z.db.age", ENCRYPTED)
    storage.put("backups", "copied/prod-secrets.age", ENCRYPTED)
    path = _fetched(storage, "s3://backups/copied/latest")

    assert path is not None
    assert path.startswith("etcd-snapshots/prod-2026-12-18T03:00:00Z.snap-")


@pytest.mark.parametrize(
    ("source", "key_file", "reason"),
    [
        ("s3://backups/lost/latest", "key.txt", "s3://backups/lost/: no objects found"),
        ("s3://backups/prod/lost.age", "key.txt", "NoSuchKey"),
        ("s3://backups/prod", "key.txt", "use s3://backups/prod/latest for its newest"),
        ("s3://backups/shared/latest", "key.txt", "of several clusters (a-1, b); specify a"),
        ("s3://backups/prod/latest", None, "set backup.ageKeyFile to the file"),
        ("s3://backups/prod/latest", "other.txt", "cannot be decrypted with the key in other.txt"),
        ("s3://backups/prod/latest", "text.txt", "text.txt contains no private age key"),
        ("s3://backups/bad/cut.age", "key.txt", "cannot be decrypted"),
        (
            "s3://backups/bad/damaged.db",
            "key.txt",
            "is corrupt: its checksum does not match; set backup.restoreFrom to a different",
        ),
    ],
)
def test_a_missing_ambiguous_or_unreadable_snapshot_is_rejected(
    storage: ObjectStorage, source: str, key_file: str | None, reason: str
) -> None:
    Path("other.txt").write_text(str(pyrage.x25519.Identity.generate()))
    Path("text.txt").write_text("hush")
    storage.put("backups", "shared/a-1-20261218T030000Z.db.age", ENCRYPTED)
    storage.put("backups", "shared/b-2026-12-18T03:00:00Z.snap.age", ENCRYPTED)
    storage.put("backups", "bad/cut.age", ENCRYPTED[:-1])
    storage.put("backups", "bad/damaged.db", SNAPSHOT[:100] + b"x" + SNAPSHOT[101:])

    with pytest.raises(OxideError) as raised:
        _fetched(storage, source, key_file)

    assert reason in str(raised.value)
    assert "hush" not in str(raised.value)
    assert not list(Path().glob("etcd-snapshots/*"))


def test_an_encrypted_local_snapshot_is_kept_and_decrypted_to_a_private_file(storage):
    source = Path("copy.snap.age")
    source.write_bytes(ENCRYPTED)

    file = Path(snapshot_file(BackupSettings(restore_from=source.name, age_key_file="key.txt")))

    assert file.read_bytes() == SNAPSHOT
    assert file.stat().st_mode & 0o777 == 0o600
    assert source.read_bytes() == ENCRYPTED


def test_an_encrypted_local_snapshot_needs_a_key_file(storage):
    Path("copy.snap.age").write_bytes(ENCRYPTED)
    settings = Settings(backup=BackupSettings(restore_from="copy.snap.age"))

    (problem,) = snapshot_problems(settings)

    assert problem.fix.startswith("set backup.ageKeyFile")
