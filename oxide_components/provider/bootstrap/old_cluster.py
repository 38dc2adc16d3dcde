"""Check that the cluster from which an etcd snapshot was taken is off before the restore."""

import socket
import ssl
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from oxide_components.clients.hetzner.api import LOOKUP_TIMEOUT
from oxide_components.common.facts.ports import TALOS_API_PORT
from oxide_components.engine.run import Run
from oxide_components.errors import OxideError
from oxide_components.provider.hetzner.ownership import belongs
from oxide_components.provider.hetzner.project import Project, public_address
from oxide_components.provider.run_data.handovers import Handovers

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
        return not is_own and server.status not in (server.STATUS_OFF, server.STATUS_DELETING)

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
    return (
        f"the snapshot was taken from a cluster that is still running: {', '.join(names)}. The "
        "two clusters would compete for the same volumes and load balancers. Power off all "
        "servers of the old cluster (`hcloud server poweroff NAME`), then run `pulumi up` again"
    )


def _answers(address: str) -> bool:
    """Try a TLS handshake, because a load balancer accepts TCP connections even without targets."""
    anybody = ssl.create_default_context()
    anybody.check_hostname = False
    anybody.verify_mode = ssl.CERT_NONE
    try:
        with socket.create_connection((address, TALOS_API_PORT), ANSWER_TIMEOUT) as connection:
            anybody.wrap_socket(connection).close()
    except OSError:
        return False
    return True
