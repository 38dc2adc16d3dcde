"""Snapshots of etcd: the bucket that keeps them, and what a file must have to be one."""

import hashlib
import os
import re
from contextlib import suppress
from struct import Struct
from typing import BinaryIO, Final, TypedDict
from urllib.parse import unquote, urlsplit

from oxide_components.formats.user_files import whole_path

from .schema.settings import SnapshotBucket

IN_STORAGE: Final = "s3://"
"""Begins the address of a snapshot in an object storage."""

LATEST: Final = "latest"
"""Ends the address of a folder whose newest snapshot is meant."""

_HETZNER: Final = re.compile(r"([a-z0-9]+)\.your-objectstorage\.com")
"""Hosts of Hetzner's Object Storage, https://docs.hetzner.com/storage/object-storage/overview: they begin with the region."""


_MAGIC = b"\xed\xda\x0c\xed"
_HEAD = Struct("<16x4s4xI28xQ")
"""Begins both first pages of a data file: bbolt's mark, the size of a page and the number of pages (`meta` in https://github.com/etcd-io/bbolt)."""


ENCRYPTED: Final = "is encrypted"
"""What is wrong with a snapshot that has yet to be decrypted."""

_CHECKSUM = 32
"""Bytes of the SHA-256 that etcd sends after the data of a snapshot, https://etcd.io/docs/v3.6/op-guide/recovery/."""

_SECTOR = 512
"""A data file is a multiple of this, as etcdutl takes it to tell whether a checksum follows."""


class Bucket(TypedDict):
    """A bucket and the credentials for it, as `SnapshotBucket` describes them, with what follows from others."""

    endpoint: str
    """Address of the storage, such as https://fsn1.your-objectstorage.com."""
    name: str
    region: str
    prefix: str
    """Folder in the bucket, without slashes around it. Empty for none."""
    access_key: str
    """Access key. Empty leaves both keys to the usual environment, AWS_ACCESS_KEY_ID and the like."""
    secret_key: str
    age_public_key: str
    """Key of age for which all that goes there is encrypted. Empty for none."""


def bucket_of(settings: SnapshotBucket | None, cluster_name: str = "") -> Bucket | None:
    """The bucket as resources take it, with a folder for the cluster unless the settings name one; None for none."""
    if settings is None:
        return None
    hetzner = _HETZNER.fullmatch(urlsplit(settings.endpoint).hostname or "")
    return Bucket(
        endpoint=settings.endpoint,
        name=settings.bucket,
        # Storage without regions expects us-east-1 in signatures.
        region=settings.region or (hetzner[1] if hetzner else "us-east-1"),
        prefix=settings.prefix.strip("/") or cluster_name,
        access_key=settings.access_key,
        secret_key=settings.secret_key,
        age_public_key=settings.age_public_key or "",
    )


def snapshot_source(text: str, bucket: SnapshotBucket | None) -> str:
    """The path or the address of a snapshot: also one that a storage's web page shows is s3://BUCKET/KEY."""
    path = whole_path(text)
    if found := re.match(r"s3:/+", path, re.I):
        address = path[found.end() :]
        return IN_STORAGE + (address.rstrip("/") if address.endswith(f"/{LATEST}/") else address)
    if bucket is None or not path.startswith(("https:", "http:")):
        return path
    # One of them may be no address.
    with suppress(ValueError):
        url, storage = urlsplit(path), urlsplit(bucket.endpoint)
        if url.netloc == storage.netloc:
            return IN_STORAGE + unquote(url.path).lstrip("/")
        if url.netloc == f"{bucket.bucket}.{storage.netloc}":
            return f"{IN_STORAGE}{bucket.bucket}{unquote(url.path)}"
    return path


def is_copied(path: str) -> bool:
    """Whether a snapshot is a copy of etcd's data file, which has no checksum. A member that has lost its quorum gives nothing else."""
    return os.path.getsize(path) % _SECTOR == 0


def snapshot_problem(path: str) -> str:
    """Why a path is no whole snapshot of etcd, as the rest of a sentence; empty if it is one, or a whole data file."""
    if os.path.exists(path) and not os.path.isfile(path):
        return "is no file"
    try:
        with open(path, "rb") as file:
            size = os.path.getsize(path)
            return _damage(file, size) if size else "is an empty file"
    except (OSError, ValueError) as error:
        text = getattr(error, "strerror", None) or str(error)
        return f"cannot be read: {text.lower()}"


def _damage(file: BinaryIO, size: int) -> str:
    head = file.read(_HEAD.size).ljust(_HEAD.size, b"\0")
    if head.startswith(b"age-encryption.org/"):
        return ENCRYPTED
    mark, page, pages = _HEAD.unpack(head)
    if mark != _MAGIC:
        return "is no snapshot of etcd"
    if size % _SECTOR == 0:
        file.seek(page)
        # The older of both may tell of fewer pages.
        second = _HEAD.unpack(file.read(_HEAD.size).ljust(_HEAD.size, b"\0"))
        return "" if size >= page * max(pages, second[2]) else "is cut off"
    if size % _SECTOR != _CHECKSUM:
        return "is cut off"
    file.seek(0)
    digest, chunk = hashlib.sha256(), 1 << 20
    for left in range(size - _CHECKSUM, 0, -chunk):
        digest.update(file.read(min(left, chunk)))
    return "" if file.read() == digest.digest() else "is damaged: its checksum differs"
