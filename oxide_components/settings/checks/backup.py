"""Backups in a stack's configuration: where snapshots of etcd go, and what a cluster is made from."""

import os
import re
from collections.abc import Iterator
from typing import Final
from urllib.parse import urlsplit

from oxide_components.errors import ONLY_NEW, SECRET_TEXT, WARNING, Level, Problem, show
from oxide_components.formats.spellings import SWITCHES
from oxide_components.formats.user_files import key_file_problem, secrets_problem
from oxide_components.settings.etcd_snapshots import ENCRYPTED, IN_STORAGE, LATEST, snapshot_problem
from oxide_components.settings.schema.settings import BackupSettings, Settings, SnapshotBucket
from oxide_components.settings.schema.unread import check

_RESTORE: Final = "backup.restoreFrom"

_NAME: Final = re.compile(r"[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]")
"""Names of buckets, https://docs.aws.amazon.com/AmazonS3/latest/userguide/bucketnamingrules.html."""


def directory_problems(settings: Settings) -> Iterator[Problem]:
    key, directory = "backup.directory", settings.backup.directory
    yield from _home_problems(key, directory, ONLY_NEW)
    if os.path.exists(directory) and not os.path.isdir(directory):
        yield Problem(key, show(directory), "is no directory", "name one, or one to be made")
    if directory.lower() == "none" or SWITCHES.get(directory.lower()) is False:
        fix = "an empty text keeps no snapshots"
        yield Problem(key, directory, "is the name of a folder", fix, (key, ""), WARNING)


def _home_problems(key: str, path: str, level: Level = "refused") -> Iterator[Problem]:
    """A path that no shell could expand. Existing clusters may have a folder of that name."""
    what = {"~": "a home that does not exist", "$": "a variable that is not set"}.get(path[:1])
    if what:
        yield Problem(key, show(path), f"begins with {what}", "write the whole path", level=level)


def bucket_problems(settings: Settings, *, is_secret: bool) -> Iterator[Problem]:
    """A bucket that cannot be written to, and a secret key where the stack does not store `backup` encrypted."""
    if (bucket := settings.backup.bucket) is None:
        return
    # A secret inside makes the whole object one.
    if bucket.secret_key and not is_secret:
        key = "backup.bucket.secretKey"
        fix = f"`pulumi config set --secret --path {key}`, and make a new key if the stack file has been shared"
        yield Problem(key, SECRET_TEXT, "is stored in plain text", fix)
        return
    yield from _endpoint_problems(bucket)
    if not _NAME.fullmatch(bucket.bucket):
        reason = "is no name of a bucket" if bucket.bucket else "is missing"
        fix = "use 3 to 63 lower-case letters, digits, hyphens and dots"
        yield Problem("backup.bucket.bucket", show(bucket.bucket), reason, fix)
    if bool(bucket.access_key) != bool(bucket.secret_key):
        key = f"backup.bucket.{'secretKey' if bucket.access_key else 'accessKey'}"
        fix = "give both keys, or none to use AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        yield Problem(key, "", "is missing", fix)


@check
def _endpoint_problems(bucket: SnapshotBucket) -> Iterator[Problem]:
    path, text = "backup.bucket.endpoint", bucket.endpoint
    try:
        url = urlsplit(text)
        host = url.hostname if url.port != 0 else None
    except ValueError:
        host = None
    fix = "write one like https://fsn1.your-objectstorage.com"
    if not text:
        yield Problem(path, '""', "is missing", fix)
    elif not host or url.scheme not in ("http", "https"):
        yield Problem(path, show(text), "is no address of an object storage", fix)
    elif url.username is not None or url.path.strip("/") or url.query or url.fragment:
        shown = f"{url.scheme}://{host}"
        yield Problem(path, shown, "is followed or preceded by more than a port", fix)
    elif url.scheme == "http" and host not in ("127.0.0.1", "localhost", "::1"):
        reason = "would send the cluster's Secrets in plain text"
        yield Problem(path, show(text), reason, "use https://")
    if bucket.bucket and f"://{bucket.bucket}." in text:
        reason = "is the bucket's own address, and uploads land in a folder of the bucket's name"
        fix = "give the storage's address without that name; the snapshots that are there stay in the folder"
        yield Problem(path, show(text), reason, fix, level=WARNING)


def schedule_problems(settings: Settings) -> Iterator[Problem]:
    """What scheduled backups lack: a bucket, credentials that a pod can have, or a key to encrypt for."""
    if not settings.backup.schedule:
        return
    if (bucket := settings.backup.bucket) is None:
        yield Problem("backup.bucket", "", "is missing", "set it, or remove backup.schedule")
        return
    if not bucket.secret_key:
        reason = "is missing, and the cluster cannot read your environment"
        fix = "set accessKey and secretKey, or remove backup.schedule"
        yield Problem("backup.bucket.secretKey", "", reason, fix)
    if bucket.age_public_key is None:
        reason = "is missing, and a snapshot holds every Secret of the cluster"
        fix = "set the public key that `age-keygen` shows, and keep the private one in a safe place"
        yield Problem("backup.bucket.agePublicKey", "", reason, fix)


def snapshot_problems(settings: Settings) -> Iterator[Problem]:
    """A snapshot that cannot be one: no file of etcd, or no object in the storage of the bucket."""
    source = settings.backup.restore_from or ""
    if found := list(_home_problems(_RESTORE, source)):
        yield from found
    elif "://" in source:
        yield from _address_problems(source, settings.backup)
    elif source and (reason := snapshot_problem(source)):
        if reason != ENCRYPTED:
            fix = "give the path of a snapshot that `talosctl etcd snapshot` has written, or remove the key"
            yield Problem(_RESTORE, show(source), reason, fix)
        elif not settings.backup.age_key_file:
            fix = "name the private key's file in backup.ageKeyFile"
            yield Problem(_RESTORE, show(source), reason, fix)


def _address_problems(url: str, backup: BackupSettings) -> Iterator[Problem]:
    folder = url.removeprefix(IN_STORAGE).strip("/")
    if not url.startswith(IN_STORAGE):
        fix = f"download it and give its path, or write {IN_STORAGE}BUCKET/KEY"
        shown = show(url.partition("?")[0])
        yield Problem(_RESTORE, shown, "is not in the storage of backup.bucket", fix)
    elif re.search("[:@]", folder.partition("/")[0]):
        fix = f"write {IN_STORAGE}BUCKET/KEY, and set the keys in backup.bucket"
        yield Problem(_RESTORE, show(url), "has credentials in it", fix)
    elif backup.bucket is None:
        fix = "set backup.bucket, whose endpoint and keys it is fetched with"
        yield Problem(_RESTORE, show(url), "is in a storage that the stack does not know", fix)
    elif url.endswith("/") or "/" not in folder:
        fix = f"add {LATEST} for the newest one there"
        right = f"{IN_STORAGE}{folder or backup.bucket.bucket}/{LATEST}"
        yield Problem(_RESTORE, show(url), "names no snapshot", fix, (_RESTORE, right), ONLY_NEW)


def file_problems(settings: Settings) -> Iterator[Problem]:
    """Files that are not there, or not what the command writes that creates them."""
    for key, name, command, problem in (
        ("backup.secretsFile", "secrets_file", "oxide secrets", secrets_problem),
        ("backup.ageKeyFile", "age_key_file", "age-keygen", key_file_problem),
    ):
        path = getattr(settings.backup, name) or ""
        fix = f"give the path of what `{command}` has saved, or remove the key"
        if "\n" in path or "SECRET-KEY" in path.upper():
            yield Problem(key, SECRET_TEXT, "is what a file holds, and not its path", fix)
        elif homeless := list(_home_problems(key, path)):
            yield from homeless
        elif path and not os.path.isfile(path):
            yield Problem(key, show(path), "is no file", fix)
        elif path and (found := problem(path)):
            reason, special_fix = found
            yield Problem(key, show(path), reason, special_fix or fix)
