"""Validates the `backup` settings: where etcd snapshots are stored and restored from."""

import os
import re
from collections.abc import Iterator
from typing import Final
from urllib.parse import urlsplit

from oxide_components.common.formats.spellings import SWITCHES
from oxide_components.common.formats.user_files import key_file_problem, secrets_problem
from oxide_components.errors import ONLY_NEW, WARNING, Level, Problem
from oxide_components.messages.redaction import SECRET_TEXT, show
from oxide_components.settings.etcd_snapshots import ENCRYPTED, IN_STORAGE, LATEST, snapshot_problem
from oxide_components.settings.schema.invalid_values import until_invalid
from oxide_components.settings.schema.settings import BackupSettings, Settings, SnapshotBucket

_RESTORE: Final = "backup.restoreFrom"

_NAME: Final = re.compile(r"[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]")
"""
A valid S3 bucket name. See
https://docs.aws.amazon.com/AmazonS3/latest/userguide/bucketnamingrules.html
"""


def directory_problems(settings: Settings) -> Iterator[Problem]:
    key = "backup.directory"
    directory = settings.backup.directory
    yield from _home_problems(key, directory, ONLY_NEW)
    if os.path.exists(directory) and not os.path.isdir(directory):
        yield Problem(
            key,
            show(directory),
            "is not a directory",
            "use a directory, or a path that does not exist yet",
        )
    if directory.lower() == "none" or SWITCHES.get(directory.lower()) is False:
        fix = "to disable local snapshots, set an empty string"
        yield Problem(
            key,
            directory,
            "is used as the name of a directory and does not disable anything",
            fix,
            correction=(key, ""),
            level=WARNING,
        )


def _home_problems(key: str, path: str, level: Level = "refused") -> Iterator[Problem]:
    """Yield a problem if a path starts with a `~` or `$` that could not be expanded."""
    cause = {"~": "a home directory that does not exist", "$": "a variable that is not set"}.get(
        path[:1]
    )
    if cause:
        yield Problem(key, show(path), f"begins with {cause}", "use the full path", level=level)


def bucket_problems(settings: Settings, *, is_secret: bool) -> Iterator[Problem]:
    """Yield the problems of `backup.bucket`, including a secret key stored in plain text."""
    if (bucket := settings.backup.bucket) is None:
        return
    # Pulumi marks the whole `backup` object as secret if one value in it is a secret.
    if bucket.secret_key and not is_secret:
        key = "backup.bucket.secretKey"
        fix = (
            f"`pulumi config set --secret --path {key}`, and create a new key if the stack file "
            "has been shared"
        )
        yield Problem(key, SECRET_TEXT, "is stored in plain text", fix)
        return
    yield from _endpoint_problems(bucket)
    if not _NAME.fullmatch(bucket.bucket):
        reason = "is not a valid bucket name" if bucket.bucket else "is missing"
        fix = "use 3 to 63 lower-case letters, digits, hyphens and dots"
        yield Problem("backup.bucket.bucket", show(bucket.bucket), reason, fix)
    if bool(bucket.access_key) != bool(bucket.secret_key):
        key = f"backup.bucket.{'secretKey' if bucket.access_key else 'accessKey'}"
        fix = "set both keys, or neither to use AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        yield Problem(key, "", "is missing", fix)


@until_invalid()
def _endpoint_problems(bucket: SnapshotBucket) -> Iterator[Problem]:
    path = "backup.bucket.endpoint"
    text = bucket.endpoint
    try:
        url = urlsplit(text)
        host = url.hostname if url.port != 0 else None
    except ValueError:
        host = None
    fix = "use a URL like https://fsn1.your-objectstorage.com"
    if not text:
        yield Problem(path, '""', "is missing", fix)
    elif not host or url.scheme not in ("http", "https"):
        yield Problem(path, show(text), "is not a valid S3 endpoint URL", fix)
    elif url.username is not None or url.path.strip("/") or url.query or url.fragment:
        shown = f"{url.scheme}://{host}"
        yield Problem(path, shown, "must not have credentials, a path, a query or a fragment", fix)
    elif url.scheme == "http" and host not in ("127.0.0.1", "localhost", "::1"):
        reason = "would send the cluster's Secrets in plain text"
        yield Problem(path, show(text), reason, "use https://")
    if bucket.bucket and f"://{bucket.bucket}." in text:
        reason = "includes the bucket's name, so uploads go into a folder named after the bucket"
        fix = "remove the bucket's name from the URL; existing snapshots stay in that folder"
        yield Problem(path, show(text), reason, fix, level=WARNING)


def schedule_problems(settings: Settings) -> Iterator[Problem]:
    """
    Yield errors if `backup.schedule` is set, but `backup.bucket`, its S3 credentials or its public
    age key are missing.
    """
    if not settings.backup.schedule:
        return
    if (bucket := settings.backup.bucket) is None:
        yield Problem("backup.bucket", "", "is missing", "set it, or remove backup.schedule")
        return
    if not bucket.secret_key:
        reason = (
            "is missing, but scheduled snapshots need it: they run in the cluster, which cannot "
            "read your environment"
        )
        fix = "set accessKey and secretKey, or remove backup.schedule"
        yield Problem("backup.bucket.secretKey", "", reason, fix)
    if bucket.age_public_key is None:
        reason = (
            "is missing, but scheduled snapshots must be encrypted, because a snapshot contains "
            "every Secret of the cluster"
        )
        fix = "set the public key that `age-keygen` shows, and keep the private one in a safe place"
        yield Problem("backup.bucket.agePublicKey", "", reason, fix)


def snapshot_problems(settings: Settings) -> Iterator[Problem]:
    """Yield errors if `backup.restoreFrom` is not a usable snapshot file or S3 URL."""
    source = settings.backup.restore_from or ""
    if problems := list(_home_problems(_RESTORE, source)):
        yield from problems
    elif "://" in source:
        yield from _address_problems(source, settings.backup)
    elif source and (reason := snapshot_problem(source)):
        if reason != ENCRYPTED:
            fix = "use the path of a file saved by `talosctl etcd snapshot`, or remove the key"
            yield Problem(_RESTORE, show(source), reason, fix)
        elif not settings.backup.age_key_file:
            fix = "set backup.ageKeyFile to the file with the private key"
            yield Problem(_RESTORE, show(source), reason, fix)


def _address_problems(url: str, backup: BackupSettings) -> Iterator[Problem]:
    folder = url.removeprefix(IN_STORAGE).strip("/")
    if not url.startswith(IN_STORAGE):
        fix = f"download the snapshot and use its path, or use {IN_STORAGE}BUCKET/KEY"
        shown = show(url.partition("?")[0])
        yield Problem(_RESTORE, shown, "is not at the S3 endpoint of backup.bucket", fix)
    elif re.search("[:@]", folder.partition("/")[0]):
        fix = f"write {IN_STORAGE}BUCKET/KEY, and set the keys in backup.bucket"
        yield Problem(_RESTORE, show(url), "contains credentials", fix)
    elif backup.bucket is None:
        fix = "set backup.bucket, whose endpoint and keys are used for the download"
        yield Problem(_RESTORE, show(url), "is an S3 URL, but no bucket is configured", fix)
    elif url.endswith("/") or "/" not in folder:
        fix = f"append {LATEST} to restore the newest snapshot in it"
        right = f"{IN_STORAGE}{folder or backup.bucket.bucket}/{LATEST}"
        yield Problem(
            _RESTORE,
            show(url),
            "is a folder, not a snapshot",
            fix,
            correction=(_RESTORE, right),
            level=ONLY_NEW,
        )


def file_problems(settings: Settings) -> Iterator[Problem]:
    """
    Yield errors if `backup.secretsFile` or `backup.ageKeyFile` names a missing or invalid file.
    """
    for key, name, command, problem in (
        ("backup.secretsFile", "secrets_file", "oxide secrets", secrets_problem),
        ("backup.ageKeyFile", "age_key_file", "age-keygen", key_file_problem),
    ):
        path = getattr(settings.backup, name) or ""
        fix = f"use the path of the file that `{command}` saved, or remove the key"
        if "\n" in path or "SECRET-KEY" in path.upper():
            yield Problem(key, SECRET_TEXT, "is the content of a file, not its path", fix)
        elif homeless := list(_home_problems(key, path)):
            yield from homeless
        elif path and not os.path.isfile(path):
            yield Problem(key, show(path), "is not a file", fix)
        elif path and (defect := problem(path)):
            reason, special_fix = defect
            yield Problem(key, show(path), reason, special_fix or fix)
