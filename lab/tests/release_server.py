"""A loopback mirror that serves releases in upstream's format and can inject faults."""

import hashlib
import io
import tarfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from lab.tools.releases import Release

PROGRAM = b"#!/bin/sh\n" + b"#" * 990


class ReleaseServer(ThreadingHTTPServer):
    """Serves `files` by host and path. `faults` maps a path to `silent`, `stalls` or `cut`."""

    daemon_threads = True
    request_queue_size = 50

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.files: dict[str, bytes] = {}
        self.faults: dict[str, str] = {}
        self.requested_paths: list[str] = []
        self.end = threading.Event()

    def publish(self, release: Release, *programs: str) -> None:
        """
        Serves a release and its checksum. An archive also contains a file that must not be
        extracted.
        """
        content = PROGRAM
        if release.path.endswith(".tar.gz"):
            packed = io.BytesIO()
            with tarfile.open(fileobj=packed, mode="w:gz") as archive:
                for name in ("../../notice", *(f"./made/{program}" for program in programs)):
                    member = tarfile.TarInfo(name)
                    member.size = len(PROGRAM)
                    archive.addfile(member, io.BytesIO(PROGRAM))
            content = packed.getvalue()
        self.files[release.path] = content
        checksum = hashlib.sha256(content).hexdigest()
        if release.checksum.endswith(".sha256"):
            self.files[release.checksum] = checksum.encode()
        else:
            line = f"{checksum}  ./{release.path.rpartition('/')[2]}\n"
            others = self.files.get(release.checksum, b"0" * 64 + b"  another.tar.gz\n")
            self.files[release.checksum] = others + line.encode()


class _Handler(BaseHTTPRequestHandler):
    server: ReleaseServer

    def do_GET(self) -> None:
        path = self.path.removeprefix("/")
        self.server.requested_paths.append(path)
        fault = self.server.faults.get(path)
        if fault == "silent":
            self.server.end.wait()
            return
        content = self.server.files.get(path, b"")
        self.send_response(200 if content else 404)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content[: len(content) // 2] if fault else content)
        if fault == "stalls":
            self.wfile.flush()
            self.server.end.wait()

    def log_message(self, *_arguments: object) -> None:
        pass


@contextmanager
def running() -> Iterator[ReleaseServer]:
    """A server for as long as the block runs."""
    with ReleaseServer() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.end.set()
        server.shutdown()
