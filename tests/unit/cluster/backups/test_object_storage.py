"""Uploads to object storage: the stored file, and the error if the upload fails."""

import http.client
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from oxide_components.cluster.backups.object_storage import fetch, keep
from oxide_components.errors import OxideError
from oxide_components.settings.etcd_snapshots import Bucket
from tests.support.fakes.servers.object_storage import (
    ACCESS_KEY,
    REGION,
    SECRET_KEY,
    ObjectStorage,
    object_storage,
)

CONTENT = b"etcd" * 300_000


@pytest.fixture
def storage(monkeypatch: pytest.MonkeyPatch) -> Iterator[ObjectStorage]:
    """A storage with one bucket, and an environment without credentials of the machine."""
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_PROFILE"):
        monkeypatch.delenv(name, raising=False)
    for name in ("AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE"):
        monkeypatch.setenv(name, "/dev/null")
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    with object_storage("backups") as server:
        yield server


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "prod-20261129T120000Z.db"
    path.write_bytes(CONTENT)
    return path


def _bucket(storage: ObjectStorage, **changes: str) -> Bucket:
    values: Any = {
        "endpoint": storage.endpoint,
        "name": "backups",
        "region": REGION,
        "prefix": "",
        "access_key": ACCESS_KEY,
        "secret_key": SECRET_KEY,
    }
    return {**values, **changes}


@pytest.mark.parametrize(
    ("prefix", "key"),
    [
        ("", "prod-20261129T120000Z.db"),
        ("etcd/prod eu", "etcd/prod eu/prod-20261129T120000Z.db"),
    ],
)
def test_a_file_is_uploaded_under_the_prefix_and_its_name(
    storage: ObjectStorage, file: Path, prefix: str, key: str
) -> None:
    assert keep(file, _bucket(storage, prefix=prefix)) == f"s3://backups/{key}"
    assert storage.buckets == {"backups": {key: CONTENT}}
    assert [request.split()[0] for request in storage.requests] == ["PUT", "HEAD"]


def test_credentials_come_from_the_environment_where_the_bucket_has_none(
    storage: ObjectStorage, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", ACCESS_KEY)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET_KEY)

    keep(file, _bucket(storage, access_key="", secret_key=""))

    assert storage.buckets["backups"]


def test_a_truncated_upload_is_an_error(storage: ObjectStorage, file: Path) -> None:
    storage.dropped_bytes = 1

    assert "1199999 of 1200000 bytes were stored" in _upload_error(file, _bucket(storage))


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"name": "lost"}, "NoSuchBucket"),
        ({"secret_key": "wrong-secret-key"}, "SignatureDoesNotMatch"),
        ({"region": "hel1"}, "SignatureDoesNotMatch"),
        ({"access_key": "somebody"}, "InvalidAccessKeyId"),
        ({"access_key": "", "secret_key": ""}, "set accessKey and secretKey"),
        ({"endpoint": "http://127.0.0.1:1"}, "Could not connect to the endpoint"),
    ],
)
def test_an_upload_error_names_the_object_and_the_cause_but_no_secret(
    storage: ObjectStorage, file: Path, changes: dict[str, str], reason: str
) -> None:
    text = _upload_error(file, _bucket(storage, **changes))

    assert text.startswith(f"s3://{changes.get('name', 'backups')}/prod-20261129T120000Z.db: ")
    assert reason in text
    assert "secret-key" not in text
    assert storage.buckets == {"backups": {}}


def test_uploading_a_missing_file_is_an_error(storage: ObjectStorage, tmp_path: Path) -> None:
    assert "No such file" in _upload_error(tmp_path / "gone.db", _bucket(storage))


@pytest.mark.parametrize(("sent", "status"), [(b"snapshot", 200), (b"Snapshot", 403)])
def test_the_fake_storage_verifies_a_chunked_upload_from_talos_backup(
    storage: ObjectStorage, sent: bytes, status: int
) -> None:
    """
    A recorded upload from its library, minio-go 7.0.84, which signs the body in chunks without TLS.
    """
    headers = {
        "Host": "127.0.0.1:7171",
        "Authorization": f"AWS4-HMAC-SHA256 Credential={ACCESS_KEY}/20261218/{REGION}/s3/aws4_request,"
        "SignedHeaders=host;x-amz-content-sha256;x-amz-date;x-amz-decoded-content-length,"
        "Signature=5c21652a8cc451201f1f17ab0195eec99a90e00c284ec5ede07979fb02d7734b",
        "X-Amz-Content-Sha256": "STREAMING-AWS4-HMAC-SHA256-PAYLOAD",
        "X-Amz-Date": "20261218T224627Z",
        "X-Amz-Decoded-Content-Length": "8",
    }
    body = (
        b"8;chunk-signature=5f7cb6f6070b159d6db6145f3b312e703a3e97729429a5007430500d395deb0d\r\n%s\r\n"
        b"0;chunk-signature=98261eb319b6838152e0a51c0278a4a04481342774ca73f61234af1e34ad72d5\r\n\r\n"
    )
    connection = http.client.HTTPConnection("127.0.0.1", storage.server_port)
    connection.request("PUT", "/backups/prod/one.age", body % sent, headers)
    response = connection.getresponse()
    response.read()
    connection.close()

    assert response.status == status
    assert storage.buckets["backups"] == ({"prod/one.age": sent} if status == 200 else {})


def _upload_error(file: Path, bucket: Bucket) -> str:
    with pytest.raises(OxideError) as raised:
        keep(file, bucket)
    return str(raised.value)


def test_an_upload_that_is_corrupted_is_not_stored(storage: ObjectStorage, file: Path) -> None:
    storage.corrupts = True

    with pytest.raises(OxideError, match="BadDigest"):
        keep(file, _bucket(storage))

    assert storage.buckets["backups"] == {}


def test_a_download_that_keeps_breaking_is_an_error_of_oxide(storage, file, tmp_path, monkeypatch):
    def break_off(handler):
        handler.send_response(200)
        handler.send_header("Content-Length", str(len(CONTENT)))
        handler.end_headers()
        handler.wfile.write(CONTENT[:1000])
        handler.close_connection = True

    keep(file, _bucket(storage))
    monkeypatch.setattr(storage.RequestHandlerClass, "do_GET", break_off)

    with pytest.raises(OxideError, match="try again"):
        fetch(f"s3://backups/{file.name}", _bucket(storage), tmp_path / "copy.db")
