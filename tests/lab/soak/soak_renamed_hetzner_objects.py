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
def names(new_stack: Callable[..., Stack]) -> Stack:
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
        for one in kind.get_all(label_selector=selector):
            one.update(name=f"renamed-{one.id}")
    workers = _workers(stack)
    for index, server in workers.items():
        server.update(name=f"{stack.name}-worker-{len(workers) + 1 - index}")


def _workers(stack: Stack) -> dict[int, BoundServer]:
    found = stack.cloud.servers.get_all(label_selector=f"cluster={stack.name},role=worker")
    return {int(one.labels["index"]): one for one in found}


def _agreed(stack: Stack) -> list[str]:
    # Only a refresh tells the state that the names were reverted.
    stack.ok("refresh", "--yes", "--skip-preview")
    return stack.agreed()


def _ids(stack: Stack) -> set[int]:
    return {one.id for one in stack.cloud.servers.get_all()}


def test_a_cluster_with_other_names_is_healthy_and_nothing_is_recreated(names: Stack) -> None:
    before = _ids(names)
    events = last_order(names.lab)
    _rename(names)

    assert HEALTHY in names.assert_healthy()
    assert names.ok("up", "--yes").changes == {}
    run = names.recover()
    assert run.code == 0, run.text

    assert _ids(names) == before
    assert of_stack(names, "reboot-begin", "power-off", "cordon", after=events) == []
    # The recovery refreshes the state, and names are set back.
    assert len(_agreed(names)) == 5
    assert HEALTHY in names.assert_healthy()
    assert names.up().changes == {}


def test_the_right_worker_leaves(names: Stack) -> None:
    _rename(names)
    first, second = (server for _, server in sorted(_workers(names).items()))
    assert second.name == "names-worker-1"
    second.change_protection(delete=True, rebuild=True).wait_until_finished()
    names.set("workers", "1")
    refused = names.run("up", "--yes")
    assert refused.code != 0
    assert "names-worker-1 cannot be removed: protected" in refused.text
    assert len(names.ready_nodes()) == 5

    second.change_protection(delete=False, rebuild=False).wait_until_finished()
    names.ok("up", "--yes", "--refresh")

    assert {one.id for one in _workers(names).values()} == {first.id}
    assert "names-worker-2" not in names.nodes()
    assert len(_agreed(names)) == 4


def _readdressed(stack: Stack, index: int) -> str:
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
    made = cloud.primary_ips.create(
        "ipv4", f"unblocked-{index}", assignee_id=server.id, assignee_type="server"
    )
    if made.action:
        made.action.wait_until_finished()
    # Not earlier, or the new IP would get the same address.
    old.delete()
    server.power_on().wait_until_finished()
    eventually("it is back", lambda: of_stack(stack, "boot-end", after=events))
    return str(made.primary_ip.ip)


def test_control_planes_keep_the_addresses_that_they_have_got_at_hetzner(names: Stack) -> None:
    servers = server_ids(names)
    second = _readdressed(names, 2)
    refused = names.run("up", "--yes", "--refresh")
    assert refused.code != 0
    assert f"names-cp-2 has {second} at Hetzner instead of" in refused.text
    assert all(one.assignee_id for one in names.cloud.primary_ips.get_all())

    # All the stack's credentials use this control plane as their endpoint.
    first = _readdressed(names, 1)
    said = names.diagnose().stdout
    assert first in said
    assert second in said
    run = names.recover()
    assert run.code == 0, run.text

    for file in names.project.glob("*config.secret"):
        file.unlink()
    for address in (first, second):
        assert address in names.outputs()["kubeconfig"]
        assert address in names.outputs()["talosconfig"]
    assert HEALTHY in names.assert_healthy()
    assert all(one.assignee_id for one in names.cloud.primary_ips.get_all())
    assert server_ids(names) == servers
    assert len(_agreed(names)) == 4
    assert names.up().changes == {}


def test_a_destroy_leaves_nothing_whatever_it_is_called(names: Stack) -> None:
    _rename(names)
    names.destroy()

    assert (names.cloud_objects(), names.resources()) == ({}, [])
