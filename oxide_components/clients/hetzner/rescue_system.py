"""Runs a script over SSH in Hetzner's rescue system."""

import logging
import os
from collections.abc import Callable
from typing import Final

import paramiko
from hcloud.servers import BoundServer

from oxide_components.common.process.failed_requests import failed_request
from oxide_components.common.process.progress import WaitTimeoutError, comes_true, wait_until
from oxide_components.errors import OxideError

RESCUE_PORT: Final = int(os.environ.get("OXIDE_RESCUE_PORT", "22"))
"""
The SSH port of Hetzner's rescue system. Tests against the local Hetzner emulator override it,
because listening on port 22 requires root.
"""

_BOOT_TIMEOUT = 300.0
"""The timeout in seconds for the rescue system to accept SSH connections."""

_WRITE_TIMEOUT = 900.0
"""The timeout in seconds for downloading and writing the image."""

_ERRORS: Final = (OSError, EOFError, paramiko.SSHException)

_OTHER_SYSTEM: Final = 113
"""The exit status of `_HOST_CHECK`. Neither bash nor curl uses it."""

_HOST_CHECK: Final = f'[ "$(hostname)" = rescue ] || exit {_OTHER_SYSTEM}\n'
"""Ends a script on a server that has booted from its disk, although rescue was enabled."""


class NoRescueSystemError(OxideError):
    """The server did not come up in the rescue system, so the script has not run."""


class SilentServerError(NoRescueSystemError, WaitTimeoutError):
    """The server accepted no SSH connection."""


def run_script(
    server: BoundServer,
    private_key: paramiko.PKey,
    script: str,
    urn: str | None,
    when_it_answers: Callable[[], None],
) -> str | None:
    """
    Wait until a server's rescue system accepts SSH connections, then run `script` on it.

    Return an error message if the script fails, or None on success.
    """
    if server.public_net.ipv4 is None:
        return f"{server.name} has no public IPv4 address"
    address = server.public_net.ipv4.ip
    # Silence paramiko, which logs a traceback for each connection attempt that is too early.
    logging.getLogger("paramiko").addHandler(logging.NullHandler())
    with paramiko.SSHClient() as ssh:
        # Accept any host key: the server is new and gets no secret, and a man in the middle could
        # not log in to it.
        ssh.set_missing_host_key_policy(paramiko.AutoAddPolicy())

        def reason_to_wait() -> str | None:
            try:
                ssh.connect(
                    address,
                    RESCUE_PORT,
                    username="root",
                    pkey=private_key,
                    allow_agent=False,
                    look_for_keys=False,
                    timeout=10,
                )
            except _ERRORS as error:
                return failed_request(f"{address}: {str(error) or type(error).__name__}")
            return None

        try:
            wait_until("the rescue system", urn, _BOOT_TIMEOUT, reason_to_wait)
        except WaitTimeoutError as error:
            raise SilentServerError(str(error)) from None
        when_it_answers()
        return _failure(ssh, script)


def is_rejected_download(problem: str) -> bool:
    """Return whether curl got an HTTP error, as opposed to a broken connection."""
    return "curl: (22)" in problem


def _failure(ssh: paramiko.SSHClient, script: str) -> str | None:
    try:
        if transport := ssh.get_transport():
            transport.set_keepalive(15)
        stdin, stdout, stderr = ssh.exec_command("bash -euo pipefail -s")
        stdin.write(_HOST_CHECK + script)
        stdin.channel.shutdown_write()
        if not comes_true(stdout.channel.exit_status_ready, _WRITE_TIMEOUT):
            return f"not finished after {_WRITE_TIMEOUT:.0f} s"
        printed = stderr.read().decode(errors="replace").strip().splitlines()
        code = stdout.channel.recv_exit_status()
    except _ERRORS as error:
        return str(error)
    if code == _OTHER_SYSTEM:
        raise NoRescueSystemError("the server booted its base image instead of the rescue system")
    # Keep several lines: each command of the pipeline may have printed an error.
    return None if code == 0 else "; ".join(printed[-3:]) or f"exit {code}"
