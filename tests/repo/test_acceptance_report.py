"""The report of `make acceptance` for results that the lab cannot produce."""

from types import SimpleNamespace
from typing import Any

import pytest

from tests.acceptance.report import Report, Stage, TypeChange
from tests.acceptance.site import measured
from tests.acceptance.workspace import CommandError
from tests.support.site_requests import Requests


def _stage(server_type: str, uuid: str, firmware: str | None, **changes: Any) -> Stage:
    nodes = [{"name": "w", "uuid_hash": uuid, "firmware": firmware}]
    checks = [{"check": "dns", "status": "passed", "findings": []}]
    values = {"result": "passed", "checks": checks, "nodes": nodes, "target": "healthy"} | changes
    return Stage(
        name=server_type,
        verified=values,
        server_types={"w": server_type},
        api_targets={"cp": values["target"]},
    )


def test_changed_and_unknown_hardware_is_not_reported_as_kept() -> None:
    stages = [_stage("cx33", "a", "BIOS"), _stage("cx43", "a", None), _stage("cpx32", "b", None)]

    text = Report("api", "nbg1", stages=stages).text("passed")

    assert "| w | cx33 -> cx43 | kept: a | unknown: BIOS -> ? |" in text
    assert "| w | cx43 -> cpx32 | changed: a -> b | unknown: ? -> ? |" in text


def test_a_failed_rollback_is_at_the_top_of_the_report() -> None:
    change = TypeChange("cx43", "cpx22", "NO", has_booted=False, rollback_commands=["pulumi up"])

    top = Report("api", type_changes=[change]).text("FAILED").partition("\n## ")[0]

    assert "DID NOT BOOT after the change cx43 -> cpx22" in top
    assert "DID NOT FINISH: `pulumi up`" in top


@pytest.mark.parametrize(
    ("new_type", "has_booted", "is_encrypted", "answer"),
    [
        ("cx43", True, True, "yes"),
        ("cx43", False, True, "NO"),
        ("ccx13", False, True, "open: the firmware"),
        ("cx43", True, False, "open: the disk is not encrypted"),
        ("cx43", None, True, "open |"),
    ],
)
def test_the_report_says_only_what_a_type_change_shows_about_unlocking(
    new_type, has_booted, is_encrypted, answer
) -> None:
    change = TypeChange("cx33", new_type, "-", has_booted=has_booted, is_encrypted=is_encrypted)

    assert f"| cx33 | {new_type} | - | {answer}" in Report("lab", type_changes=[change]).text("")


def test_a_failed_check_or_an_unhealthy_target_fails_the_run() -> None:
    findings = [{"subject": "CoreDNS", "problem": "is scaled to 0"}]
    checks = [{"check": "dns", "status": "failed", "findings": findings}]
    failed = Report(
        "api", "nbg1", stages=[_stage("cx33", "a", "BIOS", result="failed", checks=checks)]
    )

    assert not failed.has_passed
    assert "After cx33: CoreDNS: is scaled to 0" in failed.text("FAILED")
    assert not Report(
        "api", "nbg1", stages=[_stage("cx33", "a", "", target="unhealthy")]
    ).has_passed
    assert Report("api", "nbg1", stages=[_stage("cx33", "a", "")]).has_passed


def test_failed_requests_are_reported_and_do_not_fail_the_run() -> None:
    report = Report("api", requests={"upgrade": Requests(sent=900, failed=40, gaps=[1.0, 7.5])})

    assert "| upgrade | 40 of 900 | 7.5 s |" in report.text("passed")
    assert report.has_passed


def test_a_site_that_does_not_start_is_deleted_before_the_step_runs() -> None:
    events = []

    def run(_kubectl, verb, *_arguments, **_options):
        events.append(verb)
        if verb == "rollout":
            raise CommandError("$ kubectl rollout status\nerror: timed out\n")

    cluster = SimpleNamespace(run=run, recorder=SimpleNamespace(note=events.append))
    with measured(cluster, "upgrade"):
        events.append("step")

    note = "No requests were measured in the upgrade: error: timed out"
    assert events[:5] == ["apply", "rollout", note, "delete", "step"]
