"""
The jobs of a new project, on a runner that is not in adminCidrs. None leaves it with access.

The tests build on each other.
"""

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from lab.api import clear_faults, plan_fault
from oxide_components.commands.new.ci_files import add_ci_files
from tests.lab.helpers.stacks import HEALTHY, Stack, findings_in
from tests.lab.helpers.workflows import RUNNER, on_runner, run_workflow
from tests.support.soak import only_in_soak

OFFICE = "93.184.216.34"
COLLEAGUE = "93.184.216.35"

KILLED_WITH_ITS_LOCK = """
pulumi() {
    env pulumi "$@" --skip-preview > up.log 2>&1 &
    until grep -q 'hcloud:.* updating' up.log; do kill -0 $!; sleep 0.1; done
    kill -KILL $!
    wait $!
}
"""


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    stack = new_stack("jobs", controlPlanes="1", workers="0", **{"adminCidrs[0]": OFFICE})
    stack.unset("talos.image")
    add_ci_files(stack.project, stack.name)
    return stack


@pytest.fixture(autouse=True)
def stack_file(stack: Stack) -> Iterator[Path]:
    file = stack.project / "Pulumi.jobs.yaml"
    committed = file.read_text()
    yield file
    file.write_text(committed)
    clear_faults(stack.lab)


def _firewalls(stack: Stack) -> str:
    return json.dumps(stack.cloud.request("GET", "/firewalls")["firewalls"])


def _job(stack: Stack, file: str, codes: list[int], prelude: str = "") -> str:
    steps = run_workflow(stack, file, prelude)
    assert RUNNER not in _firewalls(stack)
    assert [min(step.returncode, 1) for step in steps] == codes
    return "".join(step.stdout for step in steps)


def test_the_runner_does_not_become_the_default_of_admin_cidrs(stack: Stack) -> None:
    stack.unset("adminCidrs")

    assert "Add your own IP address to adminCidrs" in _job(stack, "up.yml", [0, 1, 0])
    assert _firewalls(stack) == "[]"


def test_a_job_builds_the_image_and_creates_the_cluster(stack: Stack) -> None:
    _job(stack, "up.yml", [0, 0, 0])

    assert stack.cloud_objects()["servers"] == ["jobs-cp-1"]


def test_the_nightly_job_sees_no_drift_with_current_and_comments(stack: Stack) -> None:
    before = _firewalls(stack)
    stack.set("adminCidrs", f"{OFFICE} # office\n# 203.0.113.7\ncurrent\n")
    _job(stack, "up.yml", [0, 0, 0])
    state = stack.resources()
    text = _job(stack, "nightly.yml", [0] * 5)

    assert HEALTHY in text
    assert "does not allow" not in text
    assert _firewalls(stack) == before
    assert stack.resources() == state


def test_a_refused_change_does_not_reach_the_firewalls(stack: Stack) -> None:
    before = _firewalls(stack)
    stack.set_all({"adminCidrs[1]": "current", "clusterName": "other", "workers": 1})

    assert "clusterName" in _job(stack, "up.yml", [0, 1, 0])
    assert _firewalls(stack) == before


def test_a_job_with_an_unreadable_stack_file_closes_the_firewall(
    stack: Stack, stack_file: Path
) -> None:
    stack_file.write_text(stack_file.read_text() + "<<<<<<< HEAD\n  [\n")

    _job(stack, "up.yml", [0, 1, 0])


def test_the_advice_for_a_new_admin_ip_opens_and_closes_the_firewall(stack: Stack) -> None:
    (finding,) = findings_in(on_runner(stack, "bin/oxide diagnose --json").stdout)
    opened = on_runner(stack, finding["next_step"].split("`")[1])
    assert stack.ready_nodes() == ["jobs-cp-1"]

    on_runner(stack, opened.stdout.split("`")[1])
    assert RUNNER not in _firewalls(stack)


def test_an_update_closes_only_the_expired_access(stack: Stack) -> None:
    for address in (RUNNER, COLLEAGUE):
        on_runner(stack, f"bin/oxide firewall open --address {address}")
    (firewall,) = stack.cloud.firewalls.get_all(label_selector=f"oxide/access-address={COLLEAGUE}")
    firewall.update(labels=firewall.labels | {"oxide/access-expiry": "1"})

    assert f"closes the expired temporary access of {COLLEAGUE}" in stack.ok("preview").text
    assert COLLEAGUE in _firewalls(stack)
    stack.up()

    assert COLLEAGUE not in _firewalls(stack)
    assert RUNNER in _firewalls(stack)
    on_runner(stack, "bin/oxide firewall close")


@only_in_soak
def test_jobs_add_and_remove_nodes_and_a_refresh_records_no_drift(stack: Stack) -> None:
    stack.set_all({"controlPlanes": 3, "workers": 1})
    _job(stack, "up.yml", [0, 0, 0])
    # Each `open` creates a new firewall, so the preview does not see the one that was refreshed.
    for command in ("pulumi up --refresh --yes", "pulumi preview --expect-no-changes"):
        script = f"bin/oxide firewall open && {command} && bin/oxide firewall close"
        assert on_runner(stack, script).returncode == 0
    # Without access, Oxide must turn off skipUpdateUnreachable, which would hide skipped updates.
    preview = on_runner(stack, "pulumi preview --json 2>/dev/null")
    steps = json.loads(preview.stdout)["steps"]
    changes = {step["newState"]["type"]: step["op"] for step in steps if step["op"] != "same"}
    assert changes == {"oxide:index:ApiGate": "update", "pulumi:providers:kubernetes": "update"}
    _job(stack, "nightly.yml", [0] * 5)
    stack.set_all({"controlPlanes": 1, "workers": 0})
    _job(stack, "up.yml", [0, 0, 0])


@only_in_soak
def test_a_job_closes_the_firewall_after_a_failed_update(stack: Stack) -> None:
    stack.set("hetznerLabels.team", "a")
    fault = {"kind": "error", "status": 403, "code": "forbidden", "message": "planted"}
    plan_fault(stack.lab, {**fault, "method": "PUT", "path": "networks", "count": 0})

    assert "planted" in _job(stack, "up.yml", [0, 1, 0])


def test_a_job_closes_the_firewall_after_a_killed_update(stack: Stack) -> None:
    stack.set("hetznerLabels.team", "b")
    plan_fault(stack.lab, {"kind": "delay", "method": "PUT", "path": "networks", "seconds": 10})
    _job(stack, "up.yml", [0, 1, 0], KILLED_WITH_ITS_LOCK)

    assert "locked" in _job(stack, "up.yml", [0, 1, 0])
    stack.ok("cancel", "--yes")


def test_a_destroy_removes_the_firewall_of_a_dead_runner(stack: Stack) -> None:
    assert on_runner(stack, "bin/oxide firewall open").returncode == 0
    stack.destroy()

    assert _firewalls(stack) == "[]"
