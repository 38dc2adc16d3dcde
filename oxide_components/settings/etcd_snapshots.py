"""Resolves the S3 bucket for etcd snapshots, and validates snapshot files."""

import hashlib
import os
import re
from contextlib import suppress
from struct import Struct
from typing import BinaryIO, Final, TypedDict
from urllib.parse import unquote, urlsplit

from oxide_components.common.formats.user_files import whole_path

lazy from .schema.settings import SnapshotBucket

IN_STORAGE: Final = "s3://"
"""The prefix of a snapshot's S3 URL."""

LATEST: Final = "latest"
"""The last segment of an S3 URL that selects the newest snapshot in a folder."""

_REGIONAL_HOSTS: Final = (
    r"([a-z0-9]+)\.your-objectstorage\.com",
    r"(?:.+\.)?s3(?:-fips)?(?:\.dualstack)?[.-]([a-z]{2}(?:-[a-z]+)+-[0-9]+)"
    r"(?:\.vpce)?\.amazonaws\.com(?:\.cn)?",
    r"s3\.([a-z0-9-]+)\.(?:scw\.cloud|io\.cloud\.ovh\.net)",
)
"""Each regex captures the region in a hostname of Hetzner, AWS, Scaleway or OVHcloud."""


_MAGIC = b"\xed\xda\x0c\xed"
_HEAD = Struct("<16x4s4xI28xQ")
"""
The layout of a meta page in bbolt, etcd's database format: magic number, page size and page count.
A database file starts with two such pages. See `meta` in https://github.com/etcd-io/bbolt
"""


ENCRYPTED: Final = "is encrypted"
"""The result of `snapshot_problem` for a snapshot that is encrypted with age."""

_CHECKSUM = 32
"""
The length in bytes of the SHA-256 checksum that etcd appends to a snapshot. See
https://etcd.io/docs/v3.6/op-guide/recovery/
"""

_SECTOR = 512
"""
The size of an etcd database file is a multiple of this number of bytes. If a snapshot is
`_CHECKSUM` bytes longer than such a multiple, it ends with a checksum. etcdutl uses the same test.
"""


class Bucket(TypedDict):
    """An S3 bucket and its credentials: a `SnapshotBucket` with the defaults filled in."""

    endpoint: str
    """The URL of the S3 endpoint, such as https://fsn1.your-objectstorage.com."""
    name: str
    region: str
    prefix: str
    """The key prefix in the bucket, without leading or trailing slashes. Can be empty."""
    access_key: str
    """The S3 access key. If empty, both keys come from the standard AWS sources."""
    secret_key: str
    age_public_key: str
    """The public age key with which uploads are encrypted. Empty for no encryption."""


def bucket_of(settings: SnapshotBucket | None, cluster_name: str = "") -> Bucket | None:
    """
    Convert the `backup.bucket` settings to a `Bucket`, which can be passed to a resource.

    Return None if no bucket is configured. The key prefix defaults to the cluster's name.
    """
    if settings is None:
        return None
    return Bucket(
        endpoint=settings.endpoint,
        name=settings.bucket,
        region=settings.region or _region_of(settings.endpoint),
        prefix=settings.prefix.strip("/") or cluster_name,
        access_key=settings.access_key,
        secret_key=settings.secret_key,
        age_public_key=settings.age_public_key or "",
    )


def _region_of(endpoint: str) -> str:
    host = urlsplit(endpoint).hostname or ""
    for pattern in _REGIONAL_HOSTS:
        if match := re.fullmatch(pattern, host):
            return match[1]
    # S3 servers without regions expect us-east-1 in request signatures.
    return "us-east-1"


def snapshot_source(text: str, bucket: SnapshotBucket | None) -> str:
    """
    Normalize `backup.restoreFrom` to a local path or to `s3://BUCKET/KEY`.

    An HTTP(S) URL at the bucket's endpoint is converted too.
    """
    path = whole_path(text)
    if match := re.match(r"s3:/+", path, re.I):
        address = path[match.end() :]
        return IN_STORAGE + (address.rstrip("/") if address.endswith(f"/{LATEST}/") else address)
    if bucket is None or not path.startswith(("https:", "http:")):
        return path
    # `urlsplit` raises ValueError if the snapshot's URL or the bucket's endpoint is invalid.
    with suppress(ValueError):
        url = urlsplit(path)
        storage = urlsplit(bucket.endpoint)
        if url.netloc == storage.netloc:
            return IN_STORAGE + unquote(url.path).lstrip("/")
        if url.netloc == f"{bucket.bucket}.{storage.netloc}":
            return f"{IN_STORAGE}{bucket.bucket}{unquote(url.path)}"
    return path


def is_copied(path: str) -> bool:
    """
    Return whether a snapshot is a plain copy of etcd's database file, without a checksum.

    If etcd has lost quorum, copying this file is the only way to back up its data.
    """
    return os.path.getsize(path) % _SECTOR == 0


def snapshot_problem(path: str) -> str:
    """
    Return why a file is not a complete etcd snapshot or database, or "" if it is one.

    The result is a phrase such as "is truncated".
    """
    if os.path.exists(path) and not os.path.isfile(path):
        return "is not a file"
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
        return "is not an etcd snapshot"
    if size % _SECTOR == 0:
        file.seek(page)
        # Read both meta pages: the older one may have a lower page count.
        second = _HEAD.unpack(file.read(_HEAD.size).ljust(_HEAD.size, b"\0"))
        return "" if size >= page * max(pages, second[2]) else "is truncated"
    if size % _SECTOR != _CHECKSUM:
        return "is truncated"
    file.seek(0)
    digest = hashlib.sha256()
    chunk = 1 << 20
    for left in range(size - _CHECKSUM, 0, -chunk):
        digest.update(file.read(min(left, chunk)))
    return "" if file.read() == digest.digest() else "is corrupt: its checksum does not match"


def is_latest(file: str) -> bool:
    """Return whether this downloaded file was selected as the newest of a folder."""
    return file.endswith(f".{LATEST}")
