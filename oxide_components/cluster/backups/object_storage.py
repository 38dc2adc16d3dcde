"""Upload, list and download files in S3-compatible object storage, such as Hetzner's."""

import base64
import hashlib
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

lazy import boto3
lazy from boto3.exceptions import RetriesExceededError
lazy from botocore.config import Config
lazy from botocore.exceptions import BotoCoreError, ClientError, NoCredentialsError

from oxide_components.errors import OxideError
from oxide_components.settings.etcd_snapshots import Bucket

_CONNECT_TIMEOUT = 10
_READ_TIMEOUT = 120
_ATTEMPTS = 3


def keep(file: Path, bucket: Bucket) -> str:
    """Upload a file of at most 5 GiB, verify its size, and return its URL, `s3://BUCKET/KEY`."""
    key = "/".join(part for part in (bucket["prefix"], file.name) if part)
    address = f"s3://{bucket['name']}/{key}"
    with _client(bucket, address) as client:
        size = file.stat().st_size
        with file.open("rb") as body:
            # S3 requires MD5 here. It only detects accidental corruption.
            digest = hashlib.file_digest(body, lambda: hashlib.md5(usedforsecurity=False))
            checksum = base64.b64encode(digest.digest()).decode()
            body.seek(0)
            # No multipart upload, so that the server verifies a checksum of the whole file.
            client.put_object(Bucket=bucket["name"], Key=key, Body=body, ContentMD5=checksum)
        head: dict[str, Any] = client.head_object(Bucket=bucket["name"], Key=key)
    if (arrived := head["ContentLength"]) != size:
        raise OxideError(
            f"{address}: the upload is incomplete, {arrived} of {size} bytes were stored"
        )
    return address


def listed(address: str, bucket: Bucket) -> list[str]:
    """Like `objects`, but raise if there are none."""
    if not (addresses := objects(address, bucket)):
        raise OxideError(f"{address}: no objects found")
    return addresses


def objects(address: str, bucket: Bucket) -> list[str]:
    """Return the object URLs under `s3://BUCKET/FOLDER/`, oldest first."""
    name, folder = _parts(address)
    with _client(bucket, address) as client:
        pages = client.get_paginator("list_objects_v2").paginate(Bucket=name, Prefix=folder)
        entries = [*page.get("Contents", ()) for page in pages]
    entries.sort(key=lambda entry: entry["LastModified"])
    return [f"s3://{name}/{entry['Key']}" for entry in entries]


def fetch(address: str, bucket: Bucket, file: Path) -> None:
    """Download the object at `s3://BUCKET/KEY` to a file."""
    name, key = _parts(address)
    with _client(bucket, address) as client:
        client.download_file(name, key, str(file))


def identity(address: str, bucket: Bucket) -> str:
    """Return a cache key for an object: its endpoint, URL and, if available, modification time."""
    name, key = _parts(address)
    text = f"{bucket['endpoint']} {address}"
    with suppress(OxideError), _client(bucket, address) as client:
        return f"{text} {client.head_object(Bucket=name, Key=key)['LastModified']}"
    return text


def _parts(address: str) -> tuple[str, str]:
    name, _, key = address.removeprefix("s3://").partition("/")
    return name, key


@contextmanager
def _client(bucket: Bucket, address: str) -> Iterator[Any]:
    """Yield an S3 client. Raise S3 errors as OxideError, with `address` but no credentials."""
    try:
        yield boto3.session.Session().client(
            "s3",
            endpoint_url=bucket["endpoint"],
            region_name=bucket["region"],
            aws_access_key_id=bucket["access_key"] or None,
            aws_secret_access_key=bucket["secret_key"] or None,
            config=Config(
                signature_version="s3v4",
                connect_timeout=_CONNECT_TIMEOUT,
                read_timeout=_READ_TIMEOUT,
                retries={"mode": "standard", "total_max_attempts": _ATTEMPTS},
                # Use path-style URLs: a bucket name with dots would not match the TLS certificate.
                s3={"addressing_style": "path"},
                # Some S3 implementations do not support the newer checksum algorithms.
                request_checksum_calculation="when_required",
                response_checksum_validation="when_required",
            ),
        )
    except NoCredentialsError:
        raise OxideError(
            f"{address}: no credentials; set accessKey and secretKey of the bucket, or "
            "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the environment"
        ) from None
    except RetriesExceededError:
        raise OxideError(f"{address}: the download keeps breaking; try again") from None
    except (BotoCoreError, ClientError, OSError) as error:
        raise OxideError(f"{address}: {error}") from None
