"""The emulated rescue system: an SSH server that writes Image Factory images to the disk."""

# ruff: noqa: ARG002  parameters are the library's

import hashlib
import re
import socketserver
import threading
from collections.abc import Callable, Collection
from functools import partial
from typing import Any

import paramiko
import yaml
from paramiko.common import AUTH_FAILED, AUTH_SUCCESSFUL, OPEN_SUCCEEDED

from lab.hetzner.faults import Faults
from lab.hetzner.firewall_match import admits
from lab.hetzner.store import Record, Store

MISSING = ".99"
"""Version suffix that makes the emulated Image Factory report an unknown image."""

_HOSTNAME = "rescue"
_SSH_PORT = 22

_HOST_CHECK = re.compile(r'\[ "\$\(hostname\)" = (\S+) \] \|\| exit (\d+)\n')
_SCHEMATIC = re.compile(r"--data-binary '([^']*)' https://factory\.talos\.dev/schematics")
_IMAGE = re.compile(
    r"https://factory\.talos\.dev/image/([0-9a-f]{64})/(v[0-9.]+)/hcloud-(amd64|arm64)\.raw\.xz"
)

_SCHEMATICS = {"376567988ad370138ad8b2698212367b8edcb69b5fd68c80be1f2ec7d603b4ba"}
"""IDs of the schematics known to the shared Image Factory. Initially only the empty schematic."""

_Shell = Callable[[str], tuple[str, int]]


class Rescue:
    """The running rescue systems. They stop with the emulator."""

    def __init__(self, store: Store, faults: Faults, port: int) -> None:
        self._faults = faults
        self._store = store
        self._port = port
        self._running: dict[int, _SshServer] = {}

    def boot(self, server: Record) -> None:
        """On power-on, start the server's rescue system if it is enabled. This also disables it."""
        self.end(server["id"])
        address = next(self._store.where("primary_ip", assignee_id=server["id"], type="ipv4"), None)
        if not server["rescue_enabled"] or address is None:
            return
        server["rescue_enabled"] = False
        if self._faults.take("rescue_never_answers", "", ""):
            return
        hostname = _HOSTNAME
        key_ids = server["rescue_keys"]
        if self._faults.take("rescue_boots_base_image", "", ""):
            hostname = server["name"]
            key_ids = server["ssh_keys"]
        ssh_keys = [self._store.get("ssh_key", key) for key in key_ids]
        keys = {key["public_key"].split()[1] for key in ssh_keys if key}
        shell = partial(run, machine=server, hostname=hostname)
        allows = partial(admits, self._store, server, _SSH_PORT)
        self._running[server["id"]] = _SshServer((address["ip"], self._port), keys, shell, allows)

    def end(self, key: int) -> None:
        """Stop the rescue system of a server that is powered off or deleted."""
        if running := self._running.pop(key, None):
            running.end()

    def close(self) -> None:
        """Stop all rescue systems."""
        for key in list(self._running):
            self.end(key)


class _SshServer(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True

    def __init__(
        self,
        address: tuple[str, int],
        keys: Collection[str],
        shell: _Shell,
        allows: Callable[[str], bool],
    ) -> None:
        super().__init__(address, _Connection)
        self._allows = allows
        self.keys = keys
        self.shell = shell
        self.host_key = paramiko.ECDSAKey.generate()
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def verify_request(self, request: Any, client_address: Any) -> bool:
        return self._allows(client_address[0])

    def end(self) -> None:
        self.shutdown()
        self.server_close()


class _Connection(socketserver.BaseRequestHandler):
    server: _SshServer

    def handle(self) -> None:
        transport = paramiko.Transport(self.request)
        transport.add_server_key(self.server.host_key)
        transport.start_server(server=_Login(self.server.keys, self.server.shell))
        transport.join()


class _Login(paramiko.ServerInterface):
    """Accepts the given SSH keys and runs one command at a time."""

    def __init__(self, keys: Collection[str], shell: _Shell) -> None:
        self._keys = keys
        self._shell = shell

    def get_allowed_auths(self, username: str) -> str:
        return "publickey"

    def check_auth_publickey(self, username: str, key: paramiko.PKey) -> int:
        known = username == "root" and key.get_base64() in self._keys
        return AUTH_SUCCESSFUL if known else AUTH_FAILED

    def check_channel_request(self, kind: str, chanid: int) -> int:
        return OPEN_SUCCEEDED

    def check_channel_exec_request(self, channel: paramiko.Channel, command: bytes) -> bool:
        threading.Thread(target=_answer, args=(self._shell, channel), daemon=True).start()
        return True


def run(script: str, machine: Record, hostname: str = _HOSTNAME) -> tuple[str, int]:
    """
    Emulate a script, and return its output and exit status.

    Only one script is supported: it optionally checks the hostname and registers a schematic, then
    writes an Image Factory image to the disk.
    """
    if (check := _HOST_CHECK.match(script)) and check[1] != hostname:
        return "", int(check[2])
    if schematic := _SCHEMATIC.search(script):
        _SCHEMATICS.add(_id_of(schematic[1]))
    image = _IMAGE.search(script)
    if image is None:
        return "bash: command not found", 127
    if image[1] not in _SCHEMATICS or image[2].endswith(MISSING):
        return "curl: (22) The requested URL returned error: 404", 22
    # A system that runs from the disk keeps writing to it, which ruins the image without an error.
    if hostname == _HOSTNAME:
        machine["disk"] = {"os": "talos", "talos_version": image[2], "schematic": image[1]}
    return "", 0


class _FactoryDumper(yaml.SafeDumper):
    """Writes YAML as the factory does."""

    def increase_indent(self, flow: bool = False, indentless: bool = False) -> None:
        super().increase_indent(flow, indentless=False)


def _id_of(schematic: str) -> str:
    """The ID that the Image Factory gives a schematic, regardless of its formatting."""
    text = yaml.dump(yaml.safe_load(schematic), Dumper=_FactoryDumper, indent=4)
    return hashlib.sha256(text.encode()).hexdigest()


def _answer(shell: _Shell, channel: paramiko.Channel) -> None:
    output, code = shell(channel.makefile("rb").read().decode())
    channel.sendall_stderr(output.encode())
    channel.send_exit_status(code)
    channel.close()
