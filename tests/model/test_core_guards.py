"""The guards before a server is stopped, erased or deleted. `make test` runs this file."""

import copy
import threading
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from oxide_components.clients.hetzner.api import SERVER
from oxide_components.cluster.nodes import journal
from oxide_components.cluster.nodes.actions.managed_node import ManagedNode
from oxide_components.cluster.nodes.removal import RemovedNode
from oxide_components.commands.replace import address, targets
from oxide_components.common.process import progress
from oxide_components.errors import OxideError

from . import cloud
from .life import interrupt_at
from .primary_ips import PrimaryIps
from .program import declared_goals
from .replace_command import oxide_replace
from .small_clusters import SINGLE, THREE, started
from .stock import SIZES

WORKER = "demo-worker-1"
CONTROL_PLANE = "demo-cp-3"


@pytest.fixture(scope="module")
def original():
    return started(THREE)


@pytest.fixture
def life(original, monkeypatch):
    monkeypatch.setattr(progress, "_interrupted", threading.Event())
    return copy.deepcopy(original)


def _replace(life, *arguments, typed="yes\n"):
    return oxide_replace(life.engine, declared_goals(THREE.settings()), *arguments, typed=typed)


def _refusal(life, *arguments, typed="yes\n"):
    result = _replace(life, *arguments, typed=typed)
    assert (result.code, life.world.touched) == (1, []), result.text
    return " ".join(result.text.split())


def _actions(life):
    return [action for _, action in life.world.touched]


def test_no_address_is_changed_without_confirmation(life):
    assert "Nothing was changed" in _refusal(life, WORKER, "--new-address", typed="no\n")


def test_no_server_is_deleted_after_a_failed_preview(life, monkeypatch):
    monkeypatch.setattr(life.engine, "_preview", lambda _, run: setattr(run, "interrupted", True))

    assert "The preview has failed" in _refusal(life, WORKER, "--new-server")


def test_no_server_is_deleted_while_its_type_is_sold_out(life):
    life.world.stock.capacity = dict.fromkeys(SIZES, 0)

    assert "Hetzner refused an order" in _refusal(life, WORKER, "--new-server")


def test_no_server_is_rebuilt_with_an_image_of_another_architecture(life, monkeypatch):
    monkeypatch.setattr(cloud, "_image", lambda _: SimpleNamespace(architecture="arm", disk_size=0))

    assert "does not fit its server" in _refusal(life, WORKER)


def test_a_rebuild_that_would_cost_the_quorum_is_rejected_before_the_prompt(life):
    life.world.server_named("demo-cp-2").dead = True

    assert f"quorum without {CONTROL_PLANE}" in _refusal(life, CONTROL_PLANE, typed="")


def test_a_running_worker_is_not_erased_while_the_api_is_down(life, monkeypatch):
    life.world.server_named(WORKER).dead = True
    monkeypatch.setattr(life.world, "serves", lambda _server: False)

    assert "hcloud server poweroff" in _refusal(life, WORKER, "--erase-local-volumes")


def test_a_local_volume_that_appears_after_the_confirmation_is_not_erased(life, monkeypatch):
    touch = life.world.touch

    def add_volume(node, action):
        touch(node, action)
        life.world.local_volumes.add(node)

    monkeypatch.setattr(life.world, "touch", add_volume)

    assert "now has a local volume" in _replace(life, WORKER).text
    assert "powered off" not in _actions(life)


def test_a_control_plane_leaves_etcd_before_it_is_powered_off_and_rebuilt(life):
    assert _replace(life, CONTROL_PLANE).code == 0

    assert _actions(life)[:4] == ["cordoned", "remove from etcd", "powered off", "rebuilt"]
    assert {node for node, _ in life.world.touched} == {CONTROL_PLANE}


@pytest.mark.parametrize("flags", [[], ["--new-server"]], ids=["rebuild", "deletion"])
def test_ctrl_c_during_the_power_off_keeps_the_disk(life, monkeypatch, flags):
    interrupt_at(life, monkeypatch, WORKER, "powered off")

    assert "interrupted before" in _replace(life, WORKER, *flags).text
    assert _actions(life) == ["cordoned", "drained", "powered off"]


def test_ctrl_c_while_a_rebuilt_node_leaves_etcd_keeps_its_server_on(life, monkeypatch):
    interrupt_at(life, monkeypatch, CONTROL_PLANE, "remove from etcd")

    _replace(life, CONTROL_PLANE)

    assert _actions(life) == ["cordoned", "remove from etcd"]


def test_ctrl_c_while_a_removed_node_leaves_etcd_keeps_its_disk(life, monkeypatch):
    interrupt_at(life, monkeypatch, CONTROL_PLANE, "remove from etcd")

    assert not life.up(SINGLE).ok

    assert set(_actions(life)) - {"cordoned", "uncordoned"} == {"remove from etcd"}


def test_a_repeated_removal_keeps_the_record_that_the_node_was_wiped(life, monkeypatch):
    """Without that record, nothing rebuilds the node if it is wanted again."""
    with monkeypatch.context() as first_run:
        interrupt_at(life, first_run, CONTROL_PLANE, "Node object deleted")
        assert not life.up(SINGLE).ok
    labels = dict(life.world.server_named(CONTROL_PLANE).labels)
    assert labels[journal.LABEL].startswith(journal.Do.REMOVE)
    progress._interrupted.clear()
    monkeypatch.setattr(RemovedNode, "drain_if_up", Mock(side_effect=OxideError("a PDB blocks it")))

    assert not life.up(SINGLE).ok

    assert life.world.server_named(CONTROL_PLANE).labels == labels


def test_ctrl_c_while_a_node_leaves_the_load_balancer_prevents_its_shutdown(life, monkeypatch):
    # The model has no load balancer.
    monkeypatch.setattr(ManagedNode, "leave_load_balancer", lambda _node: progress.interrupt())

    assert "interrupted before" in _replace(life, CONTROL_PLANE, "--new-address").text
    assert "shut down" not in _actions(life)


def test_an_address_change_keeps_a_retained_primary_ip(life, monkeypatch):
    targets_of = address.targets_of

    def retaining(*args, **options):
        # The model's state has no `retainOnDelete`.
        return [replace(target, retains_address=True) for target in targets_of(*args, **options)]

    monkeypatch.setattr(address, "targets_of", retaining)

    assert _replace(life, CONTROL_PLANE, "--new-address").code == 0
    assert life.world.released == []


def test_no_server_is_rebuilt_without_its_image(life, monkeypatch):
    monkeypatch.setattr(cloud, "_image", lambda _: None)

    assert "does not exist. Check talos.image" in _refusal(life, WORKER)


def test_no_server_is_deleted_for_a_new_address(life):
    assert "cannot be combined" in _refusal(life, WORKER, "--new-address", "--new-server")


def _edit_exports(life, monkeypatch, edit):
    export = life.engine.state.exported

    def edited():
        state = copy.deepcopy(export())
        edit(state["deployment"])
        return state

    monkeypatch.setattr(life.engine.state, "exported", edited)


def test_no_server_is_replaced_that_the_state_does_not_record(life, monkeypatch):
    def change_ids(deployment):
        for resource in deployment["resources"]:
            if resource["type"] == SERVER:
                resource["id"] = "0"

    _edit_exports(life, monkeypatch, change_ids)

    assert "is not in the state" in _refusal(life, WORKER, "--new-server")


def test_an_address_change_does_not_drop_the_pending_operations_of_the_state(life, monkeypatch):
    def add_operation(deployment):
        operation = {"type": "creating", "resource": deployment["resources"][-1]}
        deployment["pending_operations"] = [operation]

    _edit_exports(life, monkeypatch, add_operation)

    assert "is running or was killed" in _refusal(life, CONTROL_PLANE, "--new-address")


def test_no_server_is_rebuilt_if_the_state_lacks_its_image(life, monkeypatch):
    def drop_images(deployment):
        for resource in deployment["resources"]:
            resource.get("inputs", {}).pop("image_id", None)

    _edit_exports(life, monkeypatch, drop_images)

    assert "The state lacks the settings" in _refusal(life, WORKER)


def test_no_server_is_rebuilt_with_an_expired_talosconfig(life, monkeypatch):
    monkeypatch.setattr(targets, "has_expired", lambda _: True)

    assert "has no valid talosconfig" in _refusal(life, WORKER)


def test_a_worker_keeps_its_address_until_the_cluster_is_bootstrapped(life, monkeypatch):
    def drop_bootstrap(deployment):
        deployment["resources"] = [
            resource for resource in deployment["resources"] if "Bootstrap" not in resource["type"]
        ]

    _edit_exports(life, monkeypatch, drop_bootstrap)

    assert "before the control planes have started" in _refusal(life, WORKER, "--new-address")


def test_a_private_node_gets_no_public_address(life, monkeypatch):
    monkeypatch.setattr(PrimaryIps, "of", lambda *_: None)

    assert "has no public IP address" in _refusal(life, WORKER, "--new-address")
