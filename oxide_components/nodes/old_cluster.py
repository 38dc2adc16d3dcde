"""The cluster that a snapshot of etcd comes from: if both ran, they would take each other's volumes and load balancers."""

import socket
import ssl
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from oxide_components.engine.run import Run
from oxide_components.errors import OxideError
from oxide_components.facts.ports import TALOS_API_PORT
from oxide_components.hetzner.api import LOOK
from oxide_components.hetzner.ownership import belongs
from oxide_components.hetzner.project import Project, public_address

ANSWER_TIMEOUT = 3.0
"""Seconds that a control plane may take to answer: a preview waits for it."""


def running_refusal(
    run: Run, cluster_name: str, addresses: Sequence[str], own: Sequence[str]
) -> str | None:
    """Why nothing may be restored yet; None if no old control plane runs. New ones may have got the address of an old one."""
    servers = {}
    with suppress(OxideError):
        found = Project.of(run, cluster_name, LOOK).all("server")
        servers = {public_address(one): one for one in found}

    def runs(address: str) -> bool:
        if (server := servers.get(address)) is None:
            # In another project, or behind a load balancer or a name.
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
        f"the cluster that the snapshot comes from still runs: {', '.join(names)}. Two clusters with the same objects would take each "
        "other's volumes and load balancers. Switch all its servers off (`hcloud server poweroff NAME`), then run `pulumi up` again"
    )


def _answers(address: str) -> bool:
    """Whether a Talos API is there. A load balancer without targets also takes connections, but shows no certificate."""
    anybody = ssl.create_default_context()
    anybody.check_hostname, anybody.verify_mode = False, ssl.CERT_NONE
    try:
        with socket.create_connection((address, TALOS_API_PORT), ANSWER_TIMEOUT) as connection:
            anybody.wrap_socket(connection).close()
    except OSError:
        return False
    return True
