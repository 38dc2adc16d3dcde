"""The report of `make acceptance` for results that the lab cannot produce."""

from typing import Any

from tests.acceptance.report import Report, Stage, TypeChange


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
