"""
An S3 server on loopback for the requests that Oxide and its clusters send.

It verifies signatures and checksums as documented:

    https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html
    https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-streaming.html
"""

import base64
import hashlib
import hmac
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from email.utils import format_datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

from tests.support.fakes.servers.serving import serving

ACCESS_KEY = "planted-access-key"
SECRET_KEY = "planted-secret-key"
REGION = "fsn1"

_IN_CHUNKS = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
"""The value that replaces the body's checksum when a client such as talos-backup signs chunks."""

_UNSIGNED = "UNSIGNED-PAYLOAD"
"""The value that replaces the body's checksum when boto3 uploads over HTTPS."""


class ObjectStorage(ThreadingHTTPServer):
    """
    One account with buckets.

    Attributes:
        buckets: Objects of each bucket.
        dropped_bytes: Number of bytes that are silently dropped from the end of each upload.
        corrupts: Whether each upload is changed before its Content-MD5 is compared.
        refuses: An error code for every upload, such as QuotaExceeded. Empty for none.
        secret_key: The key that signatures are checked with.
        requests: Method and path of every request.
    """

    daemon_threads = True

    def __init__(self, *buckets: str) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.buckets: dict[str, dict[str, bytes]] = {name: {} for name in buckets}
        self.dropped_bytes = 0
        self.corrupts = False
        self.refuses = ""
        self.secret_key = SECRET_KEY
        self._uploads = 0
        self.requests: list[str] = []
        self.times: dict[tuple[str, str], str] = {}

    @property
    def endpoint(self) -> str:
        """The server's URL."""
        return f"http://127.0.0.1:{self.server_port}"

    def put(self, bucket: str, key: str, content: bytes) -> None:
        """Store an object. Each upload gets a later timestamp."""
        self.buckets[bucket][key] = content
        self._uploads += 1
        self.times[bucket, key] = f"2026-11-29T12:00:{self._uploads:02}.000Z"


@contextmanager
def object_storage(*buckets: str) -> Iterator[ObjectStorage]:
    """A storage that runs as long as the block lasts."""
    with serving(ObjectStorage(*buckets)) as server:
        yield server


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: ObjectStorage

    def do_PUT(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if (target := self._authorize(body)) is None:
            return
        bucket, key = target
        if self.server.refuses:
            self._respond_with_error(403, self.server.refuses)
            return
        if self.headers["x-amz-content-sha256"] == _IN_CHUNKS:
            body = b"".join(chunk for _, chunk in _chunks(body))
        if self.server.corrupts:
            body = body[::-1]
        if self.headers.get("Content-MD5", checksum := _checksum(body)) != checksum:
            self._respond_with_error(400, "BadDigest")
            return
        self.server.put(bucket, key, body[: len(body) - self.server.dropped_bytes])
        self._respond(200, ETag=f'"{hashlib.md5(body, usedforsecurity=False).hexdigest()}"')

    def do_HEAD(self) -> None:
        if (target := self._authorize(b"")) is None:
            return
        bucket, key = target
        if (content := self.server.buckets[bucket].get(key)) is not None:
            uploaded = datetime.fromisoformat(self.server.times[bucket, key])
            self._respond(200, content, **{"Last-Modified": format_datetime(uploaded, usegmt=True)})
        else:
            self._respond_with_error(404, "NoSuchKey")

    def do_GET(self) -> None:
        if "list-type=2" not in self.path:
            self.do_HEAD()
        elif target := self._authorize(b""):
            (prefix,) = parse_qs(urlsplit(self.path).query).get("prefix", [""])
            listed = "".join(
                f"<Contents><Key>{key}</Key><LastModified>{self.server.times[target[0], key]}</LastModified></Contents>"
                for key in self.server.buckets[target[0]]
                if key.startswith(prefix)
            )
            self._respond(200, f"<ListBucketResult>{listed}</ListBucketResult>".encode())

    def _authorize(self, body: bytes) -> tuple[str, str] | None:
        """Verify a request's signature, and return its bucket and key."""
        self.server.requests.append(f"{self.command} {self.path}")
        path = urlsplit(self.path).path
        bucket, _, key = unquote(path).removeprefix("/").partition("/")
        if f"Credential={ACCESS_KEY}/" not in self.headers.get("Authorization", ""):
            self._respond_with_error(403, "InvalidAccessKeyId")
        elif not self._is_signed(body):
            self._respond_with_error(403, "SignatureDoesNotMatch")
        elif bucket not in self.server.buckets:
            self._respond_with_error(404, "NoSuchBucket")
        else:
            return bucket, key
        return None

    def _is_signed(self, body: bytes) -> bool:
        fields = dict(
            part.strip().split("=", 1)
            for part in self.headers["Authorization"].partition(" ")[2].split(",")
        )
        _, date, region, service, end = fields["Credential"].split("/")
        scope = f"{date}/{region}/{service}/{end}"
        digest = self.headers["x-amz-content-sha256"]
        names = fields["SignedHeaders"].split(";")
        path, _, query = self.path.partition("?")
        request = "\n".join(
            [
                self.command,
                path,
                "&".join(sorted(query.split("&"))),
                *(f"{name}:{self.headers[name].strip()}" for name in names),
                "",
                fields["SignedHeaders"],
                digest,
            ]
        )
        key = f"AWS4{self.server.secret_key}".encode()
        for part in (date, REGION, "s3", "aws4_request"):
            key = hmac.digest(key, part.encode(), "sha256")

        def signature(kind: str, *parts: str) -> str:
            text = "\n".join([kind, self.headers["x-amz-date"], scope, *parts])
            return hmac.digest(key, text.encode(), "sha256").hex()

        if digest == _IN_CHUNKS:
            # Each chunk is signed together with the signature before it.
            last = fields["Signature"]
            for signed, chunk in _chunks(body):
                digests = (_sha256(b""), _sha256(chunk))
                if signature("AWS4-HMAC-SHA256-PAYLOAD", last, *digests) != signed:
                    return False
                last = signed
        elif digest == _UNSIGNED:
            if not isinstance(self.connection, ssl.SSLSocket):
                return False
        elif digest != _sha256(body):
            return False
        return {"host", "x-amz-date", "x-amz-content-sha256"} <= set(names) and signature(
            "AWS4-HMAC-SHA256", _sha256(request.encode())
        ) == fields["Signature"]

    def _respond_with_error(self, status: int, code: str) -> None:
        # A response to HEAD has no body, so clients see only the status.
        text = f"<Error><Code>{code}</Code><Message>{code}</Message></Error>"
        self._respond(status, text.encode())

    def _respond(self, status: int, body: bytes = b"", **headers: str) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, *_: Any) -> None:
        """Disable logging. Tests read `requests` instead."""


def _chunks(body: bytes) -> Iterator[tuple[str, bytes]]:
    """
    Signature and content of each chunk of a body that is signed in chunks; the last one is empty.
    """
    while body:
        head, _, body = body.partition(b"\r\n")
        size, _, signed = head.decode().partition(";chunk-signature=")
        yield signed, body[: int(size, 16)]
        body = body[int(size, 16) + 2 :]


def _sha256(text: bytes) -> str:
    return hashlib.sha256(text).hexdigest()


def _checksum(body: bytes) -> str:
    return base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()
