"""An update that did not finish is one finding with one command, and hides no other problem."""

import re

import pytest

from oxide_components.common.facts import naming
from oxide_components.engine.life_cycle import INTERRUPTED
from tests.support.fakes.commands.surveyed_cluster import NAMES, NOT_READY, TALOS, SurveyedCluster

CP_1, CP_2, CP_3, WORKER_1, WORKER_2 = NAMES
NEW_TALOS = "v1.14.9"


@pytest.fixture
def upgrading(demo: SurveyedCluster) -> SurveyedCluster:
    """A Talos upgrade has finished the first node."""
    demo.identity["talos_version"] = NEW_TALOS
    demo.machine(CP_1)["version"] = NEW_TALOS
    for name in NAMES:
        version = demo.machine(name)["version"]
        demo.resource("Node", name)["inputs"] |= {"talos_version": version, "is_chosen": False}
    return demo


def stop_at(demo: SurveyedCluster, name: str, *, by_user: bool = True) -> None:
    resource = demo.resource("Node", name)
    resource["initErrors"] = ["not Ready"]
    resource["outputs"] |= {"pending": True, INTERRUPTED: by_user}
    demo.node(name)["status"]["conditions"] = NOT_READY
    demo.machine(name)["refuses"] = True


def only_finding(demo: SurveyedCluster, command: str = "pulumi up") -> str:
    (finding,) = "".join(demo.findings().values()).splitlines()
    assert re.findall("`(?:.*/)?(.*?)`", finding) == [command]
    return finding


def test_ctrl_c_during_a_reboot_is_reported_as_an_interrupted_update(upgrading):
    stop_at(upgrading, CP_2)

    finding = only_finding(upgrading)

    assert finding.startswith(f"problem: was interrupted at {CP_2}. Nodes up to date: 1 of 5")
    assert f"{CP_3}, demo-worker-1..2: has Talos {TALOS} instead of {NEW_TALOS}" in finding


def test_a_learner_gets_its_own_fix_after_an_interrupted_update(upgrading):
    stop_at(upgrading, CP_2)
    upgrading.machine(CP_2).update(refuses=False, status={"LEARNER": "true"})

    assert f"oxide replace {CP_2}`" in upgrading.findings()[CP_2]


def test_ctrl_c_between_two_nodes_is_reported_as_an_unfinished_update(upgrading):
    assert "did not finish. Nodes up to date: 1 of 5" in only_finding(upgrading)


def test_a_killed_upgrade_is_one_finding_that_advises_recover(upgrading):
    upgrading.pending.append({"resource": upgrading.resource("Node", CP_2)})
    upgrading.cloud.servers.get_by_name(CP_2).power_off()

    assert f"{CP_2}: its server is off" in only_finding(upgrading, "oxide recover")


@pytest.mark.parametrize(("has_server", "command"), [(False, "pulumi up"), (True, "oxide recover")])
def test_ctrl_c_during_a_scale_up_is_one_finding(demo, has_server, command):
    demo.add_node("demo-worker-3")
    stop_at(demo, "demo-worker-3")
    demo.roster["nodes"].append({"name": "demo-worker-4", "role": "worker", "pool": "worker"})
    if has_server:
        demo.add_server("demo-worker-4")

    assert "Nodes up to date: 5 of 7" in only_finding(demo, command)


def test_problems_of_other_nodes_keep_their_own_fixes(upgrading):
    stop_at(upgrading, WORKER_1)
    upgrading.cloud.servers.get_by_name(WORKER_2).power_off()
    upgrading.machine(CP_1)["version"] = TALOS

    assert list(upgrading.findings()) == ["last update", WORKER_2, CP_1]


def test_a_node_at_which_the_update_failed_keeps_its_fix(upgrading):
    stop_at(upgrading, WORKER_1, by_user=False)

    findings = upgrading.findings()

    assert list(findings) == ["last update", WORKER_1]
    assert "hcloud server reset" in findings[WORKER_1]


def _plan_worker(demo: SurveyedCluster) -> None:
    """An update has recorded a new worker, and has failed before it had a server."""
    demo.roster["nodes"].append({"name": "demo-worker-3", "role": "worker", "pool": "worker"})
    demo.record("NodeConfig", "demo-worker-3", node_name="demo-worker-3")


def test_a_missing_server_gets_the_cures_for_a_refused_order(demo):
    _plan_worker(demo)

    finding = only_finding(demo)

    assert re.search("resource_unavailable.*fallbackServerTypes.*limit_exceeded.*quota", finding)


def test_an_update_that_has_its_servers_gets_no_advice_on_stock(upgrading):
    assert "fallbackServerTypes" not in only_finding(upgrading)


@pytest.mark.parametrize(
    ("pool", "uid", "command"),
    [
        ("worker", "own", "oxide recover"),
        ("of-another-stack", "own", "pulumi up"),
        ("worker", "namesake", "pulumi up"),
    ],
)
def test_the_object_of_a_lost_response_needs_recover(demo, pool, uid, command):
    demo.identity["uid"] = "own"
    _plan_worker(demo)
    labels = {**naming.labels("demo", pool=pool), naming.LABEL_UID: uid}
    demo.cloud.placement_groups.create("demo-group", "spread", labels)

    finding = only_finding(demo, command)

    assert ("placement group demo-group: is not in the" in finding) == (command != "pulumi up")
