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
def tight(new_stack: Callable[..., Stack]) -> Stack:
    """An undeployed stack whose etcd is full within seconds."""
    stack = new_stack("tight", controlPlanes="3", workers="1", **{PATCH: _quota(24_000_000)})
    # The server that builds the image needs primary IPs too.
    stack.unset("talos.image")
    return stack


def _findings(stack: Stack) -> dict[str, dict[str, str]]:
    done = stack.diagnose("--json")
    assert done.stderr == ""
    return {finding["subject"]: finding for finding in findings_in(done.stdout)}


def _talosctl(stack: Stack, advice: str) -> None:
    (commands,) = re.findall("`(talosctl [^`]+)`", advice)
    for command in commands.split(" && "):
        stack.talosctl(*shlex.split(command)[1:])


def _fill(stack: Stack) -> None:
    (blob := stack.project / "blob").write_bytes(os.urandom(700_000))
    for _ in range(60):
        stack.kubectl("create", "configmap", f"fill-{time.time_ns()}", f"--from-file={blob}")


def test_fewer_nodes_fit_the_limit_of_primary_ips(tight: Stack) -> None:
    api.plan_fault(tight.lab, {"kind": "limit", "primary_ips": 4})
    assert "resource_limit_exceeded" in tight.run("up", "--yes", "--skip-preview").text
    found = _findings(tight)
    assert list(found) == ["cluster"]
    assert found["cluster"]["problem"].startswith("its creation has not finished")
    assert "its server has not been created yet" in found["cluster"]["problem"]

    tight.set("controlPlanes", 1)
    tight.up()
    api.clear_faults(tight.lab)
    assert tight.cloud_objects()["primary IPs"] == ["tight-cp-1-ipv4"]
    assert tight.planned() == {}


def test_a_server_whose_disk_has_grown_keeps_its_type(tight: Stack) -> None:
    server = tight.cloud.servers.get_by_name("tight-worker-1")
    server.power_off().wait_until_finished()
    server.change_type(ServerType(name="cpx52"), upgrade_disk=True).wait_until_finished()
    server.power_on().wait_until_finished()
    eventually("the worker is back", lambda: "cpx52" in str(_findings(tight).get(server.name)))
    step = _findings(tight)[server.name]["next_step"]
    assert step.startswith("to keep cpx52, add it to fallbackServerTypes")
    assert f"`bin/oxide replace {server.name} --new-server`" in step

    tight.set("fallbackServerTypes[0]", "cpx52")
    tight.ok(*step.split("`")[1].split()[1:], "--yes", "--skip-preview")
    eventually("the cluster is healthy", lambda: tight.diagnose().returncode == 0)


def test_a_full_etcd_gets_a_larger_quota(tight: Stack) -> None:
    with pytest.raises(AssertionError, match="database space exceeded"):
        _fill(tight)
    problems = {key: one for key, one in _findings(tight).items() if one["severity"] != "warning"}
    ((subject, found),) = problems.items()
    assert subject == "etcd database"
    assert found["problem"].startswith("etcd is full")

    # Large values leave free pages, so a defragmentation can be enough several times. Each round
    # adds data, until too little space can be freed.
    for number in range(30):
        if "defrag &&" not in found["next_step"]:
            break
        _talosctl(tight, found["next_step"])
        tight.kubectl("create", "configmap", f"defragmented-{number}")
        with pytest.raises(AssertionError, match="database space exceeded"):
            _fill(tight)
        found = _findings(tight)[subject]
    (size,) = re.findall(r'quota-backend-bytes to "(\d+)"', found["next_step"])
    tight.set(PATCH, _quota(size))
    log = tight.project / "up.log"
    with log.open("w") as stream:
        update = tight.start("up", "--yes", "--skip-preview", output=stream)
        deadline = time.monotonic() + 300
        while update.poll() is None:
            assert time.monotonic() < deadline, log.read_text()
            if "waiting for tight-cp-1: " in log.read_text():
                with suppress(AssertionError):
                    _talosctl(tight, found["next_step"])
            time.sleep(1)

    assert update.returncode == 0, log.read_text()
    tight.kubectl("create", "configmap", "written")
    eventually("the cluster is healthy", lambda: tight.diagnose().returncode == 0)
