"""A worker that has not booted since the restore is rebooted, and keeps its volumes until then."""

import json
import re
import threading
from copy import deepcopy
from datetime import UTC, datetime, timedelta
from unittest.mock import Mock

import pytest
from hcloud.locations import Location
from hcloud.server_types import ServerType
from hcloud.servers import ServersClient
from hcloud.volumes import BoundVolume

from oxide_components.clients.hetzner import clock as hetzner_clock
from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.cluster.bootstrap import restore_label
from oxide_components.cluster.bootstrap.bootstrap_props import BootstrapNode, BootstrapProps
from oxide_components.commands.reconnect.traffic import TIMEOUT as POD_TIMEOUT
from oxide_components.common.facts import naming
from oxide_components.common.formats.wire_values import SECRET_SIGNATURE
from oxide_components.common.process import progress
from oxide_components.engine.run import Run
from tests.support.fakes.commands.surveyed_cluster import NOT_READY
from tests.support.fakes.kubernetes.shop import CLAIMS, FIRST, PVS, SECOND, SHOP
from tests.support.fakes.kubernetes.stored_objects import LEASES, NODES
from tests.support.hetzner_steps import talos

FLAG = "`oxide reconnect --after-restore`"
HOUR = timedelta(hours=1)


@pytest.fixture
def restored(demo, shop):
    """The kubelets of both workers still renew their leases. Return the label's number."""
    for name in (FIRST, SECOND):
        spec = {"renewTime": datetime.now(UTC).isoformat()}
        demo.kubernetes.add(LEASES, {"metadata": {"name": name}, "spec": spec})
    demo.roster["node_timeout"] = 60
    return demo.record_restore()


@pytest.fixture
def moved(shop):
    """The snapshot has its pod on the first worker."""
    volume = shop.bound_volume(on=SECOND)
    shop.attachment(FIRST)
    return volume


def _text(output):
    return " ".join(output.split())


def _question(result):
    return _text(result.output.partition("Type yes")[0])


def _after_each_reboot(monkeypatch, action):
    reboot = TalosNode.reboot
    monkeypatch.setattr(TalosNode, "reboot", lambda node: (reboot(node), action(node.name)))


def _add_joined_worker(demo, shop, name, **labels):
    """The stack's state does not have it."""
    options = {"location": Location("nbg1"), "labels": labels, "networks": [shop.network]}
    server = shop.cloud.servers.create(
        name, ServerType("cx33"), talos(shop.cloud), **options
    ).server
    address = shop.server(name).private_net[0].ip
    demo.talos[address] = {**demo.machine(FIRST), "name": name}
    return server


@pytest.mark.usefixtures("restored")
def test_the_question_names_the_outdated_workers_and_only_those_reboot(demo, shop, reconnect):
    shop.server("demo-cp-1").attach_to_network(shop.network).wait_until_finished()
    group = {"cluster": "demo", naming.NODE_GROUP_LABEL: "demo-batch"}
    _add_joined_worker(demo, shop, "demo-batch-a", **group)
    _add_joined_worker(
        demo, shop, "demo-team-1", **naming.labels("demo", role="worker", pool="team", index=1)
    )
    _add_joined_worker(demo, shop, "staging-worker-1", cluster="staging")
    _add_joined_worker(demo, shop, "bastion", cluster="demo", role="bastion")
    _add_joined_worker(
        demo, shop, "demo-cp-4", **naming.labels("demo", role="control-plane", pool="cp", index=4)
    )
    _add_joined_worker(demo, shop, "by-hand", cluster="demo")
    demo.kubernetes.add(NODES, {**deepcopy(demo.node(FIRST)), "metadata": {"name": "by-hand"}})
    demo.add_node("demo-worker-3")
    shop.server("demo-worker-3").power_off().wait_until_finished()
    demo.boot(FIRST)
    demo.boot(SECOND, ago=timedelta(seconds=30))

    result = reconnect("--after-restore", typed="yes\n")

    assert result.code == 0, result
    assert demo.reboots == ["by-hand", "demo-batch-a", "demo-team-1", SECOND]
    assert f"UTC: {', '.join(demo.reboots)}. They are not drained" in _question(result)
    assert "pods are interrupted" in _question(result)
    assert demo.kubernetes.evicted == []


@pytest.mark.usefixtures("restored")
def test_no_worker_reboots_until_a_pod_with_a_host_path_is_pinned(demo, shop, reconnect):
    pod = shop.pod("db-0", "", SECOND)
    pod["metadata"]["ownerReferences"][0] |= {"name": "db", "uid": "1"}
    pod["spec"]["volumes"].append({"name": "data", "hostPath": {"path": "/var/mnt/data"}})
    pod["spec"]["containers"] = [{"volumeMounts": [{"name": "data"}]}]
    demo.kubernetes.add("/api/v1/namespaces/shop/pods", pod)

    refused = reconnect("--after-restore", "--yes")
    assert (refused.code, demo.reboots) == (1, [])

    pod["spec"] |= json.loads(refused.errors.split("'")[1])["spec"]["template"]["spec"]
    demo.kubernetes.add("/api/v1/namespaces/shop/pods", pod)
    reconnect("--after-restore", "--yes")
    assert demo.reboots == [FIRST, SECOND]


@pytest.mark.usefixtures("restored")
@pytest.mark.parametrize("typed", ["", "no\n"])
def test_no_worker_reboots_without_a_confirmation(demo, reconnect, typed):
    assert reconnect("--after-restore", typed=typed).code == 1
    assert demo.reboots == []


@pytest.mark.usefixtures("restored")
def test_a_worker_that_the_question_has_not_named_does_not_reboot(
    demo, shop, reconnect, monkeypatch
):
    def confirm_late():
        shop.server(SECOND).power_on().wait_until_finished()
        return True

    shop.server(SECOND).power_off().wait_until_finished()
    monkeypatch.setattr("oxide_components.commands.reconnect.command.confirms", confirm_late)
    reconnect("--after-restore")

    assert demo.reboots == [FIRST]


@pytest.mark.usefixtures("restored")
def test_a_worker_that_boots_during_the_question_does_not_reboot(demo, reconnect, monkeypatch):
    confirms = "oxide_components.commands.reconnect.command.confirms"
    monkeypatch.setattr(confirms, lambda: demo.boot(FIRST) or True)

    assert reconnect("--after-restore").code == 0
    assert demo.reboots == [SECOND]


@pytest.mark.parametrize("is_labelled", [True, False])
def test_a_finished_restore_is_left_alone(demo, reconnect, is_labelled):
    if is_labelled:
        demo.record_restore()
    first = reconnect("--after-restore", typed="yes\n")
    assert ("all workers count as out of date" in _question(first)) != is_labelled
    assert ("shows no restore" in _question(first)) != is_labelled
    assert (first.code, demo.reboots) == (0, [FIRST, SECOND])
    demo.kubernetes.writes.clear()

    assert reconnect("--after-restore").code == 0
    assert reconnect("--yes").code == 0
    assert (demo.reboots, demo.kubernetes.writes, demo.findings()) == ([FIRST, SECOND], [], {})


def test_a_second_restore_reboots_the_workers_again(demo, reconnect):
    demo.resource("ApiGate", "api")["outputs"]["refreshed_restores"] = demo.record_restore(2 * HOUR)
    demo.boot(FIRST, SECOND, ago=HOUR)
    assert demo.findings() == {}
    demo.record_restore()

    assert reconnect("--after-restore", "--yes").code == 0
    assert demo.reboots == [FIRST, SECOND]


def test_no_worker_reboots_if_the_restore_cannot_be_recorded(demo, reconnect):
    demo.fault(kind="error", method="PUT", path="/servers", status=403, code="forbidden", count=0)

    assert reconnect("--after-restore", "--yes").code == 1
    assert demo.reboots == []


@pytest.mark.parametrize("is_refreshed", [True, False])
def test_a_restore_in_the_future_reboots_no_worker_until_it_is_corrected(
    demo, shop, reconnect, is_refreshed
):
    number = demo.record_restore(-HOUR)
    if is_refreshed:
        demo.resource("ApiGate", "api")["outputs"]["refreshed_restores"] = number

    result = reconnect("--after-restore", "--yes")

    assert (result.code, demo.reboots) == (1, [])
    for id_, key, value in re.findall(r"add-label --overwrite (\d+) (\S+)=(\d+)", result.errors):
        server = shop.cloud.servers.get_by_id(id_)
        server.update(labels={**server.labels, key: value})
    assert reconnect("--after-restore", "--yes").code == 0
    assert demo.reboots == [FIRST, SECOND]


@pytest.mark.parametrize("minutes", [-5, 5])
def test_the_local_clock_has_no_effect_on_which_workers_are_outdated(demo, monkeypatch, minutes):
    def label_restore():
        first = BootstrapNode(name="demo-cp-1", private_address="", public_address="")
        run = Run(account=Account().with_environment())
        props = BootstrapProps(cluster_name="demo", talosconfig="", control_planes=[first], run=run)
        restore_label.label_restore(props)

    class WrongClock(datetime):
        @classmethod
        def now(cls, zone):
            return datetime.now(zone) + timedelta(minutes=minutes)

    with monkeypatch.context() as other_machine:
        for module in (restore_label, hetzner_clock):
            other_machine.setattr(module, "datetime", WrongClock)
        label_restore()
    uptimes = {FIRST: timedelta(minutes=2), SECOND: timedelta(0)}
    monkeypatch.setattr(TalosNode, "uptime", lambda node: uptimes[node.name])

    assert demo.findings().keys() == {FIRST}


@pytest.mark.usefixtures("restored")
@pytest.mark.parametrize(("limit", "rebooted"), [(1, 1), (2, 2)])
@pytest.mark.parametrize("fault", ["ignores_reboot", "lacks_kubelet", "not ready"])
def test_the_reboots_stop_at_a_worker_that_does_not_return(demo, reconnect, fault, limit, rebooted):
    demo.add_node("demo-worker-3")
    demo.roster["max_unavailable"] = limit
    demo.machine(FIRST)[fault] = True
    if fault == "not ready":
        demo.node(FIRST)["status"]["conditions"] = NOT_READY

    result = reconnect("--after-restore", "--yes")

    assert (result.code, demo.reboots) == (1, [FIRST, SECOND][:rebooted])
    assert f"{FIRST}: is not back" in result.output
    assert "3: has not booted" in _text(result.output)


@pytest.mark.usefixtures("restored")
@pytest.mark.parametrize("state", ["refuses", "lacks_kubelet", "stage"])
def test_a_later_run_waits_for_a_worker_that_is_not_back(demo, shop, reconnect, state):
    demo.machine(SECOND)[state] = "rebooting"
    if state == "lacks_kubelet":
        demo.boot(SECOND)

    result = reconnect("--after-restore", "--yes")
    assert (result.code, demo.reboots) == (1, [])

    server_id = re.findall(r"`hcloud server poweroff (\d+)`", _text(result.output))[-1]
    shop.cloud.servers.get_by_id(server_id).power_off().wait_until_finished()
    assert reconnect("--after-restore", "--yes").code == 0
    assert demo.reboots == [FIRST]


@pytest.mark.usefixtures("restored")
def test_the_wait_for_a_silent_worker_ends_when_its_server_is_deleted(demo, shop, reconnect, clock):
    demo.machine(FIRST)["refuses"] = True
    clock.after(20, lambda: shop.server(FIRST).delete().wait_until_finished())

    assert reconnect("--after-restore", "--yes").code == 0
    assert demo.reboots == [SECOND]


@pytest.mark.usefixtures("restored")
def test_a_later_worker_is_rebooted_once_it_answers_again(demo, reconnect, monkeypatch, clock):
    def silence_second(name):
        if name == FIRST:
            demo.machine(SECOND)["refuses"] = True
            clock.after(30, lambda: demo.machine(SECOND).pop("refuses"))

    _after_each_reboot(monkeypatch, silence_second)

    assert reconnect("--after-restore", "--yes").code == 0
    assert demo.reboots == [FIRST, SECOND]


@pytest.mark.usefixtures("restored")
def test_a_refused_reboot_stops_the_command_and_a_later_run_continues(demo, reconnect, monkeypatch):
    with monkeypatch.context() as refusing:
        reboot = Mock(side_effect=TalosError("permission denied"))
        refusing.setattr(TalosNode, "reboot", reboot)
        result = reconnect("--after-restore", "--yes")

    assert (result.code, reboot.call_count) == (1, 1)
    assert f"{FIRST}: was not rebooted" in result.output
    assert "permission denied" in _text(result.output)
    assert reconnect("--after-restore", "--yes").code == 0
    assert demo.reboots == [FIRST, SECOND]


@pytest.mark.usefixtures("restored")
def test_ctrl_c_stops_before_the_next_reboot(demo, reconnect, monkeypatch):
    monkeypatch.setattr(progress, "_interrupted", threading.Event())
    _after_each_reboot(monkeypatch, lambda name: name == FIRST and progress.interrupt())

    result = reconnect("--after-restore", typed="yes\n")
    assert (result.code, demo.reboots) == (1, [FIRST])
    assert FLAG in result.errors
    progress._interrupted.clear()

    assert reconnect("--after-restore", typed="yes\n").code == 0
    assert demo.reboots == [FIRST, SECOND]


@pytest.mark.usefixtures("restored")
@pytest.mark.parametrize("start_time", [40, 1000])
def test_the_next_reboot_waits_briefly_for_the_interrupted_pods(
    demo, shop, reconnect, monkeypatch, clock, start_time
):
    def replace_pod(name):
        times[name] = clock.now
        shop.pod(f"on-{name}", "none", name)["metadata"]["uid"] = name
        ready = {"conditions": [{"type": "Ready", "status": "True"}]}
        stored = demo.kubernetes.objects[f"{SHOP}/pods/on-{name}"]
        clock.after(start_time, lambda: stored.update(status=ready))

    times = {}
    shop.pod("crashing", "none", SECOND)["metadata"]["uid"] = "crashing"
    _after_each_reboot(monkeypatch, replace_pod)

    result = reconnect("--after-restore", "--yes")

    assert result.code == 0
    assert 0 <= times[SECOND] - min(start_time, POD_TIMEOUT) <= 8
    assert ("requests may fail" in result.errors) == (start_time > POD_TIMEOUT)


@pytest.mark.usefixtures("restored")
def test_a_volume_is_detached_only_after_its_worker_has_booted(
    demo, shop, reconnect, monkeypatch, moved
):
    def detach(volume):
        rebooted[volume.id] = demo.reboots
        return original(volume)

    rebooted = {}
    original = BoundVolume.detach
    monkeypatch.setattr(BoundVolume, "detach", detach)
    shop.stateful_set("db", "data")
    lost = shop.volume("lost", on=FIRST, **{"pvc-name": "data-db-1"})

    result = reconnect("--after-restore", typed="yes\n")

    assert result.code == 0
    assert f"detach from {SECOND}" in _question(result)
    assert rebooted == {lost.id: [FIRST], moved.id: [FIRST, SECOND]}


@pytest.mark.usefixtures("restored")
@pytest.mark.parametrize("fault", ["refuses", "ignores_reboot"])
def test_a_worker_that_has_not_rebooted_keeps_its_volume(demo, shop, reconnect, moved, fault):
    demo.machine(SECOND)[fault] = True
    shop.stateful_set("db", "data")
    detached = shop.volume("detached", **{"pvc-name": "data-db-1"})

    assert reconnect("--after-restore", "--yes").code == 1
    assert shop.holder_of(moved) == SECOND
    assert (demo.kubernetes.paths_of("POST"), demo.kubernetes.paths_of("DELETE")) == ([PVS], [])
    assert detached.name in demo.kubernetes.named(PVS)


@pytest.mark.parametrize("record", ["label", "refreshed label", "state", "count of 0.12.0"])
def test_without_the_flag_an_outdated_worker_keeps_its_volumes(
    demo, shop, reconnect, clock, restored, moved, record
):
    shop.stateful_set("db", "data")
    lost = shop.volume("lost", on=FIRST, **{"pvc-name": "data-db-1"})
    if "label" not in record:
        shop.server("demo-cp-1").update(labels=naming.labels("demo", pool="cp", index=1))
    gate = demo.resource("ApiGate", "api")["outputs"]
    if record == "count of 0.12.0":
        gate["restores"] = 1
    elif record != "label":
        gate["refreshed_restores"] = float(restored)

    result = reconnect("--yes", lost.id)

    assert (result.code, clock.now) == (1, 0)
    assert FLAG in _text(result.output)
    assert (shop.holder_of(moved), shop.holder_of(lost)) == (SECOND, FIRST)
    assert (demo.reboots, demo.kubernetes.writes) == ([], [])
    assert all(FLAG in demo.findings()[name] for name in (FIRST, SECOND))

    assert reconnect("--after-restore", "--yes").code == 0
    assert (shop.holder_of(moved), shop.holder_of(lost)) == (None, None)


@pytest.mark.usefixtures("restored")
def test_a_worker_that_is_off_gives_up_its_volume(demo, shop, reconnect, moved):
    demo.boot(FIRST)
    shop.server(SECOND).power_off().wait_until_finished()

    assert reconnect("--yes").code == 0
    assert (shop.holder_of(moved), demo.reboots) == (None, [])


@pytest.mark.usefixtures("restored")
def test_no_exchange_begins_while_its_pod_is_on_an_outdated_worker(demo, shop, reconnect):
    older = shop.volume()
    shop.bound_volume("new")

    result = reconnect("--yes", older.id)
    assert (result.code, demo.kubernetes.writes) == (1, [])

    command = re.search(rf"`oxide reconnect (\S+ {older.id})`", _text(result.output))[1]
    assert reconnect(*command.split(), typed="yes\n").code == 0
    assert demo.kubernetes.named(CLAIMS)["db"]["spec"]["volumeName"] == older.name


@pytest.mark.usefixtures("restored")
def test_diagnose_advises_the_reboots_before_a_refresh(demo):
    demo.boot(FIRST)
    del demo.kubernetes.objects["/apis/apps/v1/namespaces/kube-system/daemonsets/cilium"]

    findings = demo.findings()

    assert findings.keys() == {SECOND, "DaemonSet cilium"}
    assert findings[SECOND].startswith("problem: has not booted since the restore")
    assert f"first run {FLAG}" in findings["DaemonSet cilium"]


@pytest.mark.parametrize(("ago", "is_reported"), [(HOUR, False), (timedelta(0), True)])
def test_a_silent_worker_is_outdated_unless_it_is_newer_than_the_restore(
    demo, shop, ago, is_reported
):
    demo.record_restore(ago)
    demo.boot(FIRST)
    demo.machine(SECOND)["refuses"] = True

    assert ("may not have booted" in demo.findings()[SECOND]) == is_reported


@pytest.mark.usefixtures("restored")
def test_status_is_unhealthy_until_the_workers_have_booted(demo):
    demo.boot(FIRST)
    status = demo.status()
    (finding,) = status["findings"]
    assert (status["health"], finding["subject"]) == ("unhealthy", SECOND)
    assert FLAG in finding["next_step"]

    demo.boot(SECOND)
    assert demo.status()["findings"] == []


def test_diagnose_reports_outdated_workers_in_a_stack_that_cannot_reconnect(demo):
    demo.record_restore()
    demo.boot(FIRST)

    findings = demo.findings()

    assert findings.keys() == {SECOND}
    assert "`talosctl -n 10.0.0.15 reboot`" in findings[SECOND]


@pytest.mark.usefixtures("restored")
def test_a_worker_that_the_snapshot_lacks_registers_before_the_first_reboot(
    demo, reconnect, monkeypatch
):
    registered = []
    del demo.kubernetes.objects[f"{NODES}/{SECOND}"]
    _after_each_reboot(
        monkeypatch, lambda _: registered.append(SECOND in demo.kubernetes.named(NODES))
    )

    assert reconnect("--after-restore", "--yes").code == 0
    assert (demo.reboots, registered) == ([FIRST, SECOND], [True, True])


def test_a_broken_worker_that_is_newer_than_the_restore_delays_no_reboot(demo, reconnect, clock):
    demo.record_restore(HOUR)
    demo.boot(FIRST)
    demo.node(FIRST)["status"]["conditions"] = NOT_READY

    reconnect("--after-restore", "--yes")

    assert (demo.reboots, clock.now) == ([SECOND], 0)


@pytest.mark.usefixtures("restored")
def test_no_run_succeeds_until_the_last_worker_is_back(demo, reconnect, clock):
    demo.machine(SECOND)["lacks_kubelet"] = True
    assert [reconnect("--after-restore", "--yes").code for _ in range(2)] == [1, 1]

    clock.after(30, lambda: demo.machine(SECOND).pop("lacks_kubelet"))
    assert reconnect("--after-restore").code == 0
    assert demo.reboots == [FIRST, SECOND]


@pytest.mark.usefixtures("restored")
def test_a_resumed_run_waits_for_the_pods_of_the_last_reboot(demo, shop, reconnect, clock):
    demo.boot(FIRST)
    shop.pod("starting", "none", FIRST)
    clock.after(40, lambda: demo.kubernetes.objects.pop(f"{SHOP}/pods/starting"))

    assert reconnect("--after-restore", "--yes").code == 0
    assert (demo.reboots, 40 <= clock.now < POD_TIMEOUT) == ([SECOND], True)


@pytest.mark.parametrize("is_refreshed", [True, False])
def test_the_flag_names_an_earlier_restore_that_it_relies_on(
    demo, reconnect, restored, is_refreshed
):
    demo.boot(FIRST, SECOND)
    if is_refreshed:
        demo.resource("ApiGate", "api")["outputs"]["refreshed_restores"] = restored

    assert ("restored etcd again" in _text(reconnect("--after-restore").output)) == is_refreshed


@pytest.mark.usefixtures("restored")
def test_a_node_outside_hetzner_is_named_for_a_manual_reboot(demo, reconnect):
    demo.kubernetes.add(
        NODES, {"metadata": {"name": "dedicated"}, "spec": {"providerID": "hrobot://1"}}
    )

    assert "yourself: dedicated." in _question(reconnect("--after-restore"))


@pytest.mark.usefixtures("restored")
@pytest.mark.parametrize(("limit", "restarts"), [(1, 2), (2, 0)])
def test_kubelets_and_cilium_restart_first_if_the_workers_take_turns(
    demo, reconnect, limit, restarts
):
    demo.roster["max_unavailable"] = limit

    result = reconnect("--after-restore", typed="yes\n")

    changes = [call.split()[0] for call in demo.talos_calls if re.match("reboot|service", call)]
    assert changes == ["service"] * restarts + ["reboot"] * 2
    assert len(demo.kubernetes.paths_of("PATCH")) == restarts
    assert ("Cilium restart" in _question(result)) == bool(restarts)


@pytest.mark.usefixtures("restored")
def test_a_refused_restart_of_cilium_stops_no_reboot(demo, reconnect):
    demo.kubernetes.write_failure = (500, {"message": "failed calling webhook"})

    result = reconnect("--after-restore", "--yes")

    assert (result.code, demo.reboots) == (0, [FIRST, SECOND])
    assert "warning: Cilium was not restarted" in result.errors


@pytest.mark.usefixtures("restored")
def test_a_hetzner_error_does_not_count_a_rebooting_worker_as_off(demo, shop, reconnect):
    path = f"/servers/{shop.server(FIRST).id}"
    demo.fault(kind="error", method="GET", path=path, status=403, code="forbidden", count=0)
    demo.machine(FIRST)["lacks_kubelet"] = True

    result = reconnect("--after-restore", "--yes")

    assert (result.code, demo.reboots) == (1, [FIRST])
    assert f"{FIRST}: is not back" in result.output


@pytest.mark.usefixtures("restored")
@pytest.mark.parametrize("status", ["stopping", "migrating", "unknown"])
def test_an_outdated_worker_keeps_its_volume_unless_it_is_off(
    demo, shop, reconnect, monkeypatch, moved, status
):
    def with_status(*arguments, **options):
        servers = get_all(*arguments, **options)
        next(server for server in servers if server.name == SECOND).data_model.status = status
        return servers

    get_all = ServersClient.get_all
    monkeypatch.setattr(ServersClient, "get_all", with_status)
    demo.boot(FIRST)
    shop.stateful_set("db", "data")
    shop.volume("detached", **{"pvc-name": "data-db-1"})

    assert reconnect("--yes").code == 1
    assert (demo.kubernetes.paths_of("POST"), shop.holder_of(moved)) == ([PVS], SECOND)


@pytest.mark.parametrize("is_labelled", [True, False])
def test_a_blocked_talos_api_stops_the_command_at_once(demo, reconnect, clock, is_labelled):
    if is_labelled:
        demo.record_restore()
    for machine in demo.talos.values():
        machine["refuses"] = True

    result = reconnect("--after-restore", "--yes")

    assert (result.code, result.output, clock.now, demo.kubernetes.writes) == (1, "", 0, [])
    assert "`oxide firewall open`" in result.errors
    assert "hcloud server" not in result.errors


@pytest.mark.usefixtures("restored")
def test_one_control_plane_that_answers_is_enough(demo, reconnect):
    for name in ("demo-cp-1", "demo-cp-2"):
        demo.machine(name)["refuses"] = True

    assert reconnect("--after-restore", "--yes").code == 0
    assert demo.reboots == [FIRST, SECOND]


@pytest.mark.usefixtures("restored")
def test_an_autoscaled_node_is_named_although_a_secret_has_its_group(demo, shop, reconnect):
    group = "demo-batch-cx33-nbg1"
    secret = {**SECRET_SIGNATURE, "plaintext": json.dumps({"group": group})}
    demo.record("kubernetes:core/v1:Secret", "autoscaler", stringData=secret)
    shop.server("demo-cp-1").attach_to_network(shop.network).wait_until_finished()
    labels = {"cluster": "demo", naming.NODE_GROUP_LABEL: group}
    _add_joined_worker(demo, shop, f"{group}-5f3a", **labels)

    result = reconnect("--after-restore", "--yes")

    assert f"rebooting {group}-5f3a" in result.output + result.errors
