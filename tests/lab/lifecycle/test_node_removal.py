"""
A protected cluster loses nodes, temporarily or permanently, and keeps its PDB and quorum.

Each run that removes nodes is interrupted first, and the next run resumes it. The tests build on
each other.
"""

import os
import signal
from collections.abc import Callable

import pytest

from oxide_components.common.facts.versions import DEFAULT_TALOS_VERSION
from tests.lab.helpers.applications import application_uids, declare_applications, deployed_texts
from tests.lab.helpers.availability import (
    SPARE_POOL,
    disruption_budget,
    monitor_availability,
    run_application,
    run_large_pods,
)
from tests.lab.helpers.interrupted_runs import interrupt
from tests.lab.helpers.stacks import SERVER, TRACEBACK, Stack
from tests.lab.helpers.upgrade_results import diagnostics_of
from tests.support.soak import only_in_soak

REPLICAS = 4
BUDGET = 3
LOCATIONS = ["nbg1", "fsn1", "hel1"]
CONTROL_PLANES = ["down-cp-1", "down-cp-2", "down-cp-3"]
NODES = [*CONTROL_PLANES, "down-spare-1", "down-worker-1", "down-worker-2", "down-worker-3"]
SETTINGS = {
    **{f"controlPlaneLocations[{index}]": name for index, name in enumerate(LOCATIONS)},
    **SPARE_POOL,
    "deletionProtection": True,
    "rollout.drainTimeout": 4,
}


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    """Three control planes, three workers, an idle worker, and an application with a PDB."""
    stack = new_stack("down", controlPlanes="3", workers="3", **SETTINGS)
    declare_applications(stack)
    stack.up()
    run_application(stack, replicas=REPLICAS, budget=REPLICAS)
    return stack


def test_control_planes_and_their_addresses_are_spread_over_the_locations(stack: Stack) -> None:
    assert stack.consistent_nodes() == NODES
    servers = stack.cloud.servers.get_all(label_selector="cluster=down,role=control-plane")
    addresses = stack.cloud.primary_ips.get_all(label_selector="cluster=down")
    for objects in (servers, addresses):
        locations = [
            resource.location.name
            for resource in sorted(objects, key=lambda resource: resource.name)
        ]
        assert locations == LOCATIONS


def test_preview_checks_still_run_with_new_control_planes_and_credentials(
    stack: Stack,
) -> None:
    """Resources that the run has yet to create must not disable the preview's checks."""
    preview = ("preview", "--replace", "**Kubeconfig::cluster-cp-kubeconfig")
    changes = {"controlPlanes": "5", "talosVersion": "v1.15.0", "podCidr": "10.8.0.0/16"}
    for key, value in changes.items():
        stack.set(key, value)
    refused = stack.run(*preview)
    stack.unset("podCidr")
    announced = stack.ok(*preview).text
    stack.unset("talosVersion")
    stack.set("controlPlanes", "3")

    assert refused.code != 0
    assert "oxide:podCidr: 10.0.16.0/20 cannot become 10.8.0.0/16" in refused.text
    for name in NODES:
        diagnostics = diagnostics_of(announced, "Node", stack.resource_of(name))
        assert diagnostics.startswith(
            f"Talos {DEFAULT_TALOS_VERSION} -> v1.15.0; StaticHostConfig/10.0.0.14"
        )
        assert diagnostics.endswith("(drained and rebooted)")


def test_no_control_plane_is_replaced_while_another_is_missing(stack: Stack) -> None:
    """
    `up --refresh` creates it again, and skips no change although the provider had its address.
    """
    uids = application_uids(stack)
    gone = stack.cloud.servers.get_by_name("down-cp-1")
    assert gone is not None
    gone.delete().wait_until_finished()
    before = _ids(stack)
    replace = ["--replace", stack.server_urn("down-cp-2")]
    run = stack.run("up", "--yes", "--skip-preview", *replace)

    assert run.code != 0
    assert "down-cp-2 cannot be replaced, because etcd would lose its quorum" in run.text
    assert "down-cp-1: " in run.text
    assert TRACEBACK not in run.text
    assert _ids(stack) == before
    stack.set_all({"cilium.values.hubble.ui.replicas": 21, "app:text": "second"})
    stack.ok("up", "--refresh", "--yes", "--skip-preview")
    assert deployed_texts(stack) == ["second"] * 3
    assert application_uids(stack) == uids
    assert stack.consistent_nodes() == NODES
    assert "replicas: 21" in stack.helm("-n", "kube-system", "get", "values", "cilium")


def test_a_broken_control_plane_is_replaced_and_joins_the_same_cluster(stack: Stack) -> None:
    # The control plane that bootstrapped the cluster.
    name = "down-cp-1"
    broken = stack.cloud.servers.get_by_name(name)
    assert broken is not None
    untouched = _ids(stack, without=name)
    broken.power_off().wait_until_finished()
    with monitor_availability(stack, BUDGET) as availability:
        run = stack.ok("up", "--yes", "--skip-preview", "--replace", stack.server_urn(name))

    assert TRACEBACK not in run.text
    assert availability.shortages == []
    assert stack.consistent_nodes() == NODES
    assert stack.cloud.servers.get_by_name(name).id != broken.id
    assert _ids(stack, without=name) == untouched


@only_in_soak
def test_no_run_replaces_all_control_planes(stack: Stack) -> None:
    """The first is replaced as usual, and the quorum is kept."""
    stack.kubectl("create", "configmap", "kept")
    replace = [
        argument
        for resource in stack.resources()
        if resource["type"] == SERVER and "-cp-" in resource["outputs"]["name"]
        for argument in ("--replace", resource["urn"])
    ]
    assert len(replace) == 6
    before = _ids(stack)
    run = stack.run("up", "--yes", "--skip-preview", *replace)
    assert run.code != 0
    assert "would be replaced in one run, and etcd would lose its quorum" in run.text
    assert TRACEBACK not in run.text
    left = _ids(stack)
    assert len(before.items() & left.items()) >= len(before) - 1

    stack.up()
    assert stack.consistent_nodes() == NODES
    assert "kept" in stack.kubectl("get", "configmaps", "-o", "name")


def _assert_refused(stack: Stack, *texts: str) -> None:
    """Assert that the preview and the run fail with this message, and that no node was removed."""
    for command in (["preview"], ["up", "--yes", "--skip-preview"]):
        run = stack.run(*command)
        assert run.code != 0
        assert all(text in run.text for text in texts), run.text
        assert TRACEBACK not in run.text
    assert stack.consistent_nodes() == NODES


@only_in_soak
def test_a_protected_primary_ip_blocks_the_removal_of_its_control_plane(stack: Stack) -> None:
    address = stack.cloud.primary_ips.get_by_name("down-cp-3-ipv4")
    assert address is not None
    address.change_protection(delete=True).wait_until_finished()
    stack.set("controlPlanes", "1")
    _assert_refused(
        stack,
        "primary IP down-cp-3-ipv4 cannot be removed: protected against deletion",
        "hcloud primary-ip disable-protection down-cp-3-ipv4 delete",
    )

    address.change_protection(delete=False).wait_until_finished()
    stack.set("controlPlanes", "3")


def test_a_failed_manifest_download_stops_the_run_before_a_node_is_removed(stack: Stack) -> None:
    nowhere = f"http://127.0.0.1:1/crds.yaml#sha256={'0' * 64}"
    stack.set("cilium.gatewayApi", "true")
    stack.set("cilium.gatewayApiManifest", nowhere)
    stack.set("workers", "1")
    _assert_refused(stack, "crds.yaml cannot be downloaded")

    stack.unset("cilium.gatewayApiManifest")
    stack.unset("cilium.gatewayApi")


@only_in_soak
def test_a_protected_worker_blocks_the_scale_down(stack: Stack) -> None:
    worker = stack.cloud.servers.get_by_name("down-worker-3")
    assert worker is not None
    worker.change_protection(delete=True, rebuild=True).wait_until_finished()
    stack.set("workers", "1")
    _assert_refused(
        stack,
        "down-worker-3 cannot be removed: protected against deletion at Hetzner",
        "hcloud server disable-protection down-worker-3 delete rebuild",
    )

    # Follow the message's advice for the remaining tests.
    worker.change_protection(delete=False, rebuild=False).wait_until_finished()


def test_full_workers_block_the_scale_down(stack: Stack) -> None:
    run_large_pods(stack, "large", 3, "5Gi")
    stack.set("workers", "1")
    _assert_refused(stack, "of memory is requested by pod default/large-")

    stack.kubectl("delete", "deployment", "large", "--cascade=foreground")


def test_the_preview_lists_the_nodes_to_remove_in_order(stack: Stack) -> None:
    stack.set("workers", "1")
    run = stack.ok("preview")

    announced = [
        line for line in run.text.splitlines() if " will be removed: drained, reset" in line
    ]
    third = [
        number for number, line in enumerate(announced) if "down-worker-3 will be removed" in line
    ]
    second = [
        number for number, line in enumerate(announced) if "down-worker-2 will be removed" in line
    ]
    assert third[0] < second[0]
    assert not any("down-worker-1 will be removed" in line for line in announced)
    # The changes of the output `nodes` can push the diagnostics off the screen.
    assert "down-worker-2, down-worker-3 will be removed" in "".join(run.text.splitlines()[-12:])


def test_a_pdb_that_blocks_the_drain_fails_the_run_and_deletes_no_server(stack: Stack) -> None:
    run = stack.run("up", "--yes", "--skip-preview")

    assert run.code != 0
    assert "2 of 2 nodes could not be removed" in run.text
    assert "pod default/web-" in run.text
    assert "disruption budget web" in run.text
    assert "stays cordoned" in run.text
    assert TRACEBACK not in run.text
    assert len(stack.cloud_objects()["servers"]) == 7
    assert len(stack.ready_nodes()) == 7


def test_an_interrupted_scale_down_resumes_within_the_pdb(stack: Stack) -> None:
    stack.apply(disruption_budget(BUDGET))
    with monitor_availability(stack, BUDGET) as availability:
        # At this point, the first of two workers is being wiped. Ctrl-C reaches the whole process
        # group.
        assert interrupt(stack, lambda pid: os.killpg(pid, signal.SIGINT), 2) != 0
        assert stack.own_helpers_left(within=10) == []
        stack.up()

    assert availability.successful_polls > 10
    assert availability.shortages == []
    assert stack.consistent_nodes() == [*CONTROL_PLANES, "down-spare-1", "down-worker-1"]


def test_control_planes_and_a_dead_pool_are_removed_without_an_api_outage(stack: Stack) -> None:
    dead = stack.cloud.servers.get_by_name("down-spare-1")
    assert dead is not None
    dead.power_off().wait_until_finished()
    stack.unset("workerPools")
    stack.set("controlPlanes", "1")
    with monitor_availability(stack, BUDGET) as availability:
        # The dead worker has been removed, and the first of two control planes is being wiped.
        assert interrupt(stack, lambda pid: os.kill(pid, signal.SIGTERM), 3) != 0
        assert stack.own_helpers_left(within=10) == []
        stack.up()

    assert "waiting for down-spare-1 to power off" not in stack.log
    assert "down-spare-1 does not answer" in stack.log
    assert availability.shortages == []
    assert stack.consistent_nodes() == ["down-cp-1", "down-worker-1"]
    assert stack.up().changes == {}


def test_manually_deleted_servers_block_neither_scale_down_nor_destroy(stack: Stack) -> None:
    def delete(name: str) -> None:
        """The server, and its placement group, which has the same name."""
        stack.cloud.servers.get_by_name(name).delete().wait_until_finished()
        stack.cloud.placement_groups.get_by_name(name).delete()

    delete("down-worker-1")
    stack.set_all({"workers": 0, "deletionProtection": False})
    stack.up()
    assert stack.consistent_nodes() == ["down-cp-1"]

    delete("down-cp-1")
    stack.destroy()
    assert stack.cloud_objects() == {}
    assert stack.resources() == []


def _ids(stack: Stack, *, without: str = "") -> dict[str, int]:
    servers = stack.cloud.servers.get_all(label_selector=f"cluster={stack.name}")
    return {server.name: server.id for server in servers if server.name != without}
