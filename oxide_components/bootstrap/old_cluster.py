"""
Before an etcd snapshot is restored into a new cluster, check that the old cluster, from which the
snapshot was taken, is no longer running.

If both clusters ran, they would compete for the same volumes and load balancers.
"""

import socket
import ssl
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from oxide_components.engine.run import Run
from oxide_components.errors import OxideError
from oxide_components.facts.ports import TALOS_API_PORT
from oxide_components.hetzner.api import LOOKUP_TIMEOUT
from oxide_components.hetzner.ownership import belongs
from oxide_components.hetzner.project import Project, public_address

ANSWER_TIMEOUT = 3.0
"""
Timeout in seconds for connecting to a control plane of the cluster from which the etcd snapshot was
taken. It is short, because the check also runs in previews.
"""


def running_refusal(
    run: Run, cluster_name: str, addresses: Sequence[str], own: Sequence[str]
) -> str | None:
    """
    Return an error message if the cluster from which the etcd snapshot was taken still has a
    running control plane, else None.

    `addresses` are the addresses of that old cluster's control planes. Those that are also in
    `own`, the new cluster's addresses, are skipped, because a new control plane can reuse an old
    IP.
    """
    servers = {}
    with suppress(OxideError):
        found = Project.of(run, cluster_name, LOOKUP_TIMEOUT).all("server")
        servers = {public_address(one): one for one in found}

    def runs(address: str) -> bool:
        if (server := servers.get(address)) is None:
            # Probe it: the address is in another project, or is a load balancer or a DNS name.
            return _answers(address)
        is_own = belongs(server.labels, cluster_name, run.cluster(cluster_name).uid)
        return not is_own and server.status not in (server.STATUS_OFF, server.STATUS_DELETING)

    asked = [one for one in addresses if one not in own]
    with ThreadPoolExecutor() as pool:
        running = [one for one, is_on in zip(asked, pool.map(runs, asked), strict=True) if is_on]
    if not running:
        return None
    names = (f"{servers[one].name} ({one})" if one in servers else one for one in running)
    return (
        f"the snapshot was taken from a cluster that is still running: {', '.join(names)}. The "
        "two clusters would compete for the same volumes and load balancers. Power off all "
        "servers of the old cluster (`hcloud server poweroff NAME`), then run `pulumi up` again"
    )


def _answers(address: str) -> bool:
    """
    Return whether a TLS handshake with the Talos API port at `address` succeeds.

    A TCP connection alone would prove nothing, because a load balancer accepts connections even if
    it has no targets.
    """
    anybody = ssl.create_default_context()
    anybody.check_hostname, anybody.verify_mode = False, ssl.CERT_NONE
    try:
        with socket.create_connection((address, TALOS_API_PORT), ANSWER_TIMEOUT) as connection:
            anybody.wrap_socket(connection).close()
    except OSError:
        return False
    return True
