"""Runs a server in a thread during a test."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path
from threading import Thread


@contextmanager
def serving[Server: HTTPServer](server: Server) -> Iterator[Server]:
    """Run the server while the block runs."""
    thread = Thread(target=server.serve_forever, args=(0.01,), daemon=True)
    thread.start()
    try:
        yield server
    finally:
        server.shutdown()
        server.server_close()
        thread.join()


@contextmanager
def serving_files(directory: Path) -> Iterator[str]:
    """Yield the URL of a directory."""
    handler = partial(SimpleHTTPRequestHandler, directory=directory)
    with serving(HTTPServer(("127.0.0.1", 0), handler)) as server:
        yield f"http://127.0.0.1:{server.server_port}"
