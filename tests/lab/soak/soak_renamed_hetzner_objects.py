"""
Oxide recognizes its Hetzner objects after users rename them or change a control plane's IP.

The tests build on each other.
"""

from collections.abc import Callable

import pytest
from hcloud.servers import BoundServer

from tests.lab.helpers.killed_engines import server_ids
from tests.lab.helpers.node_events import last_order, of_stack
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import HEALTHY, Stack


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    stack = new_stack("names", controlPlanes="3", workers="2", api__loadBalancer="private")
    stack.up()
    return stack


def _rename(stack: Stack) -> None:
    """Give all objects of the cluster new names, and two workers each other's."""
    cloud = stack.cloud
    selector = f"cluster={stack.name}"
    kinds = (
        cloud.servers,
        cloud.networks,
        cloud.load_balancers,
        cloud.firewalls,
        cloud.placement_groups,
        cloud.primary_ips,
    )
    for kind in kinds:
        for resource in kind.get_all(label_selector=selector):
            resource.update(name=f"renamed-{resource.id}")
    workers = _workers(stack)
    for index, server in workers.items():
        server.update(name=f"{stack.name}-worker-{len(workers) + 1 - index}")


def _workers(stack: Stack) -> dict[int, BoundServer]:
    servers = stack.cloud.servers.get_all(label_selector=f"cluster={stack.name},role=worker")
    return {int(server.labels["index"]): server for server in servers}


def _nodes_after_refresh(stack: Stack) -> list[str]:
    # Only a refresh tells the state that the names were reverted.
    stack.ok("refresh", "--yes", "--skip-preview")
    return stack.consistent_nodes()


def _ids(stack: Stack) -> set[int]:
    return {server.id for server in stack.cloud.servers.get_all()}


def test_a_cluster_with_other_names_is_healthy_and_nothing_is_recreated(stack: Stack) -> None:
    before = _ids(stack)
    events = last_order(stack.lab)
    _rename(stack)

    assert HEALTHY in stack.assert_healthy()
    assert stack.ok("up", "--yes").changes == {}
    run = stack.recover()
    assert run.code == 0, run.text

    assert _ids(stack) == before
    assert of_stack(stack, "reboot-begin", "power-off", "cordon", after=events) == []
    # The recovery refreshes the state, and names are set back.
    assert len(_nodes_after_refresh(stack)) == 5
    assert HEALTHY in stack.assert_healthy()
    assert stack.up().changes == {}


def test_a_scale_down_removes_the_right_worker_after_names_were_swapped(stack: Stack) -> None:
    _rename(stack)
    first, second = (server for _, server in sorted(_workers(stack).items()))
    assert second.name == "names-worker-1"
    second.change_protection(delete=True, rebuild=True).wait_until_finished()
    stack.set("workers", "1")
    refused = stack.run("up", "--yes")
    assert refused.code != 0
    assert "names-worker-1 cannot be removed: protected" in refused.text
    assert len(stack.ready_nodes()) == 5

    second.change_protection(delete=False, rebuild=False).wait_until_finished()
    stack.ok("up", "--yes", "--refresh")

    assert {server.id for server in _workers(stack).values()} == {first.id}
    assert "names-worker-2" not in stack.nodes()
    assert len(_nodes_after_refresh(stack)) == 4


def _change_public_ip(stack: Stack, index: int) -> str:
    """
    Give a control plane a different public IP address, as a user would if the old one is blocked.
    """
    cloud = stack.cloud
    events = last_order(stack.lab)
    selector = f"cluster={stack.name},role=control-plane,index={index}"
    (server,) = cloud.servers.get_all(label_selector=selector)
    old = cloud.primary_ips.get_by_id(server.public_net.primary_ipv4.id)
    server.power_off().wait_until_finished()
    old.unassign().wait_until_finished()
    response = cloud.primary_ips.create(
        "ipv4", f"unblocked-{index}", assignee_id=server.id, assignee_type="server"
    )
    if response.action:
        response.action.wait_until_finished()
    # Not earlier, or the new IP would get the same address.
    old.delete()
    server.power_on().wait_until_finished()
    eventually("it is back", lambda: of_stack(stack, "boot-end", after=events))
    return str(response.primary_ip.ip)


def test_recover_adopts_manually_changed_control_plane_ips(stack: Stack) -> None:
    servers = server_ids(stack)
    second = _change_public_ip(stack, 2)
    refused = stack.run("up", "--yes", "--refresh")
    assert refused.code != 0
    assert f"names-cp-2 has {second} at Hetzner instead of" in refused.text
    assert all(primary_ip.assignee_id for primary_ip in stack.cloud.primary_ips.get_all())

    # All the stack's credentials use this control plane as their endpoint.
    first = _change_public_ip(stack, 1)
    diagnosis = stack.diagnose().stdout
    assert first in diagnosis
    assert second in diagnosis
    run = stack.recover()
    assert run.code == 0, run.text

    for file in stack.project.glob("*config.secret"):
        file.unlink()
    for address in (first, second):
        assert address in stack.outputs()["kubeconfig"]
        assert address in stack.outputs()["talosconfig"]
    assert HEALTHY in stack.assert_healthy()
    assert all(primary_ip.assignee_id for primary_ip in stack.cloud.primary_ips.get_all())
    assert server_ids(stack) == servers
    assert len(_nodes_after_refresh(stack)) == 4
    assert stack.up().changes == {}


def test_a_destroy_deletes_renamed_objects(stack: Stack) -> None:
    _rename(stack)
    stack.destroy()

    assert (stack.cloud_objects(), stack.resources()) == ({}, [])
