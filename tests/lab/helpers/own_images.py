"""A user's own snapshot with extensions, and the schematics that nodes run."""

import json

from hcloud.server_types import ServerType

from tests.lab.helpers.plan_comparison import plan_of
from tests.lab.helpers.stacks import Stack

GUEST_AGENT = "siderolabs/qemu-guest-agent"
GUEST_AGENT_SCHEMATIC = "ce4c980550dd2ab1b17bbf2b08801c7eb59418eafe8f279833297925d67c7515"


def copied_image(stack: Stack) -> int:
    """Return the ID of an unlabelled copy of the x86 snapshot that Oxide has built for a stack."""
    cloud = stack.cloud
    (built,) = cloud.images.get_all(label_selector=f"cluster={stack.name}", architecture=["x86"])
    created = cloud.servers.create("copy", ServerType(name="cx23"), built, start_after_create=False)
    created.action.wait_until_finished()
    snapshot = created.server.create_image(type="snapshot")
    snapshot.action.wait_until_finished()
    created.server.delete().wait_until_finished()
    return snapshot.image.id


def add_joined_pool(stack: Stack) -> None:
    with (stack.project / "__main__.py").open("a") as program:
        program.write('oxide.WorkerPool("batch", {"join": cluster.join, "count": 1})\n')


def schematics(stack: Stack) -> dict[str, str]:
    """The schematic that each node runs, by the node's name."""
    running = {}
    for name, node in stack.nodes().items():
        addresses = {entry["type"]: entry["address"] for entry in node["status"]["addresses"]}
        text = stack.talosctl("-n", addresses["InternalIP"], "get", "extensions", "-o", "json")
        running[name] = json.loads(text)["spec"]["metadata"]["version"]
    return running


def planned_changes(stack: Stack) -> dict[str, str]:
    """The change that `oxide plan` shows for each node."""
    return {step["node"]: step["change"] for step in plan_of(stack)["nodes"]}
