"""Names what users have added to a server at Hetzner, and lose when the server is deleted."""

from collections.abc import Iterable, Iterator
from contextlib import suppress

from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.client import ERRORS
from oxide_components.cluster.run_data.caches import Reported
from oxide_components.cluster.run_data.cluster_data import ClusterProps
from oxide_components.common.process.progress import log_warning
from oxide_components.settings.policy import never_failing

_KEEP_BACKUP = ". To keep one, first convert it to a snapshot in the Hetzner Console"


def warn_of_losses(
    cluster: ClusterProps,
    servers: Iterable[BoundServer],
    urn: str | None,
    *,
    is_final: bool = False,
) -> None:
    """Warn once in a run for each of these servers. With `is_final`, they are deleted now."""
    reported = Reported.of(cluster).deleted_servers
    for server in servers:
        if server.id not in reported:
            reported.add(server.id)
            for loss in losses_of(server):
                log_warning(urn, loss.removesuffix(_KEEP_BACKUP) if is_final else loss)


def losses_of(server: BoundServer) -> list[str]:
    """Return a message for each loss. This sends one request per floating IP and volume."""
    effects = [*_address_effects(server), *_storage_effects(server)]
    return [f"Deleting the server {server.name} {effect}" for effect in effects]


@never_failing()
def _address_effects(server: BoundServer) -> Iterator[str]:
    if server.public_net:
        for floating_ip in server.public_net.floating_ips:
            address = f"with the ID {floating_ip.id}"
            with suppress(*ERRORS):
                address = str(floating_ip.ip)
            yield (
                f"unassigns the floating IP {address}. To assign it to another server, run "
                f"`hcloud floating-ip assign {floating_ip.id} SERVER`"
            )
    for link in server.private_net:
        for alias in link.alias_ips or ():
            yield f"releases the alias IP {alias}"
    if len(server.private_net) > 1:
        addresses = ", ".join(link.ip for link in server.private_net)
        yield (
            f"detaches it from several networks ({addresses}). Oxide attaches a new server only "
            "to the cluster's network"
        )


@never_failing()
def _storage_effects(server: BoundServer) -> Iterator[str]:
    if server.backup_window:
        yield f"deletes its Hetzner backups{_KEEP_BACKUP}"
    for volume in server.volumes or ():
        # The CSI driver attaches the volume of a PVC to the pod's next node.
        if not str(volume.name).startswith("pvc-"):
            yield f"detaches the volume {volume.name}, which keeps its data"
