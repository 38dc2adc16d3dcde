"""
The shell scripts that the pods run.

They use only applets and flags that both Docker's BusyBox (`make defconfig`) and Debian's have.
Debian's lacks `wget -T` and `nc -z`. `ping` would need a capability.
"""

import hashlib
import shlex
from collections.abc import Iterable, Sequence
from functools import cache
from typing import Final, NamedTuple

from oxide_components.cluster.hetzner.verify_objects import NAME

PORT: Final = 8080

_FIRST, _LAST = 1_000_000, 1_131_071
_MEGABYTE: Final = f"seq {_FIRST} {_LAST}"

_KILLED: Final = 137

SERVE: Final = f"""set -e
echo {NAME} >/tmp/small
{_MEGABYTE} >/tmp/large
echo {NAME}
exec httpd -f -p {PORT} -h /tmp
"""
WRITE: Final = f"{_MEGABYTE} >/data/large && sync"
READ: Final = "sha256sum </data/large >/dev/termination-log"

_RUNNER: Final = """probe() {
  for attempt in $(seq "$2"); do
    [ "$attempt" = 1 ] || sleep 1
    timeout -s KILL "$3" sh -c "$4" >"/tmp/$1" 2>&1
    code=$?
    [ "$code" = 0 ] && break
  done
  echo "$1 $code $(grep . "/tmp/$1" | tail -n 1 | cut -c 1-200)" >>/dev/termination-log
  return "$code"
}
"""


class Probe(NamedTuple):
    """A command that is repeated until it succeeds, because new pods take a moment to be routed."""

    name: str
    command: str
    attempts: int = 4
    seconds: int = 3


class Answer(NamedTuple):
    """The exit code and the last output line of a probe's last attempt."""

    code: int
    line: str

    @property
    def is_timeout(self) -> bool:
        return self.code == _KILLED

    @property
    def has_reached_server(self) -> bool:
        """Whether BusyBox's wget got any HTTP response."""
        return not self.code or "server returned error" in self.line

    @property
    def is_blocked(self) -> bool:
        return self.is_timeout or "can't connect" in self.line

    def __str__(self) -> str:
        return "no response" if self.is_timeout else self.line or f"exit code {self.code}"


@cache
def checksum() -> str:
    """Return the SHA-256 of the megabyte that the pods serve and write."""
    lines = "".join(f"{number}\n" for number in range(_FIRST, _LAST + 1))
    return hashlib.sha256(lines.encode()).hexdigest()


def small(name: str, address: str, port: int = PORT) -> Probe:
    return Probe(name, f"wget -q -O - http://{address}:{port}/small")


def large(name: str, address: str) -> Probe:
    """Allow 2 s only. After 3 s, Cilium's pods hide a low MTU by shrinking their TCP packets."""
    file = f"/tmp/{name}.data"  # noqa: S108  # inside the container
    command = f"wget -q -O {file} http://{address}:{PORT}/large && sha256sum <{file}"
    return Probe(name, command, seconds=2)


def dns(name: str, address: str) -> Probe:
    """Look up the Service in `svc.CLUSTER_DOMAIN`, which is a pod's second search domain."""
    domain = "$(awk '/^search/ {print $3}' /etc/resolv.conf)"
    return Probe(name, f"nslookup -type=a {NAME}.{NAME}.{domain} | grep -Fw {address}")


def egress(name: str, host: str, port: int) -> Probe:
    """
    Probe a host outside the cluster.

    Only connect: BusyBox's own TLS does not work with every server.
    """
    return Probe(name, f"nc -w 1 {host} {port} </dev/null", seconds=4)


def metadata(name: str, address: str) -> Probe:
    """Ask for the host name, which is no secret, and discard it."""
    url = f"http://{address}/hetzner/v1/metadata/hostname"
    return Probe(name, f"wget -q -O /dev/null {url}", attempts=2, seconds=2)


def probing(chains: Iterable[Sequence[Probe]]) -> str:
    """Return a script that runs the chains in parallel. Each stops at its first failed probe."""

    def call(probe: Probe) -> str:
        return shlex.join(
            ["probe", probe.name, str(probe.attempts), str(probe.seconds), probe.command]
        )

    jobs = "".join(f"{' && '.join(map(call, chain))} &\n" for chain in chains)
    return f"{_RUNNER}{jobs}wait\n"


def answers(output: str) -> dict[str, Answer]:
    """Parse the termination message of a `probing` script, by the names of the probes."""
    rows = (f"{line}  ".split(" ", 2) for line in output.splitlines())
    return {name: Answer(int(code), line.strip()) for name, code, line in rows if code.isdecimal()}
