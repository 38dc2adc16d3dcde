"""
Limits of the project, of a disk and of etcd, with the fixes that `oxide diagnose` prints.

The tests share one cluster and build on each other.
"""

import os
import re
import shlex
import time
from collections.abc import Callable
from contextlib import suppress

import pytest
from hcloud.server_types import ServerType

from lab import api
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import Stack, findings_in

PATCH = "talos.patches.controlPlanes[0]"


def _quota(size: int | str) -> str:
    return f'cluster: {{etcd: {{extraArgs: {{quota-backend-bytes: "{size}"}}}}}}'


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    """An undeployed stack whose etcd is full within seconds."""
    stack = new_stack("tight", controlPlanes="3", workers="1", **{PATCH: _quota(24_000_000)})
    # The server that builds the image needs primary IPs too.
    stack.unset("talos.image")
    return stack


def _findings(stack: Stack) -> dict[str, dict[str, str]]:
    process = stack.diagnose("--json")
    assert process.stderr == ""
    return {finding["subject"]: finding for finding in findings_in(process.stdout)}


def _talosctl(stack: Stack, advice: str) -> None:
    (commands,) = re.findall("`(talosctl [^`]+)`", advice)
    for command in commands.split(" && "):
        stack.talosctl(*shlex.split(command)[1:])


def _fill(stack: Stack) -> None:
    (blob := stack.project / "blob").write_bytes(os.urandom(700_000))
    for _ in range(60):
        stack.kubectl("create", "configmap", f"fill-{time.time_ns()}", f"--from-file={blob}")


def test_fewer_nodes_fit_the_limit_of_primary_ips(stack: Stack) -> None:
    api.plan_fault(stack.lab, {"kind": "limit", "primary_ips": 4})
    assert "resource_limit_exceeded" in stack.run("up", "--yes", "--skip-preview").text
    findings = _findings(stack)
    assert list(findings) == ["cluster"]
    assert findings["cluster"]["problem"].startswith("its creation has not finished")
    assert "its server has not been created yet" in findings["cluster"]["problem"]

    stack.set("controlPlanes", 1)
    stack.up()
    api.clear_faults(stack.lab)
    assert stack.cloud_objects()["primary IPs"] == ["tight-cp-1-ipv4"]
    assert stack.planned() == {}


def test_a_server_whose_disk_has_grown_keeps_its_type(stack: Stack) -> None:
    server = stack.cloud.servers.get_by_name("tight-worker-1")
    server.power_off().wait_until_finished()
    server.change_type(ServerType(name="cpx52"), upgrade_disk=True).wait_until_finished()
    server.power_on().wait_until_finished()
    eventually("the worker is back", lambda: "cpx52" in str(_findings(stack).get(server.name)))
    step = _findings(stack)[server.name]["next_step"]
    assert step.startswith("to keep cpx52, add it to fallbackServerTypes")
    assert f"`bin/oxide replace {server.name} --new-server`" in step

    stack.set("fallbackServerTypes[0]", "cpx52")
    stack.ok(*step.split("`")[1].split()[1:], "--yes", "--skip-preview")
    eventually("the cluster is healthy", lambda: stack.diagnose().returncode == 0)


def test_a_full_etcd_gets_a_larger_quota(stack: Stack) -> None:
    with pytest.raises(AssertionError, match="database space exceeded"):
        _fill(stack)
    problems = {
        key: finding
        for key, finding in _findings(stack).items()
        if finding["severity"] != "warning"
    }
    ((subject, finding),) = problems.items()
    assert subject == "etcd database"
    assert finding["problem"].startswith("etcd is full")

    # Large values leave free pages, so a defragmentation can be enough several times. Each round
    # adds data, until too little space can be freed.
    for number in range(30):
        if "defrag &&" not in finding["next_step"]:
            break
        _talosctl(stack, finding["next_step"])
        stack.kubectl("create", "configmap", f"defragmented-{number}")
        with pytest.raises(AssertionError, match="database space exceeded"):
            _fill(stack)
        finding = _findings(stack)[subject]
    (size,) = re.findall(r'quota-backend-bytes to "(\d+)"', finding["next_step"])
    stack.set(PATCH, _quota(size))
    log = stack.project / "up.log"
    with log.open("w") as stream:
        update = stack.start("up", "--yes", "--skip-preview", output=stream)
        deadline = time.monotonic() + 300
        while update.poll() is None:
            assert time.monotonic() < deadline, log.read_text()
            if "waiting for tight-cp-1: " in log.read_text():
                with suppress(AssertionError):
                    _talosctl(stack, finding["next_step"])
            time.sleep(1)

    assert update.returncode == 0, log.read_text()
    stack.kubectl("create", "configmap", "written")
    eventually("the cluster is healthy", lambda: stack.diagnose().returncode == 0)
