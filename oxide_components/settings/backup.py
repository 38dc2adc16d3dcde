"""Backups in a stack's configuration: where snapshots of etcd go, and what a cluster is made from."""

import os
import re
from collections.abc import Callable, Iterator
from typing import Final
from urllib.parse import urlsplit

from oxide_components.errors import ONLY_NEW, SECRET_TEXT, WARNING, Level, Problem, show
from oxide_components.facts.spellings import SWITCHES

from .etcd_snapshots import ENCRYPTED, IN_STORAGE, LATEST, snapshot_problem
from .schema import Settings, SnapshotBucket
from .unread import check
from .user_files import key_file_problem, secrets_problem

_BUCKET: Final = "backup.bucket"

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
    """A bucket that cannot be written to, and a secret key in plain text."""
    if (bucket := settings.backup.bucket) is None:
        return
    # A secret inside makes the whole object one.
    if bucket.secret_key and not is_secret:
        key = f"{_BUCKET}.secretKey"
        fix = f"`pulumi config set --secret --path {key}`, and make a new key if the stack file has been shared"
        yield Problem(key, SECRET_TEXT, "is stored in plain text", fix)
        return
    yield from _endpoint_problems(bucket)
    if not _NAME.fullmatch(bucket.bucket):
        reason = "is no name of a bucket" if bucket.bucket else "is missing"
        fix = "use 3 to 63 lower-case letters, digits, hyphens and dots"
        yield Problem(f"{_BUCKET}.bucket", show(bucket.bucket), reason, fix)
    if bool(bucket.access_key) != bool(bucket.secret_key):
        key = f"{_BUCKET}.{'secretKey' if bucket.access_key else 'accessKey'}"
        fix = "give both keys, or none to use AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        yield Problem(key, "", "is missing", fix)


@check
def _endpoint_problems(bucket: SnapshotBucket) -> Iterator[Problem]:
    path, text = f"{_BUCKET}.endpoint", bucket.endpoint
    try:
        url = urlsplit(text)
        host, has_port = url.hostname or "", url.port != 0
    except ValueError:
        host, has_port = "", False
    fix = "write one like https://fsn1.your-objectstorage.com"
    if not text:
        yield Problem(path, '""', "is missing", fix)
    elif not host or not has_port or url.scheme not in ("http", "https"):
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
        yield Problem(_BUCKET, "", "is missing", "set it, or remove backup.schedule")
        return
    if not bucket.secret_key:
        reason = "is missing, and the cluster cannot read your environment"
        fix = "set accessKey and secretKey, or remove backup.schedule"
        yield Problem(f"{_BUCKET}.secretKey", "", reason, fix)
    if bucket.age_public_key is None:
        reason = "is missing, and a snapshot holds every Secret of the cluster"
        fix = "set the public key that `age-keygen` shows, and keep the private one in a safe place"
        yield Problem(f"{_BUCKET}.agePublicKey", "", reason, fix)


def snapshot_problems(settings: Settings) -> Iterator[Problem]:
    """A snapshot that cannot be one: no file of etcd, or no object in the storage of the bucket."""
    backup = settings.backup
    key, source = "backup.restoreFrom", backup.restore_from or ""
    if found := list(_home_problems(key, source)):
        yield from found
    elif source.startswith(IN_STORAGE):
        folder = source.removeprefix(IN_STORAGE).strip("/")
        if backup.bucket is None:
            fix = "set backup.bucket, whose endpoint and keys it is fetched with"
            yield Problem(key, show(source), "is in a storage that the stack does not know", fix)
        elif source.endswith("/") or "/" not in folder:
            fix = f"add {LATEST} for the newest one there"
            right = f"{IN_STORAGE}{folder or backup.bucket.bucket}/{LATEST}"
            yield Problem(key, show(source), "names no snapshot", fix, (key, right), ONLY_NEW)
    elif "://" in source:
        fix = f"download it and give its path, or write {IN_STORAGE}BUCKET/KEY"
        shown = show(source.partition("?")[0])
        yield Problem(key, shown, "is not in the storage of backup.bucket", fix)
    elif source and (reason := snapshot_problem(source)):
        fix = "give the path of a snapshot that `talosctl etcd snapshot` has written, or remove the key"
        if reason == ENCRYPTED:
            fix = "name the private key's file in backup.ageKeyFile"
        if reason != ENCRYPTED or not backup.age_key_file:
            yield Problem(key, show(source), reason, fix)


def file_problems(settings: Settings) -> Iterator[Problem]:
    secrets = settings.backup.secrets_file
    yield from _file_problems("backup.secretsFile", secrets, "oxide secrets", secrets_problem)
    age_key = settings.backup.age_key_file
    yield from _file_problems("backup.ageKeyFile", age_key, "age-keygen", key_file_problem)


def _file_problems(
    key: str,
    path: str | None,
    maker: str,
    problem: Callable[[str], tuple[str, str] | None],
) -> Iterator[Problem]:
    """A file that is not there, or not what the command `maker` writes; `problem` says why, and the way out."""
    path = path or ""
    fix = f"give the path of what `{maker}` has saved, or remove the key"
    if "\n" in path or "SECRET-KEY" in path.upper():
        yield Problem(key, SECRET_TEXT, "is what a file holds, and not its path", fix)
    elif found := list(_home_problems(key, path)):
        yield from found
    elif path:
        reason, instead = problem(path) or ("", "") if os.path.isfile(path) else ("is no file", "")
        if reason:
            yield Problem(key, show(path), reason, instead or fix)
