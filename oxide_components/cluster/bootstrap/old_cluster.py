"""Check that the cluster from which an etcd snapshot was taken is off before the restore."""

import base64
import socket
import ssl
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import compress

from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import LOOKUP_TIMEOUT
from oxide_components.cluster.backups.snapshot_contents import server_ids
from oxide_components.cluster.hetzner.ownership import belongs
from oxide_components.cluster.hetzner.project import Project, public_address
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.facts.naming import LABEL_ROLE, ROLE_CONTROL_PLANE
from oxide_components.common.facts.ports import TALOS_API_PORT
from oxide_components.engine.run import Run
from oxide_components.errors import OxideError

ANSWER_TIMEOUT = 3.0
"""Seconds to connect to an old control plane. Short, because the check also runs in previews."""


def running_refusal(
    run: Run, cluster_name: str, addresses: Sequence[str], own: Sequence[str]
) -> str | None:
    """Return an error message if an old control plane at one of `addresses` is still running."""
    servers = {}
    with suppress(OxideError):
        all_servers = Project.of(run, cluster_name, LOOKUP_TIMEOUT).all("server")
        servers = {public_address(server): server for server in all_servers}

    def runs(address: str) -> bool:
        if (server := servers.get(address)) is None:
            # Probe it: the address is in another project, or is a load balancer or a DNS name.
            return _answers(address)
        is_own = belongs(server.labels, cluster_name, run.shared(Handovers, cluster_name).uid())
        return not is_own and _is_on(server)

    # A new control plane can reuse an old IP.
    asked = [address for address in addresses if address not in own]
    with ThreadPoolExecutor() as pool:
        running = [
            address for address, is_on in zip(asked, pool.map(runs, asked), strict=True) if is_on
        ]
    if not running:
        return None
    names = (
        f"{servers[address].name} ({address})" if address in servers else address
        for address in running
    )
    return _still_running(names, "hcloud server poweroff NAME")


def refuse_running_source(
    servers: Sequence[BoundServer], cluster_name: str, snapshot: str, talos_ca: str
) -> None:
    """
    Raise OxideError if the snapshot's cluster has running servers beside the new cluster's.

    Those are the snapshot's Nodes, even behind a firewall, and the control planes that have a
    certificate from `talos_ca`, even if they are newer than the snapshot.
    """
    node_ids = server_ids(snapshot)

    def is_old(server: BoundServer) -> bool:
        if belongs(server.labels, cluster_name, None) or not _is_on(server):
            return False
        if server.id in node_ids:
            return True
        address = public_address(server)
        is_control_plane = server.labels.get(LABEL_ROLE) == ROLE_CONTROL_PLANE
        return bool(is_control_plane and address and _answers(address, talos_ca))

    with ThreadPoolExecutor() as pool:
        running = list(compress(servers, pool.map(is_old, servers)))
    if running:
        commands = " && ".join(f"hcloud server shutdown {server.id}" for server in running)
        raise OxideError(_still_running((server.name for server in running), commands))


def _still_running(names: Iterable[str], command: str) -> str:
    return (
        f"the snapshot was taken from a cluster that is still running: {', '.join(names)}. The "
        "two clusters would compete for the same volumes and load balancers. Power off all "
        f"servers of the old cluster (`{command}`), then run `pulumi up` again"
    )


def _is_on(server: BoundServer) -> bool:
    return server.status not in (server.STATUS_OFF, server.STATUS_DELETING)


def _answers(address: str, talos_ca: str | None = None) -> bool:
    """
    Try a TLS handshake, because a load balancer accepts TCP connections even without targets.

    With `talos_ca`, a certificate in Base64, only a node of that CA counts.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    if talos_ca:
        context.load_verify_locations(cadata=base64.b64decode(talos_ca).decode())
    else:
        context.verify_mode = ssl.CERT_NONE
    try:
        with socket.create_connection((address, TALOS_API_PORT), ANSWER_TIMEOUT) as connection:
            context.wrap_socket(connection).close()
    except OSError:
        return False
    return True
