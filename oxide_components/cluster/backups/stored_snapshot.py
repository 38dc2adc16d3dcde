"""Find, download, decrypt and verify stored etcd snapshots."""

import hashlib
import re
import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path

import pulumi

from oxide_components.clients.age import decrypt
from oxide_components.common.formats.user_files import private_keys
from oxide_components.common.mocked import is_offline
from oxide_components.common.process.private_files import scratch_directory
from oxide_components.errors import OxideError
from oxide_components.settings.etcd_snapshots import (
    ENCRYPTED,
    IN_STORAGE,
    LATEST,
    Bucket,
    bucket_of,
    snapshot_problem,
)
from oxide_components.settings.schema.settings import BackupSettings

from . import object_storage
from .etcd_snapshot import make_directory
from .snapshot_contents import can_read_secrets

_NAME = re.compile(r".*/(.+)-(\d{4}-?\d\d-?\d\dT[\d:]+Z)\..+")
"""Captures the cluster and the time in snapshot names from upgrades and scheduled backups."""


def newest_scheduled(bucket: Bucket, cluster: str) -> tuple[datetime, str] | None:
    """Return the time and URL of the newest snapshot of the backup job, not of an upgrade."""
    prefix = f"s3://{bucket['name']}/{bucket['prefix']}/{cluster}-"
    addresses = object_storage.objects(prefix, bucket)
    named = (_NAME.fullmatch(address) for address in addresses if address.endswith(".snap.age"))
    own = (match for match in named if match and match[1] == cluster)
    return max(((datetime.fromisoformat(match[2]), match[0]) for match in own), default=None)


def snapshot_file(backup: BackupSettings) -> str | None:
    """Return a local, decrypted file for `backup.restoreFrom`, cached in `backup.directory`."""
    source = backup.restore_from
    bucket = bucket_of(backup.bucket)
    if source is None or is_offline():
        return source
    suffix = ""
    if not source.startswith(IN_STORAGE):
        if snapshot_problem(source) != ENCRYPTED:
            return source
        content = Path(source).read_bytes()
    else:
        if bucket and source.endswith(f"/{LATEST}"):
            source = _latest(source.removesuffix(LATEST), bucket)
            suffix = f".{LATEST}"
        content = object_storage.identity(source, bucket).encode() if bucket else b""
    # Add a hash to the file name: a snapshot from another cluster or day can have the same name.
    digest = hashlib.sha256(content).hexdigest()[:12]
    name = f"{source.rpartition('/')[2].removesuffix('.age')}-{digest}{suffix}"
    # Fall back to the default directory, so that the file stays out of Git.
    directory = backup.directory or BackupSettings().directory
    file = Path(directory) / name
    if not file.exists():
        make_directory(directory)
        _fetch(source, bucket, backup.age_key_file, file)
    return str(file)


def verify_snapshot(file: str, cluster_name: str, keys: Mapping[str, str | None]) -> None:
    """Log that the snapshot is from the cluster with these keys. Raise if it certainly is not."""
    is_readable = can_read_secrets(file, keys)
    if is_readable is None:
        pulumi.log.warn(f"{file} cannot be verified, because it has no encrypted Secret")
    elif is_readable:
        pulumi.log.info(f"Snapshot verified: {file} is selected for the cluster {cluster_name}")
    else:
        raise OxideError(
            f"backup.restoreFrom: {file} is from another cluster: the keys of {cluster_name} "
            "decrypt none of its Secrets. Select a snapshot of this cluster, or run "
            "`pulumi config rm --path backup.restoreFrom`. To restore the other cluster, create a "
            "new stack with its secrets in backup.secretsFile "
            "(docs/restore.md#restoring-into-a-new-stack)"
        )


@contextmanager
def _fix() -> Iterator[None]:
    try:
        yield
    except OxideError as error:
        raise OxideError(
            f"backup.restoreFrom: {error}; correct this setting or backup.bucket. If you do not "
            "need a restore, remove backup.restoreFrom"
        ) from None


@_fix()
def _latest(folder: str, bucket: Bucket) -> str:
    addresses = object_storage.listed(folder, bucket)
    named = [match for address in addresses if (match := _NAME.fullmatch(address))]
    clusters = {match[1] for match in named}
    if len(clusters) > 1:
        raise OxideError(
            f"{folder} contains snapshots of several clusters ({', '.join(sorted(clusters))}); "
            "specify a snapshot instead of `latest`"
        )
    if not named:
        return addresses[-1]
    # Compare the timestamps in the names: copying an object resets its modification time.
    return max(named, key=lambda match: re.sub("[-:]", "", match[2]))[0]


def _fetch(source: str, bucket: Bucket | None, key_file: str | None, file: Path) -> None:
    with scratch_directory(file.parent) as scratch:
        fetched = scratch / "fetched"
        if bucket and source.startswith(IN_STORAGE):
            _download(source, bucket, fetched)
        else:
            shutil.copyfile(source, fetched)
        if snapshot_problem(str(fetched)) == ENCRYPTED:
            fetched = _decrypted(source, fetched, key_file)
        if reason := snapshot_problem(str(fetched)):
            raise OxideError(f"{source} {reason}; set backup.restoreFrom to a different snapshot")
        fetched.chmod(0o600)
        fetched.rename(file)


@_fix()
def _download(source: str, bucket: Bucket, file: Path) -> None:
    try:
        object_storage.fetch(source, bucket, file)
    except OxideError as error:
        try:
            object_storage.listed(f"{source}/", bucket)
        except OxideError:
            raise error from None
        newest = f"{source}/{LATEST}"
        raise OxideError(f"{source} is a folder (use {newest} for its newest snapshot)") from None


def _decrypted(source: str, encrypted: Path, key_file: str | None) -> Path:
    if key_file is None:
        raise OxideError(
            f"{source} is encrypted; set backup.ageKeyFile to the file with the private key"
        )
    try:
        keys = private_keys(key_file)
    except ValueError as error:
        raise OxideError(
            f"backup.ageKeyFile: {key_file} {error}; use the file that `age-keygen` created"
        ) from None
    try:
        return decrypt(encrypted, keys)
    except OxideError as error:
        raise OxideError(
            f"{source} cannot be decrypted with the key in {key_file}: {error}"
        ) from None
