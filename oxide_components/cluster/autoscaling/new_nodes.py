"""Check that Talos finishes booting with an autoscaled pool's new image and config."""

from collections.abc import Iterable

from hcloud.servers import BoundServer

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.talos.boot import unfinished_boot
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl, TalosError
from oxide_components.cluster.nodes.inputs import ChangeInputs
from oxide_components.cluster.nodes.polling import wait_for
from oxide_components.common.process.progress import log_warning


def wait_for_boot(api: KubernetesApi, pool: ChangeInputs, servers: Iterable[BoundServer]) -> None:
    """
    Wait for the oldest of these servers that is Ready, if there is one.

    It stands for the others, which the autoscaler can create and delete at any time.
    """
    names = [server.name for server in sorted(servers, key=lambda server: server.id)]

    def reason() -> str | None:
        node = next((node for node in map(api.node, names) if node and node.is_ready), None)
        if node is None:
            return None
        machine = TalosNode(talosctl, node.name, node.internal_address, pool.control_planes)
        try:
            boot = unfinished_boot(machine)
        except TalosError as error:
            log_warning(pool.urn, f"cannot check that {node.name} has finished booting: {error}")
            return None
        return f"{node.name}: {boot}" if boot else None

    with Talosctl(pool.talosconfig) as talosctl:
        wait_for("the pool's new nodes", pool.urn, pool.node_timeout, reason)
