"""The life of README's five components. The tests build on each other."""

import re

import pytest

from lab.program import copy_program
from oxide_components.commands.manual import look_up
from oxide_components.common.facts.versions import DEFAULT_TALOS_VERSION
from tests.lab.helpers import node_events
from tests.lab.helpers.examples import CHARTS
from tests.lab.helpers.stacks import SERVER, TRACEBACK, Stack
from tests.lab.helpers.upgrade_results import running_versions, touched
from tests.support.recipes import code

OLD_TALOS = "v1.15.0"
VERSION = 'talos_version=config.get("talosVersion")'
COMPONENTS = {"oxide:index:Network", "oxide:index:Image"}


def _edit(stack, old, new):
    program = stack.project / "__main__.py"
    text = program.read_text()
    assert text.count(old) == 1, old
    program.write_text(text.replace(old, new))


def _ids(stack, kind=SERVER):
    return {resource["id"] for resource in stack.resources() if resource["type"] == kind}


def _snapshots(stack):
    return [image.id for image in stack.cloud.images.get_all(label_selector="cluster=five")]


@pytest.fixture(scope="module")
def stack(lab, tmp_path_factory):
    project = tmp_path_factory.mktemp("five")
    copy_program(project)
    (program,) = code(look_up("README.md#use-the-components"), "python")
    (project / "__main__.py").write_text(program)
    stack = Stack(lab, project, "five")
    # The lab can neither download a chart nor look up a public IP address.
    _edit(stack, '"firewall")', '"firewall", admin_cidrs=["127.0.0.0/8"])')
    _edit(stack, "control_plane=plane)", f'control_plane=plane, chart="{CHARTS / "cilium"}")')
    _edit(stack, "secrets = ", "config = pulumi.Config()\nsecrets = ")
    _edit(stack, "count=2", 'count=config.get_int("workers")')
    _edit(stack, "count=3", f"count=3, {VERSION}")
    stack.create({"workers": 2, "talosVersion": OLD_TALOS})
    yield stack
    stack.discard()


def test_the_five_components_create_a_cluster(stack):
    stack.up()

    assert len(stack.consistent_nodes()) == 5
    assert stack.kubectl("get", "namespace", "shop", "-o=name").strip() == "namespace/shop"


def test_a_config_value_scales_to_five_workers(stack):
    servers = _ids(stack)
    stack.set("workers", 5)
    stack.up()

    assert len(stack.consistent_nodes()) == 8
    assert servers < _ids(stack)


def test_the_control_planes_talos_version_upgrades_all_nodes(stack):
    servers = _ids(stack)
    stack.set("talosVersion", DEFAULT_TALOS_VERSION)
    stack.up()

    assert list(running_versions(stack).values()) == [DEFAULT_TALOS_VERSION] * 8
    assert _ids(stack) == servers


def test_a_network_and_an_image_take_over_from_the_defaults(stack):
    servers = _ids(stack)
    snapshots = _snapshots(stack)
    start = node_events.last_order(stack.lab)
    parts = f'image=oxide.Image("image", {VERSION}), network=oxide.Network("network")'
    _edit(stack, VERSION, parts)
    planned = stack.planned()
    stack.up()

    assert {kind for _, kind in planned} == COMPONENTS
    assert (_ids(stack), _snapshots(stack), touched(stack, start)) == (servers, snapshots, set())
    assert stack.up().changes == {}


def test_the_network_is_removed_only_after_it_has_the_defaults_name(stack):
    servers = _ids(stack)
    _edit(stack, 'oxide.Network("network")', "None")
    refused = stack.run("preview")
    (alias,) = {*re.findall(r'aliases=\[".+?"\]', refused.text)}
    renamed = f'oxide.Network("five-network", opts=pulumi.ResourceOptions({alias}))'
    _edit(stack, "network=None", f"network={renamed}")
    stack.up()
    _edit(stack, renamed, "None")

    assert refused.code != 0
    assert stack.up().changes == {}
    assert _ids(stack) == servers


def test_a_new_parent_of_the_image_keeps_the_snapshot(stack):
    snapshots = _snapshots(stack)
    parent = 'pulumi.ComponentResource("own:index:Images", "images")'
    _edit(stack, '"image", ', f'"image", opts=pulumi.ResourceOptions(parent={parent}), ')
    stack.up()

    assert _snapshots(stack) == snapshots != []


def test_a_destroy_leaves_nothing(stack):
    _edit(stack, "count=3", "count=3, deletion_protection=False")
    stack.up()
    stack.destroy()

    assert stack.cloud_objects() == {}
    assert _snapshots(stack) == []
    assert stack.cloud.ssh_keys.get_all() == []
    assert TRACEBACK not in stack.log
