"""`oxide reconnect` as a whole: after a restore, after a kill, and on a healthy cluster."""

import threading
from datetime import UTC, datetime

import pytest
from hcloud.servers import BoundServer
from hcloud.volumes import BoundVolume

from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.cluster.storage.bindings import EXCHANGE
from oxide_components.common.facts import naming
from oxide_components.common.process import progress
from tests.support.fakes.commands.surveyed_cluster import NOT_READY
from tests.support.fakes.kubernetes.shop import CLAIMS, FIRST, PVS, SECOND, SHOP
from tests.support.fakes.kubernetes.stored_objects import ATTACHMENTS, LEASES, NODES

RESTART = "service kubelet restart"
CHANGES = 21
"""The requests of `_aged_snapshot` that change something: with the labels, and the reboots."""


class Killed(BaseException):
    pass


def _add_node(demo, name, provider_id="", conditions=None):
    status = {"conditions": conditions or [{"type": "Ready", "status": "True"}]}
    node = {"metadata": {"name": name}, "spec": {"providerID": provider_id}, "status": status}
    demo.kubernetes.add(NODES, node)


def _aged_snapshot(demo, shop):
    """Return a moved volume, a lost one, and one whose PVC has been created again."""
    _add_node(demo, "demo-old-1", "hcloud://1")
    shop.pod("orphan", "none", "demo-old-1")
    moved = shop.volume("moved", on=SECOND, **{"pvc-name": "data-db-0"})
    shop.pv(moved, claim="data-db-0")
    shop.claim("moved", name="data-db-0", volumeName=moved.name)
    shop.attachment("demo-old-1", pv=moved.name)
    lost = shop.volume("lost", on=FIRST, **{"pvc-name": "data-db-1"})
    older = shop.volume(on=SECOND)
    shop.bound_volume("new")
    return moved, lost, older


def _stop_after(demo, monkeypatch, number, stop):
    """Return the list of changes. The one with this number is made, and then `stop` is called."""
    changes = []

    def counting(function):
        def call(*arguments, **options):
            response = function(*arguments, **options)
            changes.append(arguments)
            if len(changes) == number:
                stop()
            return response

        return call

    monkeypatch.setattr(demo.kubernetes, "_write", counting(demo.kubernetes._write))
    monkeypatch.setattr(BoundVolume, "detach", counting(BoundVolume.detach))
    monkeypatch.setattr(BoundServer, "update", counting(BoundServer.update))
    monkeypatch.setattr(TalosNode, "reboot", counting(TalosNode.reboot))
    return changes


def _assert_reconnected(demo, shop, volumes):
    pvs = demo.kubernetes.named(PVS)
    assert {
        name: (
            pv["spec"]["claimRef"]["name"],
            pv["status"]["phase"],
            pv["spec"]["persistentVolumeReclaimPolicy"],
        )
        for name, pv in pvs.items()
    } == {
        "pvc-moved": ("data-db-0", "Bound", "Delete"),
        "pvc-lost": ("data-db-1", "Available", "Retain"),
        "pvc-old": ("db", "Bound", "Retain"),
        "pvc-new": ("db", "Released", "Retain"),
    }
    assert list(demo.kubernetes.named(CLAIMS)) == ["data-db-0", "db"]
    assert EXCHANGE not in str(pvs)
    assert [shop.holder_of(volume) for volume in volumes] == [None] * 3
    assert demo.kubernetes.named(ATTACHMENTS) == {}
    assert "demo-old-1" not in demo.kubernetes.named(NODES)
    assert demo.reboots == [FIRST, SECOND]


def _kill():
    raise Killed


@pytest.mark.parametrize("number", range(1, CHANGES + 1))
def test_the_same_command_finishes_after_a_kill_at_any_change(
    demo, shop, reconnect, monkeypatch, number
):
    volumes = _aged_snapshot(demo, shop)
    arguments = ("--after-restore", "--yes", volumes[2].id)
    _stop_after(demo, monkeypatch, number, _kill)
    with pytest.raises(Killed):
        reconnect(*arguments)

    assert reconnect(*arguments).code == 0
    _assert_reconnected(demo, shop, volumes)


def test_one_run_reconnects_an_aged_snapshot(demo, shop, reconnect, monkeypatch):
    volumes = _aged_snapshot(demo, shop)
    changes = _stop_after(demo, monkeypatch, 0, _kill)

    result = reconnect("--after-restore", volumes[2].id, typed="yes\n")

    assert (result.code, len(changes)) == (0, CHANGES)
    assert "demo-old-1" in result.output.partition("Type yes")[0]
    assert "`pulumi up --refresh`" in result.output
    _assert_reconnected(demo, shop, volumes)


def test_ctrl_c_in_an_exchange_names_a_command_that_finishes_it(demo, shop, reconnect, monkeypatch):
    monkeypatch.setattr(progress, "_interrupted", threading.Event())
    volume = shop.volume()
    shop.bound_volume("new")
    _stop_after(demo, monkeypatch, 4, progress.interrupt)

    result = reconnect(typed=f"{volume.id}\nyes\n")
    assert (result.code, demo.kubernetes.named(CLAIMS)) == (1, {})
    assert "`oxide reconnect`" in result.errors
    progress._interrupted.clear()
    assert "`oxide reconnect`" in demo.findings()[f"volume {volume.id}"]

    assert reconnect(typed="yes\n").code == 0
    assert demo.kubernetes.named(CLAIMS)["db"]["spec"]["volumeName"] == volume.name


def test_only_nodes_without_a_server_are_deleted(demo, shop, reconnect):
    _add_node(demo, "removed", "hcloud://1")
    _add_node(demo, "without-controller", conditions=NOT_READY)
    _add_node(demo, "dedicated", "hrobot://1", NOT_READY)
    _add_node(demo, "at-home")
    _add_node(demo, "other-project", "hcloud://2")
    for name in ("at-home", "other-project"):
        spec = {"renewTime": datetime.now(UTC).isoformat()}
        demo.kubernetes.add(LEASES, {"metadata": {"name": name}, "spec": spec})
    _add_node(demo, "unlabelled", f"hcloud://{shop.foreign_server().id}", NOT_READY)
    demo.node(FIRST)["status"]["conditions"] = NOT_READY
    shop.server(FIRST).power_off().wait_until_finished()
    shop.pod("orphan", "none", "removed")
    shop.pod("bystander", "none", FIRST)

    assert reconnect("--after-restore", "--yes").code == 0

    deleted = [f"{NODES}/removed", f"{SHOP}/pods/orphan", f"{NODES}/without-controller"]
    assert demo.kubernetes.paths_of("DELETE") == deleted
    assert demo.reboots == [SECOND]


@pytest.mark.parametrize("name", ["demo-cp-2", FIRST])
def test_a_new_server_registers_again_in_place_of_its_predecessors_node(
    demo, shop, reconnect, name
):
    demo.record_restore()
    demo.boot(FIRST, SECOND)
    demo.machine(FIRST)["lacks_kubelet"] = True
    demo.node(name)["spec"]["providerID"] = "hcloud://1"
    demo.node(SECOND)["spec"]["providerID"] = f"hcloud://{shop.server(SECOND).id}"
    shop.pod("old", "none", name)

    def start_kubelet(_method, _path):
        demo.machine(FIRST)["lacks_kubelet"] = RESTART not in demo.talos_calls

    demo.kubernetes.before_request = start_kubelet
    result = reconnect("--after-restore", typed="yes\n")

    assert result.code == 0
    question = result.output.partition("Type yes")[0]
    assert f"register again, and deletes their pods: {name}" in question
    assert demo.kubernetes.paths_of("DELETE") == [f"{NODES}/{name}", f"{SHOP}/pods/old"]
    assert (demo.talos_calls.count(RESTART), demo.reboots) == (1, [])
    assert "providerID" not in demo.node(name)["spec"]


def test_a_kubelet_that_does_not_register_again_is_reported(demo, reconnect):
    del demo.kubernetes.objects[f"{NODES}/demo-cp-2"]
    demo.machine("demo-cp-2")["lacks_kubelet"] = True

    result = reconnect("--after-restore", "--yes")

    assert result.code == 1
    assert "demo-cp-2: has not joined the cluster" in result.output


def test_a_registration_that_the_api_never_showed_is_reported(demo, reconnect):
    del demo.kubernetes.objects[f"{NODES}/demo-cp-2"]
    demo.machine("demo-cp-2")["lacks_kubelet"] = True

    def refuse_node(_method, path):
        if RESTART in demo.talos_calls and path == f"{NODES}/demo-cp-2":
            raise ConnectionRefusedError

    demo.kubernetes.before_request = refuse_node
    result = reconnect("--after-restore", "--yes")

    assert result.code == 1
    assert "demo-cp-2: may not have registered" in result.output


def test_a_node_that_the_plan_has_not_named_is_not_deleted(demo, reconnect, monkeypatch):
    def confirm_late():
        _add_node(demo, "removed", "hcloud://1")
        return True

    monkeypatch.setattr("oxide_components.commands.reconnect.command.confirms", confirm_late)
    reconnect("--after-restore")

    assert demo.kubernetes.paths_of("DELETE") == []


def test_the_pods_of_a_deleted_node_go_before_it_registers_again(demo, shop, reconnect):
    del demo.kubernetes.objects[f"{NODES}/{FIRST}"]
    shop.pod("old", "none", FIRST)
    shop.pod("bystander", "none", SECOND)

    reconnect("--after-restore", "--yes")

    assert demo.kubernetes.paths_of("DELETE") == [f"{SHOP}/pods/old"]


def test_the_token_of_another_project_deletes_no_node(demo, shop, reconnect):
    for server in shop.cloud.servers.get_all():
        server.delete().wait_until_finished()

    assert reconnect("--after-restore", "--yes").code == 1
    assert demo.kubernetes.writes == []


def test_a_healthy_cluster_with_kept_volumes_and_a_neighbour_is_not_changed(demo, shop, reconnect):
    shop.bound_volume("new", on=FIRST)
    shop.attachment(FIRST, pv="pvc-new")
    shop.volume("of-the-first-installation")
    shop.stateful_set("db", "data")
    shop.volume("of-a-removed-replica", **{"pvc-name": "data-db-5"})
    shop.pv(shop.volume("being-copied", on=SECOND), "Released", "Retain")
    neighbour = shop.foreign_server()
    neighbour.update(labels=naming.labels("staging", pool="worker", index=1))
    shop.volume("neighbours", on=neighbour.name, cluster="staging")
    shop.volume("namesakes", network="1")
    shop.volume("own-drivers", on=neighbour.name, cluster=None, network=None)
    before = demo.requests()

    reconnect("--yes")

    assert (demo.kubernetes.writes, demo.talos_calls) == ([], [])
    assert {route.split()[0] for route, _ in demo.requests().items() - before.items()} == {"GET"}


@pytest.mark.slow
@pytest.mark.parametrize(("is_lost", "most"), [(False, 20), (True, 1600)])
def test_300_volumes_stay_within_hetzners_rate_limit(demo, shop, reconnect, is_lost, most):
    """Hetzner allows 3,600 requests per hour. A lost, attached volume takes five."""
    shop.stateful_set("db", "data")
    for index in range(300):
        claim = f"data-db-{index}"
        volume = shop.volume(str(index), on=FIRST, **{"pvc-name": claim})
        if not is_lost:
            shop.pv(volume, claim=claim)
            shop.attachment(FIRST, pv=volume.name, name=volume.name)
    before = sum(demo.requests().values())

    assert reconnect("--yes").code == 0

    assert len(demo.kubernetes.named(PVS)) == 300
    assert sum(demo.requests().values()) - before < most
