"""
Oxide builds one Talos snapshot per architecture and deletes it with the cluster, despite faults.

The tests build on each other.
"""

from collections.abc import Callable

import pytest

from oxide_components.common.facts.image_factory import EMPTY_SCHEMATIC
from tests.lab.helpers.interrupted_runs import UP, kill_when
from tests.lab.helpers.own_images import (
    GUEST_AGENT,
    GUEST_AGENT_SCHEMATIC,
    add_joined_pool,
    copied_image,
    schematics,
)
from tests.lab.helpers.stacks import TRACEBACK, Stack
from tests.lab.helpers.upgrade_results import running_versions
from tests.support.soak import only_in_soak


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    stack = new_stack("image", controlPlanes="1", workers="0", talosVersion="v1.15.0")
    stack.unset("talos.image")
    return stack


def _snapshots(stack: Stack) -> dict[int, str]:
    """Talos version by id of the cluster's snapshots."""
    images = stack.cloud.images.get_all(label_selector=f"cluster={stack.name}")
    return {image.id: image.labels["talos-version"] for image in images}


def _servers(stack: Stack) -> set[int]:
    """Ids of the cluster's servers."""
    return {
        server.id for server in stack.cloud.servers.get_all(label_selector=f"cluster={stack.name}")
    }


def _builder_resources(stack: Stack) -> list[str]:
    """Temporary servers and SSH keys that exist only to build a snapshot."""
    cloud = stack.cloud
    selector = "talos-image"
    resources = [
        *cloud.servers.get_all(label_selector=selector),
        *cloud.ssh_keys.get_all(label_selector=selector),
    ]
    return [resource.name for resource in resources]


def test_an_image_that_is_unavailable_is_one_error_and_leaves_no_server(stack: Stack) -> None:
    stack.set("talosVersion", "v1.15.99")
    run = stack.run("up", "--yes", "--skip-preview")
    stack.set("talosVersion", "v1.15.0")

    assert run.code != 0
    assert "v1.15.99/hcloud-amd64.raw.xz and writing it to a disk failed (curl: (22)" in run.text
    assert TRACEBACK not in run.text
    assert (_builder_resources(stack), _snapshots(stack)) == ([], {})


@only_in_soak
def test_a_destroy_removes_the_image_builder_of_a_killed_run(stack: Stack) -> None:
    kill_when(stack, UP, lambda stack: bool(_builder_resources(stack)))
    stack.helpers_left(10)
    assert _builder_resources(stack)

    stack.ok("cancel", "--yes")
    stack.destroy()

    assert (_builder_resources(stack), _snapshots(stack)) == ([], {})


def test_a_killed_run_is_finished_by_the_next_one(stack: Stack) -> None:
    kill_when(stack, UP, lambda stack: bool(_builder_resources(stack)))

    run = stack.recover()
    assert run.code == 0, run.text

    assert _builder_resources(stack) == []
    ((image_id, version),) = _snapshots(stack).items()
    assert version == "v1.15.0"
    server = stack.cloud.servers.get_by_name("image-cp-1")
    assert server is not None
    assert server.image is not None
    assert server.image.id == image_id
    assert stack.ready_nodes() == ["image-cp-1"]


@only_in_soak
def test_an_image_that_a_user_removed_is_recreated(stack: Stack) -> None:
    (before,) = _snapshots(stack)
    stack.cloud.images.get_by_id(before).delete()

    stack.up()

    assert len(_snapshots(stack).keys() - {before}) == 1


@only_in_soak
def test_a_second_stack_with_the_same_cluster_name_is_rejected_and_deletes_nothing(
    stack: Stack, new_stack: Callable[..., Stack]
) -> None:
    images = _snapshots(stack)
    objects = stack.cloud_objects()
    twin = new_stack("image-twin", clusterName="image", controlPlanes="1", workers="0")
    twin.unset("talos.image")
    preview = twin.run("preview")
    run = twin.run("up", "--yes", "--skip-preview")
    twin.destroy()

    for refused in (preview, run):
        assert refused.code != 0
        assert "oxide:clusterName: image is the name of a cluster that has servers" in refused.text
        assert "network image" in refused.text
        assert TRACEBACK not in refused.text
    assert (_snapshots(stack), stack.cloud_objects()) == (images, objects)


def test_another_version_an_extension_and_another_architecture_get_their_own_images(
    stack: Stack,
) -> None:
    images = _snapshots(stack)
    servers = _servers(stack)
    stack.set("talosVersion", "v1.15.1")
    stack.set("talos.extensions[0]", GUEST_AGENT)
    stack.set("workers", "1")
    stack.set("workerServerType", "cax11")
    stack.up()

    assert sorted(_snapshots(stack).values()) == ["v1.15.1", "v1.15.1"]
    assert _snapshots(stack).keys().isdisjoint(images)
    # The existing node is upgraded in place.
    assert len(servers & _servers(stack)) == 1
    running = {node["status"]["nodeInfo"]["osImage"] for node in stack.nodes().values()}
    assert running == {"Talos (v1.15.1)"}
    assert set(schematics(stack).values()) == {GUEST_AGENT_SCHEMATIC}
    assert stack.ready_nodes() == ["image-cp-1", "image-worker-1"]
    assert stack.up().changes == {}


def test_an_upgrade_removes_a_removed_extension_and_keeps_that_of_an_own_image(
    stack: Stack,
) -> None:
    stack.set_all({"talos.image": copied_image(stack), "talosVersion": "v1.15.2", "workers": 0})
    stack.unset("talos.extensions")
    # The new server boots from the older Talos of the image, and is then upgraded.
    add_joined_pool(stack)
    stack.up()

    assert set(running_versions(stack).values()) == {"v1.15.2"}
    assert schematics(stack) == {
        "image-cp-1": EMPTY_SCHEMATIC,
        "image-batch-1": GUEST_AGENT_SCHEMATIC,
    }
    assert stack.planned() == {}


def test_a_destroy_deletes_the_images(stack: Stack) -> None:
    stack.destroy()

    assert (_builder_resources(stack), _snapshots(stack)) == ([], {})
