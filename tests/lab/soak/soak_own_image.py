"""
Nodes keep the extensions of the user's own image, and lose those that the user removes.

The tests build on each other.
"""

import re
import shlex
from collections.abc import Callable

import pytest

from oxide_components.common.facts.image_factory import EMPTY_SCHEMATIC
from tests.lab.helpers import node_events
from tests.lab.helpers.interrupted_runs import UP, kill_when
from tests.lab.helpers.own_images import (
    GUEST_AGENT,
    GUEST_AGENT_SCHEMATIC,
    add_joined_pool,
    copied_image,
    planned_changes,
    schematics,
)
from tests.lab.helpers.stacks import Stack
from tests.lab.helpers.upgrade_results import rebooted, running_versions, touched

NODES = ["own-batch-1", "own-cp-1", "own-worker-1"]


@pytest.fixture(scope="module")
def builder(new_stack: Callable[..., Stack]) -> Stack:
    stack = new_stack("builder", controlPlanes=1, workers=0, talosVersion="v1.15.3")
    stack.unset("talos.image")
    stack.set("talos.extensions[0]", GUEST_AGENT)
    add_joined_pool(stack)
    stack.up()
    return stack


@pytest.fixture(scope="module")
def image(builder: Stack) -> int:
    return copied_image(builder)


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack], image: int) -> Stack:
    stack = new_stack("own", controlPlanes=1, workers=1, talosVersion="v1.15.3", talos__image=image)
    add_joined_pool(stack)
    stack.up()
    return stack


def _assert_runs(stack: Stack, version: str, schematic: str = GUEST_AGENT_SCHEMATIC) -> None:
    assert set(running_versions(stack).values()) == {version}
    assert set(schematics(stack).values()) == {schematic}
    assert planned_changes(stack) == {}


@pytest.mark.usefixtures("image")
def test_removing_the_last_entry_removes_the_extension_from_all_pools(builder: Stack) -> None:
    builder.unset("talos.extensions")

    assert list(planned_changes(builder).values()) == ["without system extensions"] * 2
    builder.up()

    _assert_runs(builder, "v1.15.3", EMPTY_SCHEMATIC)


def test_a_joined_node_from_oxides_image_loses_a_removed_schematic(builder: Stack) -> None:
    program = builder.project / "__main__.py"
    program.write_text(program.read_text().replace('"count": 1', '"count": 2'))
    builder.set("talos.schematicId", GUEST_AGENT_SCHEMATIC)
    builder.up()
    builder.unset("talos.schematicId")

    assert list(planned_changes(builder).values()) == ["without system extensions"] * 3
    builder.up()

    _assert_runs(builder, "v1.15.3", EMPTY_SCHEMATIC)
    builder.destroy()


def test_an_upgrade_keeps_the_extensions_in_all_pools(stack: Stack) -> None:
    stack.set("talosVersion", "v1.15.4")
    start = node_events.last_order(stack.lab)

    assert planned_changes(stack) == dict.fromkeys(NODES, "Talos v1.15.3 -> v1.15.4")
    stack.ok("up", "--yes")

    assert sorted(rebooted(stack, start)) == NODES
    _assert_runs(stack, "v1.15.4")
    stack.assert_healthy()


def test_a_targeted_upgrade_keeps_them(stack: Stack) -> None:
    stack.set("talosVersion", "v1.15.5")

    stack.ok("up", "--yes", "--target=**:ClusterIdentity::*", "--target=**oxide:index:Node::*")

    assert set(running_versions(stack).values()) == {"v1.15.5"}
    stack.up()
    _assert_runs(stack, "v1.15.5")


def test_a_killed_upgrade_without_talos_image_keeps_them(stack: Stack) -> None:
    stack.set("talosVersion", "v1.15.6")
    stack.unset("talos.image")
    start = node_events.last_order(stack.lab)

    kill_when(stack, UP, lambda stack: len(rebooted(stack, start)) > 1)
    stack.helpers_left(30)
    run = stack.recover()

    assert run.code == 0, run.text
    _assert_runs(stack, "v1.15.6")


def test_a_list_that_lacks_them_stops_until_the_printed_command_is_run(stack: Stack) -> None:
    stack.set("talos.extensions[0]", "siderolabs/zfs")
    start = node_events.last_order(stack.lab)

    for options in ((), ("--skip-preview",), ("--skip-preview",)):
        run = stack.run("up", "--yes", *options)
        assert run.code != 0
        assert f"kernel arguments of its schematic {GUEST_AGENT_SCHEMATIC}" in run.text
    assert touched(stack, start) == set()

    (command,) = {*re.findall(r"`pulumi (config set [^`]+)`", run.text)}
    stack.ok(*shlex.split(command))
    stack.up()
    _assert_runs(stack, "v1.15.6", re.findall(r"\w{64}", command)[0])
