"""`oxide volumes delete` deletes only the named unused volumes, each with its PV."""

import re
import signal
import threading
import time
from datetime import timedelta

import pytest

from oxide_components.common.process import progress
from tests.support.fakes.kubernetes.shop import FIRST, PVS, SECOND

PVC = "kubernetes:core/v1:PersistentVolumeClaim"


@pytest.fixture
def remaining(demo):
    """The names of all volumes, and those of all PVs."""

    def names():
        volumes = {volume.name.removeprefix("pvc-") for volume in demo.cloud.volumes.get_all()}
        return volumes, {name.removeprefix("pvc-") for name in demo.kubernetes.named(PVS)}

    return names


def _pv(demo, volume):
    return demo.kubernetes.named(PVS)[volume.name]


def test_only_the_named_volumes_go_with_their_pvs(demo, shop, released, volumes, remaining):
    first, orphan = released("first"), shop.volume("orphan")
    released("similar")
    shop.bound_volume("bound")

    result = volumes("delete", first.id, orphan.id, f"0{first.id}", typed="yes\n")

    assert (result.code, result.errors) == (0, "")
    assert remaining() == ({"similar", "bound"},) * 2
    assert demo.kubernetes.writes == [("DELETE", f"{PVS}/pvc-first")]
    question = result.output.partition("Type yes")[0]
    assert all(text in question for text in (str(first.id), "shop/db", "pvc-first", "40 GB"))


@pytest.mark.parametrize("typed", ["", "\n", "no\n", "y\n"])
def test_nothing_goes_without_a_yes(released, volumes, remaining, typed):
    result = volumes("delete", released().id, typed=typed)

    assert (result.code, remaining()) == (1, ({"old"},) * 2)
    assert "--yes" in result.errors


def _bound(demo, shop, volume):
    _pv(demo, volume)["status"]["phase"] = "Bound"
    shop.claim(volumeName=volume.name)


def _reserved(demo, _shop, volume):
    """The phase lags behind."""
    del _pv(demo, volume)["spec"]["claimRef"]["uid"]


def _offered(demo, _shop, volume):
    del _pv(demo, volume)["spec"]["claimRef"]


def _named_by_a_pvc(_demo, shop, volume):
    shop.claim("new", "other", volumeName=volume.name)


def _pv_deleted_under_its_pvc(demo, shop, volume):
    shop.claim(volumeName=volume.name)
    del demo.kubernetes.objects[f"{PVS}/{volume.name}"]


def _being_created(demo, shop, volume):
    shop.claim()
    del demo.kubernetes.objects[f"{PVS}/{volume.name}"]


def _second_pv(demo, _shop, volume):
    by_hand = {"metadata": {"name": "by-hand"}, "status": {"phase": "Bound"}}
    demo.kubernetes.add(PVS, {**_pv(demo, volume), **by_hand})


def _attached(_demo, shop, volume):
    volume.attach(shop.server(FIRST)).wait_until_finished()


def _protected(_demo, _shop, volume):
    volume.change_protection(delete=True).wait_until_finished()


def _foreign(_demo, _shop, volume):
    volume.update(labels={**volume.labels, "cluster": "staging"})


def _of_an_earlier_cluster(_demo, _shop, volume):
    volume.update(labels={**volume.labels, "network": "1"})


def _kept(_demo, _shop, volume):
    volume.update(labels={key: text for key, text in volume.labels.items() if key != "pvc-name"})


def _restored(demo, _shop, _volume):
    demo.record_restore()
    demo.boot(FIRST, SECOND)


def _down(demo, _shop, _volume):
    demo.close_firewall()


@pytest.mark.parametrize("when", ["before", "during the question"])
@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (_bound, "is bound to PVC shop/db"),
        (_reserved, "is reserved for PVC shop/db"),
        (_offered, "is offered to any PVC"),
        (_named_by_a_pvc, "is reserved for PVC shop/other"),
        (_pv_deleted_under_its_pvc, "is reserved for PVC shop/db"),
        (_being_created, "is bound to PVC shop/db"),
        (_second_pv, "is bound"),
        (_attached, f"is attached to {FIRST}"),
        (_protected, "is protected"),
        (_foreign, "not known to belong"),
        (_of_an_earlier_cluster, "not known to belong"),
        (_kept, "kept on purpose"),
        (_restored, "reconnect --after-restore"),
        (_down, "Nothing was deleted"),
    ],
)
def test_one_refusal_keeps_all_volumes(demo, shop, released, volumes, change, reason, when):
    unused, volume = released("unused", "logs"), released()

    def apply():
        change(demo, shop, volume)

    if when == "before":
        apply()
        result = volumes("delete", unused.id, volume.id, "--yes")
    else:
        result = volumes("delete", unused.id, volume.id, typed="yes\n", meanwhile=apply)

    assert (result.code, reason in result.errors) == (1, True), result.errors
    assert (len(demo.cloud.volumes.get_all()), demo.kubernetes.writes) == (2, [])


def test_what_the_program_declares_is_refused(demo, shop, volumes, remaining):
    lost, declared = shop.volume("lost"), shop.volume("declared", **{"pvc-name": "disk"})
    demo.record(PVC, "db", metadata={"uid": "lost", "namespace": "shop", "name": "db"})
    demo.record("hcloud:index/volume:Volume", "disk")
    demo.resources[-1]["id"] = str(declared.id)

    errors = volumes("delete", lost.id, declared.id, "--yes").errors

    assert f"oxide reconnect {lost.id}`" in errors
    assert f"volume {declared.id} is declared" in errors
    assert remaining()[0] == {"lost", "declared"}


def test_a_worker_that_has_not_booted_since_a_restore_stops_it(demo, released, volumes):
    volume = released()
    demo.resource("ApiGate", "api")["outputs"]["refreshed_restores"] = demo.record_restore()
    assert volumes("delete", volume.id, "--yes").code == 1

    demo.resource("ApiGate", "api")["outputs"]["refreshed_restores"] = demo.record_restore(
        ago=timedelta(hours=1)
    )
    demo.boot(FIRST, SECOND)
    assert volumes("delete", volume.id, "--yes").code == 0


def test_a_volume_that_was_used_and_released_again_is_refused(demo, released, volumes, remaining):
    volume = released()

    def use():
        _pv(demo, volume)["spec"]["claimRef"]["uid"] = "newer"

    assert volumes("delete", volume.id, typed="yes\n", meanwhile=use).code == 1
    assert remaining() == ({"old"},) * 2


def test_a_volume_that_is_reserved_while_others_are_deleted_stays(
    demo, shop, released, volumes, remaining
):
    first, second = released("first", "logs"), released()

    def reserve(method, _path):
        if method == "DELETE":
            _reserved(demo, shop, second)

    demo.kubernetes.before_request = reserve

    assert volumes("delete", first.id, second.id, "--yes").code == 1
    assert remaining() == ({"old"},) * 2


def test_an_unknown_id_fails_the_command_but_stops_no_other(released, volumes, remaining):
    volume = released()
    released("similar")

    alone = volumes("delete", 999999, "--yes")
    assert (alone.code, alone.output, "no volume 999999" in alone.errors) == (1, "", True)

    assert volumes("delete", 999999, volume.id, "--yes").code == 1
    assert remaining() == ({"similar"},) * 2


def test_a_second_run_deletes_the_pv_that_the_first_has_left(demo, released, volumes, remaining):
    first, second = released("first"), released("second")
    released("similar").delete()
    demo.kubernetes.write_failure = 500, {}

    errors = volumes("delete", first.id, second.id, "--yes").errors
    assert remaining() == ({"second"}, {"first", "second", "similar"})

    demo.kubernetes.write_failure = None
    (arguments,) = re.findall(r"oxide volumes (delete [\d ]+)`", errors)
    assert volumes(*arguments.split(), typed="yes\n").code == 0
    assert remaining() == (set(), {"similar"})


def test_the_bound_pv_of_a_missing_volume_stays(shop, volumes, remaining):
    volume = shop.bound_volume()
    volume.delete()

    assert volumes("delete", volume.id, "--yes").code == 1
    assert remaining() == (set(), {"old"})


def test_another_projects_token_deletes_no_pv(demo, released, volumes, remaining):
    volume = released()
    volume.delete()
    for server in demo.cloud.servers.get_all():
        server.delete().wait_until_finished()

    assert volumes("delete", volume.id, "--yes").code == 1
    assert remaining() == (set(), {"old"})


def test_the_pv_stays_if_hetzner_refuses(demo, released, volumes, remaining):
    volume = released()
    demo.fault(kind="error", method="DELETE", status=403, code="token_readonly", count=0)

    assert volumes("delete", volume.id, "--yes").code == 1
    assert remaining() == ({"old"},) * 2


def test_ctrl_c_finishes_one_volume_and_spares_the_next(
    demo, released, volumes, remaining, monkeypatch
):
    first, second = released("first"), released("second")
    monkeypatch.setattr(progress, "_interrupted", threading.Event())

    def press(method, _path):
        if method == "DELETE":
            signal.raise_signal(signal.SIGINT)

    demo.kubernetes.before_request = press

    result = volumes("delete", first.id, second.id, "--yes")

    assert (result.code, remaining()) == (1, ({"second"},) * 2)
    assert f"oxide volumes delete {second.id}`" in result.errors


@pytest.mark.parametrize(
    ("claim", "is_replaced", "is_noted"),
    [("data-db-2", False, True), ("data-db-2", True, False), ("data-db-x-2", False, False)],
)
def test_the_question_names_a_stateful_set_that_would_start_empty(
    shop, released, volumes, claim, is_replaced, is_noted
):
    shop.stateful_set("db", "data")
    volume = released(claim=claim)
    if is_replaced:
        shop.claim("new", claim, volumeName="pvc-new")

    assert ("StatefulSet shop/db" in volumes("delete", volume.id).output) == is_noted


def test_each_further_volume_costs_a_fixed_number_of_requests(demo, released, volumes):
    def requests(count):
        ids = [released(f"old-{index}", f"db-{index}").id for index in range(count)]
        paths = []
        demo.kubernetes.before_request = lambda _method, path: paths.append(path)
        assert volumes("delete", *ids, "--yes").code == 0
        return len(paths), paths.count(PVS)

    (one, lists), (two, _), (twenty, last_lists) = map(requests, (1, 2, 20))

    assert (twenty - one, last_lists) == (19 * (two - one), lists)


def _finish_restore(demo):
    """The volumes, the restore and the boots each need a second of their own."""
    time.sleep(1)
    number = demo.record_restore()
    time.sleep(1)
    demo.boot(FIRST, SECOND)
    demo.resource("ApiGate", "api")["outputs"]["refreshed_restores"] = number


def test_a_volume_that_waits_since_a_restore_stays_after_the_refresh(
    demo, shop, released, volumes, remaining
):
    waiting, unused = shop.volume("waiting"), released("unused")
    _finish_restore(demo)

    result = volumes("delete", waiting.id, "--yes")

    assert result.code == 1
    assert f"hcloud volume remove-label {waiting.id} pvc-name" in " ".join(result.errors.split())
    assert volumes("delete", unused.id, "--yes").code == 0
    assert remaining() == ({"waiting"}, set())


def test_a_pvc_that_runs_on_another_volume_is_named(demo, shop, released, volumes):
    old, new = released(), shop.volume("new")
    shop.pv(new, policy="Retain")
    shop.claim("new", volumeName=new.name)

    assert "shop/db" in demo.findings()["unused volumes"]
    assert f"uses volume {new.id}" in " ".join(
        volumes("delete", old.id, typed="no\n").output.split()
    )


def test_a_declared_volume_without_labels_gets_no_advice_to_delete_it(demo, shop, volumes):
    disk = demo.cloud.volumes.create(10, "disk", server=shop.server(FIRST)).volume
    demo.record("hcloud:index/volume:Volume", disk.name)
    demo.resources[-1]["id"] = str(disk.id)

    result = volumes("delete", disk.id, "--yes")

    assert (result.code, "hcloud volume delete" in result.errors) == (1, False)
    assert "declared" in result.errors
    assert "declared" in volumes().output


def test_a_volume_that_the_driver_has_failed_to_delete_can_be_deleted(shop, volumes, remaining):
    volume = shop.volume()
    shop.pv(volume, "Failed", "Delete")

    assert volumes("delete", volume.id, "--yes").code == 0
    assert remaining() == (set(), set())
