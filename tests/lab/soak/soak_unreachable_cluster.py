"""From a machine that reaches neither API, no change stops a node of a healthy cluster."""

from collections.abc import Callable

from oxide_components.common.facts.versions import DEFAULT_TALOS_VERSION
from tests.lab.helpers import node_events
from tests.lab.helpers.stacks import TRACEBACK, Stack

GOOD = {"controlPlaneServerType": "cx33", "workerServerType": "cx33", "workers": 1}
TYPE = {"controlPlaneServerType": "cx43", "workerServerType": "cx43"}
VERSION = {"talosVersion": "v1.15.0"}
PATCH = {"talos.patches.all[0]": "machine: {udev: {rules: ['# a rule']}}"}
COUNT = {"workers": 0}
DISRUPTIONS = ("reboot-begin", "upgrade-begin", "shutdown-begin", "reset-begin", "power-off")


def _allow(stack: Stack, cidr: str) -> None:
    stack.set("adminCidrs[0]", cidr)
    stack.ok("up", "--yes", "--skip-preview", "--target", "**Firewall**")


def _servers(stack: Stack) -> dict[int, tuple[str, str]]:
    return {
        server.id: (server.status, server.server_type.name)
        for server in stack.cloud.servers.get_all()
    }


def test_no_node_is_restarted_powered_off_or_deleted(new_stack: Callable[..., Stack]) -> None:
    stack = new_stack("locked", controlPlanes="3", talosVersion=DEFAULT_TALOS_VERSION, **GOOD)
    stack.up()
    _allow(stack, "198.51.100.9/32")
    file = stack.project / "Pulumi.locked.yaml"
    settings = file.read_text()
    servers = _servers(stack)
    before = node_events.last_order(stack.lab)

    for change in (TYPE, VERSION, PATCH, COUNT):
        stack.set_all(change)
        run = stack.run("up", "--yes", "--skip-preview")
        file.write_text(settings)

        assert run.code != 0
        assert "adminCidrs" in run.text
        assert TRACEBACK not in run.text
        assert _servers(stack) == servers
        print(run.text)

    _allow(stack, "127.0.0.0/8")
    stack.up()
    assert node_events.of_stack(stack, *DISRUPTIONS, after=before) == []
    assert len(stack.ready_nodes()) == len(servers)
