"""
Pass machine configs from a Pulumi preview to the `oxide config` command that started the preview.

The configs are sent over a Unix socket in a private directory. They contain secrets, so they must
not pass through Pulumi's logs, events or outputs, which a Pulumi backend may store.
"""

import json
import os
import socket
import socketserver
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from typing import Any, Final

import pulumi

from oxide_components.common.process.private_files import scratch_directory
from oxide_components.errors import OxideError

SOCKET: Final = "OXIDE_CONFIG_SOCKET"
"""
The environment variable with the path of the Unix socket on which `oxide config` listens. The
Pulumi program and its plugins inherit the variable.
"""


@dataclass(frozen=True, kw_only=True)
class DesiredConfig:
    """The machine config of one node, or of all nodes of an autoscaled pool."""

    cluster: str
    """The cluster's name. Empty if it is unknown in the preview."""
    node: str
    """The node's name. Empty for an autoscaled pool, or if it is unknown in the preview."""
    pool: str
    machine_type: str
    """`controlplane` or `worker`."""
    text: str = field(repr=False)
    """The config as YAML. Empty if it depends on a resource that does not exist yet."""
    has_placeholder_secrets: bool = False
    unknown_patches: int = 0
    """
    The number of config patches that have not been applied to `text`, because their values are
    unknown in the preview.
    """

    @property
    def name(self) -> str:
        return self.node or "-".join(filter(None, (self.cluster, self.pool)))


@dataclass
class Received:
    """The machine configs and secrets that `oxide config` has received from a preview."""

    configs: list[DesiredConfig] = field(default_factory=list)
    secrets: set[str] = field(default_factory=set, repr=False)
    """Patches and other strings that Pulumi treats as secrets."""


def is_requested() -> bool:
    """Return whether this process is part of a Pulumi preview that `oxide config` has started."""
    return SOCKET in os.environ and pulumi.runtime.is_dry_run()


def send(*, config: DesiredConfig | None = None, secrets: Sequence[Any] = ()) -> None:
    """
    Send data from a Pulumi preview to the `oxide config` process that started it, over a Unix
    socket.

    `config` is a node's machine config, and `secrets` are values that the command masks in its
    output. Either can be omitted. Returns once the command has received the data.
    """
    message = {"config": config and asdict(config), "secrets": list(strings_in(secrets))}
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(os.environ[SOCKET])
        connection.sendall(json.dumps(message).encode() + b"\n")
        connection.recv(1)


@contextmanager
def receiving() -> Iterator[Received]:
    """
    Listen on a Unix socket, and collect the machine configs and secrets sent by the Pulumi previews
    that run inside the `with` block.
    """
    received = Received()

    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            # The line is incomplete if the preview was interrupted.
            if (line := self.rfile.readline()).endswith(b"\n"):
                message = json.loads(line)
                received.secrets.update(message["secrets"])
                if message["config"]:
                    received.configs.append(DesiredConfig(**message["config"]))

    with scratch_directory() as directory:
        path = str(directory / "socket")
        try:
            server = socketserver.UnixStreamServer(path, Handler)
        except OSError as error:
            fix = "set TMPDIR to a local directory with a short path, such as /tmp"
            raise OxideError(f"cannot create the socket {path}: {error}; {fix}") from None
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        os.environ[SOCKET] = path
        try:
            yield received
        finally:
            del os.environ[SOCKET]
            server.shutdown()
            server.server_close()


def strings_in(value: Any) -> Iterator[str]:
    """Yield all strings in nested dicts, lists and tuples. Dict keys are skipped."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict | list | tuple):
        entries = value.values() if isinstance(value, dict) else value
        for entry in entries:
            yield from strings_in(entry)
