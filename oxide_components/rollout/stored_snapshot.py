"""A snapshot of etcd that is encrypted or lies in an object storage: fetched, decrypted and checked before anything is restored from it."""

import hashlib
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from oxide_components.engine.private_files import scratch_directory
from oxide_components.errors import OxideError
from oxide_components.formats.user_files import private_keys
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

_NAME = re.compile(r".*/(.+)-(\d{4}-?\d\d-?\d\dT[\d:]+Z)\..+")
"""How upgrades and scheduled backups name a snapshot: by the cluster and the time."""


def snapshot_file(backup: BackupSettings) -> str | None:
    """
    The file that `backup.restoreFrom` stands for; None without that setting.

    What comes from a storage or is encrypted is kept in `backup.directory`, or its default where that is empty, and fetched once.
    """
    source, bucket = backup.restore_from, bucket_of(backup.bucket)
    if source is None:
        return None
    if not source.startswith(IN_STORAGE):
        if snapshot_problem(source) != ENCRYPTED:
            return source
        content = Path(source).read_bytes()
    else:
        if bucket and source.endswith(f"/{LATEST}"):
            source = _latest(source.removesuffix(LATEST), bucket)
        content = object_storage.identity(source, bucket).encode() if bucket else b""
    # Another snapshot may have this name: of another cluster, or of another day.
    digest = hashlib.sha256(content).hexdigest()[:12]
    name = f"{source.rpartition('/')[2].removesuffix('.age')}-{digest}"
    # Anywhere else git would see it.
    directory = backup.directory or BackupSettings().directory
    file = Path(directory) / name
    if not file.exists():
        make_directory(directory)
        _fetch(source, bucket, backup.age_key_file, file)
    return str(file)


@contextmanager
def _fix() -> Iterator[None]:
    try:
        yield
    except OxideError as error:
        raise OxideError(
            f"backup.restoreFrom: {error}; correct it or backup.bucket, or remove the setting"
        ) from None


@_fix()
def _latest(folder: str, bucket: Bucket) -> str:
    found = object_storage.listed(folder, bucket)
    named = [match for address in found if (match := _NAME.fullmatch(address))]
    clusters = {match[1] for match in named}
    if len(clusters) > 1:
        raise OxideError(
            f"{folder}: snapshots of {', '.join(sorted(clusters))} are there, so name one instead of the latest"
        )
    if not named:
        return found[-1]
    # A copied object is as young as its copy.
    return max(named, key=lambda match: re.sub("[-:]", "", match[2]))[0]


def _fetch(source: str, bucket: Bucket | None, key_file: str | None, file: Path) -> None:
    with scratch_directory(file.parent) as passing:
        fetched = passing / "fetched"
        if bucket and source.startswith(IN_STORAGE):
            _download(source, bucket, fetched)
        else:
            shutil.copyfile(source, fetched)
        if snapshot_problem(str(fetched)) == ENCRYPTED:
            fetched = _decrypted(source, fetched, key_file)
        if reason := snapshot_problem(str(fetched)):
            raise OxideError(f"{source} {reason}; name another one in backup.restoreFrom")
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
        raise OxideError(f"{source} is a folder, and {newest} its newest snapshot") from None


def _decrypted(source: str, encrypted: Path, key_file: str | None) -> Path:
    import pyrage

    if key_file is None:
        raise OxideError(f"{source} is encrypted; name the private key's file in backup.ageKeyFile")
    plain = encrypted.with_name("plain")
    try:
        keys = private_keys(key_file)
    except ValueError as error:
        raise OxideError(
            f"backup.ageKeyFile: {key_file} {error}; name the file that `age-keygen` has written"
        ) from None
    try:
        pyrage.decrypt_file(str(encrypted), str(plain), keys)
    except (pyrage.DecryptError, OSError) as error:
        raise OxideError(f"{source} cannot be opened with the key in {key_file}: {error}") from None
    return plain
