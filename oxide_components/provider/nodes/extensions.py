"""Keep a Talos upgrade from removing system extensions that the settings do not name."""

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT
from oxide_components.clients.talos.node_api import Extensions, TalosNode
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.common.facts.image_factory import EMPTY_SCHEMATIC
from oxide_components.engine.properties import is_known
from oxide_components.errors import OxideError, listed
from oxide_components.provider.run_data.caches import Outages

from .inputs import NodeInputs


def refuse_loss(name: str, running: Extensions) -> None:
    """Raise if a node has something that the default schematic lacks."""
    if running.schematic == EMPTY_SCHEMATIC or not (running.schematic or running.names):
        return
    if running.schematic:
        lost = "the extensions and kernel arguments of its image"
        fix = f"run `pulumi config set --path talos.schematicId {running.schematic}`"
    else:
        lost = f"its extensions ({listed(running.names)})"
        fix = "create a schematic with them at factory.talos.dev, and set talos.schematicId to it"
    raise OxideError(
        f"talos.schematicId is not set, so installing Talos on {name} would remove {lost}. To keep "
        f"them, {fix}. To remove them, set it to {EMPTY_SCHEMATIC}"
    )


def preview_loss(node: NodeInputs, recorded: NodeInputs) -> None:
    """Like `refuse_loss`, but skip a node that does not answer."""
    outages = Outages.of(node)
    if not (node.talosconfig and is_known(node.talosconfig)) or outages.is_talos_silent:
        return
    try:
        with Talosctl(node.talosconfig) as talosctl:
            address = recorded.private_address
            machine = TalosNode(talosctl, node.node_name, address, recorded.control_planes)
            running = machine.extensions(QUICK_API_TIMEOUT)
    except OxideError:
        # The update repeats the check before it drains the node.
        outages.is_talos_silent = True
        return
    refuse_loss(node.node_name, running)
