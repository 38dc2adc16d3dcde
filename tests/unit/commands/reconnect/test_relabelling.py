"""After a restore into a new stack, `oxide reconnect` takes over the old cluster's volumes."""

import re
from datetime import timedelta

import pytest
from hcloud.networks import NetworkSubnet
from hcloud.volumes import BoundVolume

from oxide_components.common.facts import naming
from tests.support.fakes.kubernetes.shop import FIRST, PVS, SECOND


class Killed(BaseException):
    pass


class OldCluster:
    """Its server is off. The snapshot has the PV of `restored`, but not that of `newer`."""

    def __init__(self, shop):
        subnet = NetworkSubnet("10.0.1.0/24", "cloud", "eu-central")
        self.network = shop.cloud.networks.create("prod", "10.0.0.0/16", [subnet])
        self.labels = {"cluster": "prod", "network": str(self.network.id)}
        self.server = shop.foreign_server()
        self.server.update(labels=naming.labels("prod", pool="worker", index=1))
        self.server.attach_to_network(self.network).wait_until_finished()
        self.server.power_off().wait_until_finished()
        self.restored = shop.volume(**self.labels)
        shop.pv(self.restored)
        shop.claim(volumeName=self.restored.name)
        shop.stateful_set("db", "data")
        self.newer = shop.volume("newer", on="other", **self.labels, **{"pvc-name": "data-db-0"})

    def start(self):
        self.server.power_on().wait_until_finished()


@pytest.fixture
def old(shop):
    return OldCluster(shop)


def _restore(demo):
    demo.record_restore(ago=timedelta(minutes=5))
    demo.boot(FIRST, SECOND)


def _labels(shop):
    return {volume.id: volume.labels for volume in shop.cloud.volumes.get_all()}


def _clusters(shop):
    return {labels["cluster"] for labels in _labels(shop).values()}


def test_only_the_pvc_volumes_with_both_old_labels_are_relabelled(demo, shop, reconnect, old):
    kept = shop.volume("kept", **old.labels, team="shop", **{"pvc-name": None})
    shop.volume("namesake", cluster="prod", network="1")
    shop.volume("neighbour", **{**old.labels, "cluster": "staging"})
    shop.volume("data-disk", **old.labels, **{"pv-name": None, "pvc-name": None})
    expected = _labels(shop)
    for volume in (old.restored, old.newer, kept):
        expected[volume.id] |= {"cluster": "demo", "network": str(shop.network.id)}

    result = reconnect("--after-restore", typed="yes\n")

    assert result.code == 0, result
    assert _labels(shop) == expected
    question = result.output.partition("Type yes")[0]
    assert all(str(volume.id) in question for volume in (old.restored, old.newer, kept))
    assert demo.kubernetes.named(PVS)[old.newer.name]["spec"]["claimRef"]["name"] == "data-db-0"
    assert shop.holder_of(old.newer) is None


@pytest.mark.usefixtures("old")
@pytest.mark.parametrize(("arguments", "typed"), [(["--after-restore"], "no\n"), (["--yes"], "")])
def test_nothing_is_relabelled_without_the_flag_and_consent(
    demo, shop, reconnect, arguments, typed
):
    assert reconnect(*arguments, typed=typed).code == 1
    assert (_clusters(shop), demo.kubernetes.writes) == ({"prod"}, [])


def test_diagnose_reports_the_old_labels_until_its_advice_is_followed(demo, reconnect, old):
    _restore(demo)
    findings = demo.findings()
    assert findings.keys() == {f"volume {old.restored.id}", f"volume {old.newer.id}"}
    (text,) = set(findings.values())
    assert text.startswith("problem:")

    assert reconnect(*re.search("`oxide reconnect (.*?)`", text)[1].split(), "--yes").code == 0

    assert "labels" not in str(demo.findings())


@pytest.mark.parametrize("is_running", [False, True])
def test_without_a_restore_only_the_moved_volume_is_relabelled(demo, shop, old, is_running):
    if is_running:
        old.start()

    ((subject, text),) = demo.findings().items()

    assert subject == f"volume {old.restored.id}"
    assert "shutdown" not in text
    assert "--after-restore" not in text
    labels = dict(re.findall(rf"add-label --overwrite {old.restored.id} (\w+)=(\w+)", text))
    old.restored.update(labels={**old.restored.labels, **labels})
    assert demo.findings() == {}


@pytest.mark.parametrize("evidence", ["labels", "attachment"])
def test_a_cluster_that_still_runs_keeps_its_volumes(demo, shop, reconnect, old, evidence):
    if evidence == "labels":
        old.newer.detach().wait_until_finished()
    else:
        old.server.update(labels={})
    old.start()
    _restore(demo)
    assert demo.findings().keys() == {f"volume {old.restored.id}"}

    result = reconnect("--after-restore", "--yes")
    assert (result.code, _clusters(shop)) == (1, {"prod"})
    assert list(demo.kubernetes.named(PVS)) == [old.restored.name]

    (server_id,) = re.findall(r"hcloud server shutdown (\d+)", result.output)
    shop.cloud.servers.get_by_id(int(server_id)).shutdown().wait_until_finished()
    assert reconnect("--after-restore", "--yes").code == 0
    assert _clusters(shop) == {"demo"}


def test_a_running_namesake_in_another_network_stops_nothing(shop, reconnect, old):
    old.newer.detach().wait_until_finished()
    old.server.detach_from_network(old.network).wait_until_finished()
    old.start()

    assert reconnect("--after-restore", "--yes").code == 0
    assert _clusters(shop) == {"demo"}


def test_a_cluster_that_starts_during_the_question_keeps_its_volumes(
    demo, shop, reconnect, old, monkeypatch
):
    def confirm_late():
        old.start()
        return True

    monkeypatch.setattr("oxide_components.commands.reconnect.command.confirms", confirm_late)

    assert reconnect("--after-restore").code == 1
    assert (_clusters(shop), demo.kubernetes.writes, demo.reboots) == ({"prod"}, [], [])


def test_a_volume_that_the_plan_has_not_named_keeps_its_labels(shop, reconnect, old, monkeypatch):
    def confirm_late():
        shop.volume("late", **old.labels)
        old.newer.update(labels={**old.newer.labels, "cluster": "third"})
        return True

    monkeypatch.setattr("oxide_components.commands.reconnect.command.confirms", confirm_late)
    reconnect("--after-restore")

    assert [labels["cluster"] for labels in _labels(shop).values()] == ["demo", "third", "prod"]


@pytest.mark.usefixtures("old")
def test_the_same_command_relabels_the_rest_after_a_kill(shop, reconnect, monkeypatch):
    update = BoundVolume.update

    def update_and_die(volume, **values):
        update(volume, **values)
        raise Killed

    with monkeypatch.context() as patch:
        patch.setattr(BoundVolume, "update", update_and_die)
        with pytest.raises(Killed):
            reconnect("--after-restore", "--yes")

    assert reconnect("--after-restore", "--yes").code == 0
    assert _clusters(shop) == {"demo"}


def test_a_pv_that_was_written_by_hand_takes_over_no_cluster(demo, shop, reconnect, old):
    pv = demo.kubernetes.objects.pop(f"{PVS}/{old.restored.name}")
    demo.kubernetes.add(PVS, {**pv, "metadata": {"name": "borrowed"}})
    assert demo.findings() == {}

    assert reconnect("--after-restore", "--yes").code == 0
    assert _clusters(shop) == {"prod"}


def test_a_volume_of_the_old_cluster_can_be_named(demo, reconnect, old):
    assert reconnect("--after-restore", "--yes", old.newer.id).code == 0
    assert old.newer.name in demo.kubernetes.named(PVS)
