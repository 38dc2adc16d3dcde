"""
A protected cluster loses nodes, temporarily or permanently, and keeps its PDB and quorum.

Each run that removes nodes is interrupted first, and the next run resumes it. The tests build on
each other.
"""

import os
import signal
import time
from collections.abc import Callable

import pytest

from oxide_components.common.facts.versions import DEFAULT_TALOS_VERSION
from tests.lab.helpers.applications import application_uids, declare_applications, deployed_texts
from tests.lab.helpers.availability import SPARE_POOL, disruption_budget, run_application, watched
from tests.lab.helpers.interrupted_runs import interrupt
from tests.lab.helpers.stacks import SERVER, TRACEBACK, Stack
from tests.lab.helpers.upgrade_results import said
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
def down(new_stack: Callable[..., Stack]) -> Stack:
    """Three control planes, three workers, an idle worker, and an application with a PDB."""
    stack = new_stack("down", controlPlanes="3", workers="3", **SETTINGS)
    declare_applications(stack)
    stack.up()
    run_application(stack, replicas=REPLICAS, budget=REPLICAS)
    return stack


def test_control_planes_and_their_addresses_are_spread_over_the_locations(down: Stack) -> None:
    assert down.agreed() == NODES
    servers = down.cloud.servers.get_all(label_selector="cluster=down,role=control-plane")
    addresses = down.cloud.primary_ips.get_all(label_selector="cluster=down")
    for objects in (servers, addresses):
        found = [one.location.name for one in sorted(objects, key=lambda one: one.name)]
        assert found == LOCATIONS


def test_a_preview_rejects_and_announces_beside_new_control_planes_and_credentials(
    down: Stack,
) -> None:
    """Resources that the run has yet to create must not disable the preview's checks."""
    preview = ("preview", "--replace", "**Kubeconfig::cluster-cp-kubeconfig")
    changes = {"controlPlanes": "5", "talosVersion": "v1.14.7", "podCidr": "10.8.0.0/16"}
    for key, value in changes.items():
        down.set(key, value)
    refused = down.run(*preview)
    down.unset("podCidr")
    announced = down.ok(*preview).text
    down.unset("talosVersion")
    down.set("controlPlanes", "3")

    assert refused.code != 0
    assert "oxide:podCidr: 10.0.16.0/20 cannot become 10.8.0.0/16" in refused.text
    for name in NODES:
        said_of_node = said(announced, "Node", down.resource_of(name))
        assert said_of_node.startswith(
            f"Talos {DEFAULT_TALOS_VERSION} -> v1.14.7; StaticHostConfig/10.0.0.14"
        )
        assert said_of_node.endswith("(drained and rebooted)")


def test_beside_a_control_plane_that_is_gone_no_other_is_replaced(down: Stack) -> None:
    """
    `up --refresh` creates it again, and skips no change although the provider had its address.
    """
    uids = application_uids(down)
    gone = down.cloud.servers.get_by_name("down-cp-1")
    assert gone is not None
    gone.delete().wait_until_finished()
    before = _ids(down)
    replace = ["--replace", down.server_urn("down-cp-2")]
    run = down.run("up", "--yes", "--skip-preview", *replace)

    assert run.code != 0
    assert "down-cp-2 cannot be replaced, because etcd would lose its quorum" in run.text
    assert "down-cp-1: " in run.text
    assert TRACEBACK not in run.text
    assert _ids(down) == before
    down.set_all({"cilium.values.hubble.ui.replicas": 21, "app:text": "second"})
    down.ok("up", "--refresh", "--yes", "--skip-preview")
    assert deployed_texts(down) == ["second"] * 3
    assert application_uids(down) == uids
    assert down.agreed() == NODES
    assert "replicas: 21" in down.helm("-n", "kube-system", "get", "values", "cilium")


def test_a_broken_control_plane_is_replaced_and_joins_the_same_cluster(down: Stack) -> None:
    # The control plane that bootstrapped the cluster.
    name = "down-cp-1"
    broken = down.cloud.servers.get_by_name(name)
    assert broken is not None
    untouched = _ids(down, without=name)
    broken.power_off().wait_until_finished()
    with watched(down, BUDGET) as seen:
        run = down.ok("up", "--yes", "--skip-preview", "--replace", down.server_urn(name))

    assert TRACEBACK not in run.text
    assert seen.shortages == []
    assert down.agreed() == NODES
    assert down.cloud.servers.get_by_name(name).id != broken.id
    assert _ids(down, without=name) == untouched


def test_no_run_replaces_all_control_planes(down: Stack) -> None:
    """The first is replaced as usual, and the quorum is kept."""
    down.kubectl("create", "configmap", "kept")
    replace = [
        argument
        for resource in down.resources()
        if resource["type"] == SERVER and "-cp-" in resource["outputs"]["name"]
        for argument in ("--replace", resource["urn"])
    ]
    assert len(replace) == 6
    before = _ids(down)
    run = down.run("up", "--yes", "--skip-preview", *replace)
    assert run.code != 0
    assert "would be replaced in one run, and etcd would lose its quorum" in run.text
    assert TRACEBACK not in run.text
    left = _ids(down)
    assert len(before.items() & left.items()) >= len(before) - 1

    down.up()
    assert down.agreed() == NODES
    assert "kept" in down.kubectl("get", "configmaps", "-o", "name")


def _refuse(down: Stack, *texts: str) -> None:
    """Assert that the preview and the run fail with this message, and that no node was removed."""
    for command in (["preview"], ["up", "--yes", "--skip-preview"]):
        run = down.run(*command)
        assert run.code != 0
        assert all(text in run.text for text in texts), run.text
        assert TRACEBACK not in run.text
    assert down.agreed() == NODES


@only_in_soak
def test_a_protected_address_is_named_before_its_control_plane_is_touched(down: Stack) -> None:
    address = down.cloud.primary_ips.get_by_name("down-cp-3-ipv4")
    assert address is not None
    address.change_protection(delete=True).wait_until_finished()
    down.set("controlPlanes", "1")
    _refuse(
        down,
        "primary IP down-cp-3-ipv4 cannot be removed: protected against deletion",
        "hcloud primary-ip disable-protection down-cp-3-ipv4 delete",
    )

    address.change_protection(delete=False).wait_until_finished()
    down.set("controlPlanes", "3")


def test_a_file_that_is_unavailable_is_named_before_a_node_leaves(down: Stack) -> None:
    nowhere = f"http://127.0.0.1:1/crds.yaml#sha256={'0' * 64}"
    down.set("cilium.gatewayApi", "true")
    down.set("cilium.gatewayApiManifest", nowhere)
    down.set("workers", "1")
    _refuse(down, "crds.yaml cannot be downloaded")

    down.unset("cilium.gatewayApiManifest")
    down.unset("cilium.gatewayApi")


def test_a_protected_worker_is_named_before_anything_is_touched(down: Stack) -> None:
    worker = down.cloud.servers.get_by_name("down-worker-3")
    assert worker is not None
    worker.change_protection(delete=True, rebuild=True).wait_until_finished()
    down.set("workers", "1")
    _refuse(
        down,
        "down-worker-3 cannot be removed: protected against deletion at Hetzner",
        "hcloud server disable-protection down-worker-3 delete rebuild",
    )

    # Follow the message's advice for the remaining tests.
    worker.change_protection(delete=False, rebuild=False).wait_until_finished()


def test_the_preview_says_who_leaves_and_how(down: Stack) -> None:
    down.set("workers", "1")
    run = down.ok("preview")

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


def test_a_budget_that_cannot_be_met_fails_the_run_and_costs_no_server(down: Stack) -> None:
    run = down.run("up", "--yes", "--skip-preview")

    assert run.code != 0
    assert "2 of 2 nodes could not be removed" in run.text
    assert "pod default/web-" in run.text
    assert "disruption budget web" in run.text
    assert "stays cordoned" in run.text
    assert TRACEBACK not in run.text
    assert len(down.cloud_objects()["servers"]) == 7
    assert len(down.ready_nodes()) == 7


def test_with_the_budget_met_the_next_run_resumes_and_keeps_it(down: Stack) -> None:
    down.apply(disruption_budget(BUDGET))
    with watched(down, BUDGET) as seen:
        # At this point, the first of two workers is being wiped. Ctrl-C reaches the whole process
        # group.
        assert interrupt(down, lambda pid: os.killpg(pid, signal.SIGINT), 2) != 0
        assert down.own_helpers_left(within=10) == []
        down.up()

    assert seen.answers > 10
    assert seen.shortages == []
    assert down.agreed() == [*CONTROL_PLANES, "down-spare-1", "down-worker-1"]


def test_control_planes_and_a_pool_that_died_leave_while_the_api_serves(down: Stack) -> None:
    dead = down.cloud.servers.get_by_name("down-spare-1")
    assert dead is not None
    dead.power_off().wait_until_finished()
    down.unset("workerPools")
    down.set("controlPlanes", "1")
    started = time.monotonic()
    with watched(down, BUDGET) as seen:
        # The dead worker has been removed, and the first of two control planes is being wiped.
        assert interrupt(down, lambda pid: os.kill(pid, signal.SIGTERM), 3) != 0
        assert down.own_helpers_left(within=10) == []
        down.up()

    assert time.monotonic() - started < 240
    assert "down-spare-1 does not answer" in down.log
    assert seen.shortages == []
    assert down.agreed() == ["down-cp-1", "down-worker-1"]
    assert down.up().changes == {}


def test_what_was_deleted_by_hand_blocks_no_removal_and_no_destroy(down: Stack) -> None:
    def delete(name: str) -> None:
        """The server, and its placement group, which has the same name."""
        down.cloud.servers.get_by_name(name).delete().wait_until_finished()
        down.cloud.placement_groups.get_by_name(name).delete()

    delete("down-worker-1")
    down.set_all({"workers": 0, "deletionProtection": False})
    down.up()
    assert down.agreed() == ["down-cp-1"]

    delete("down-cp-1")
    down.destroy()
    assert down.cloud_objects() == {}
    assert down.resources() == []


def _ids(stack: Stack, *, without: str = "") -> dict[str, int]:
    servers = stack.cloud.servers.get_all(label_selector=f"cluster={stack.name}")
    return {server.name: server.id for server in servers if server.name != without}
