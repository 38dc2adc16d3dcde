"""`oxide diagnose` distinguishes etcd's alarms from a lost quorum."""

import json
import time

import pytest

from oxide_components.commands.survey import cluster
from tests.support.fakes.commands.surveyed_cluster import NAMES, SurveyedCluster
from tests.support.fakes.nodes.scripted_talosctl import HANG

FULL = "memberID:11 alarm:NOSPACE , memberID:12  alarm:NOSPACE"
DEFRAG = " && ".join(f"talosctl -n 10.0.0.{last} etcd defrag" for last in (11, 12, 13))


def _set_etcd_status(demo: SurveyedCluster, size: str, in_use: str, errors: str = "") -> None:
    for name in NAMES[:3]:
        status = {"DB SIZE": size, "IN USE": f"{in_use} (1.00%)", "ERRORS": errors}
        demo.machine(name)["status"] = status


def test_a_full_database_is_the_only_finding(demo: SurveyedCluster) -> None:
    _set_etcd_status(demo, "2.1 GB", "300 MB", FULL)

    (finding,) = demo.findings().values()
    assert finding.startswith("problem: etcd is full")
    assert finding.endswith(f"run `{DEFRAG} && talosctl -n 10.0.0.11 etcd alarm disarm`\n")
    assert [node["is_etcd_healthy"] for node in demo.status()["nodes"][:3]] == [False] * 3


def test_a_database_that_is_all_in_use_needs_a_larger_quota(demo: SurveyedCluster) -> None:
    _set_etcd_status(demo, "2.1 GB", "2.0 GB", FULL)

    (finding,) = demo.findings().values()
    assert 'set cluster.etcd.extraArgs.quota-backend-bytes to "4294967296"' in finding


def test_the_warning_starts_at_four_fifths_of_the_quota(demo: SurveyedCluster) -> None:
    _set_etcd_status(demo, "1.7 GB", "300 MB")
    assert demo.findings() == {}

    _set_etcd_status(demo, "1.8 GB", "300 MB")
    (finding,) = demo.findings().values()
    assert finding.startswith("warning: takes 1800 MB of its quota of 2147 MB")
    assert finding.endswith(f"run `{DEFRAG}`\n")


def test_an_alarm_does_not_hide_a_lost_quorum(demo: SurveyedCluster) -> None:
    _set_etcd_status(demo, "2.1 GB", "300 MB", f"etcdserver: no leader, {FULL}")

    assert "has no quorum" in demo.findings()["etcd"]


def test_a_stuck_learner_is_no_lost_quorum_and_must_not_reboot(demo: SurveyedCluster) -> None:
    demo.machine("demo-cp-2")["status"] = {"LEARNER": "true"}
    demo.machine("demo-cp-3")["status"] = {"LEADER": "0"}
    findings = demo.findings()

    assert "etcd" not in findings
    assert "oxide replace demo-cp-2`" in findings["demo-cp-2"]
    assert "reboot`" not in findings["demo-cp-2"]
    assert "joins by itself once demo-cp-2 votes" in findings["demo-cp-3"]


def test_a_stuck_learner_of_talos_1_15_is_rebooted_first(demo: SurveyedCluster) -> None:
    demo.machine("demo-cp-2").update(status={"LEARNER": "true"}, version="v1.15.1")

    assert "run `talosctl -n 10.0.0.12 reboot`: it then joins" in demo.findings()["demo-cp-2"]


@pytest.mark.parametrize(("version", "needs_reboot"), [("v1.14.8", True), ("v1.15.1", False)])
def test_a_failed_pull_needs_a_reboot_only_before_talos_1_15(
    demo: SurveyedCluster, version: str, needs_reboot: bool
) -> None:
    demo.machine("demo-cp-2").update(etcd="Failed to run pre stage: no image", version=version)

    finding = demo.findings()["demo-cp-2"]
    assert "no image" in finding
    assert ("reboot`" in finding) == needs_reboot


@pytest.mark.slow
def test_a_hanging_member_does_not_make_the_others_time_out(
    demo: SurveyedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    check_health = cluster.check_health

    def check_later(*arguments) -> None:
        # The deadlines of the Talos and Kubernetes clients differ by milliseconds.
        time.sleep(0.5)
        check_health(*arguments)

    monkeypatch.setattr(cluster, "check_health", check_later)
    monkeypatch.setattr(cluster, "_AFTER_ANSWER", 2)
    demo.machine("demo-cp-2")["responses"] = {"etcd status": HANG}

    _, text = demo.run("status", "--json", "--timeout=3")

    assert "timed out" not in [finding["problem"] for finding in json.loads(text)["findings"]]


def test_each_alarm_is_a_finding(demo: SurveyedCluster) -> None:
    _set_etcd_status(demo, "2.1 GB", "300 MB", f"{FULL} , memberID:11 alarm:CORRUPT")
    findings = demo.findings()

    assert list(findings) == ["etcd database", "etcd data"]
    assert "the data of demo-cp-1 differs" in findings["etcd data"]
    assert "`talosctl -n 10.0.0.12 etcd alarm disarm`, then `oxide replace demo-cp-1`" in str(
        findings
    )


def test_no_member_is_erased_if_etcd_does_not_name_the_corrupt_one(demo: SurveyedCluster) -> None:
    _set_etcd_status(demo, "20 MB", "10 MB", "alarm:CORRUPT")

    (finding,) = demo.findings().values()
    assert "alarm CORRUPT" in finding
    assert "oxide replace" not in finding
