"""Failures as users see them: short errors, no partial changes, no traceback."""

import json
import os
import signal
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from lab import procfs
from tests.lab.helpers.applications import (
    RESOURCE_REFERENCE,
    application_urns,
    declare_applications,
)
from tests.lab.helpers.stacks import TRACEBACK, WAIT_FOR_CLUSTER, Stack


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    """An undeployed stack."""
    return new_stack("faulty", controlPlanes="1", workers="0")


@pytest.fixture
def faults(stack: Stack) -> Iterator[Callable[[dict[str, Any]], None]]:
    """Injects Hetzner faults, and clears them afterwards."""
    address = f"{stack.lab.endpoint.removesuffix('/v1')}/_lab/faults"

    def plan(fault: dict[str, Any]) -> None:
        request = urllib.request.Request(
            address,
            data=json.dumps(fault).encode(),
            headers={"Content-Type": "application/json"},
            method="POST",
        )
        urllib.request.urlopen(request, timeout=10).close()

    yield plan
    urllib.request.urlopen(urllib.request.Request(address, method="DELETE"), timeout=10).close()


def test_a_bad_configuration_creates_nothing_and_names_every_problem(stack: Stack) -> None:
    stack.set("controlPlanes", "2")
    stack.set("wrokers", "3")
    try:
        run = stack.run("up", "--yes", "--skip-preview")
    finally:
        stack.set("controlPlanes", "1")
        stack.unset("wrokers")

    assert run.code != 0
    assert "oxide:controlPlanes: 2" in run.text
    assert "did you mean workers?" in run.text
    assert TRACEBACK not in run.text
    assert "unhandled" not in run.text
    assert stack.cloud_objects() == {}


def test_a_missing_image_fails_the_preview(stack: Stack) -> None:
    stack.set("talos.image", "os=nothing")
    try:
        run = stack.run("preview")
    finally:
        stack.set("talos.image", "os=talos")

    assert run.code != 0
    assert "there is no Talos image for cx33, whose architecture is x86" in run.text
    assert TRACEBACK not in run.text
    assert stack.cloud_objects() == {}


def test_a_patch_that_talos_rejects_is_named_in_the_first_preview(stack: Stack) -> None:
    stack.set("talos.patches.all", '[{"machine": {"kublet": {}}}]')
    run = stack.run("preview")
    stack.unset("talos.patches.all")

    assert run.code != 0
    assert "Talos refuses the machine config" in run.text
    assert "machine.kublet" in run.text
    assert "talos.patches" in run.text
    assert TRACEBACK not in run.text
    assert stack.cloud_objects() == {}


@pytest.mark.parametrize(
    ("patch", "message"),
    [
        (
            "machine:\n  time: {disabled: false, hush: hush}",
            "line 2 (a secret, not shown) has an unk",
        ),
        (
            "machine:\n  time:\n    disabled: hush",
            "line 3 (a secret, not shown) has a value of the",
        ),
        (
            "apiVersion: v1alpha1\nkind: KmsgLogConfig\nname: a\nurl: tcp://me:hush/x@example.com",
            "line 4 (a secret, not shown) has an invalid URL",
        ),
    ],
    ids=["key", "type", "url"],
)
def test_a_talos_error_does_not_quote_a_secret_patch(
    stack: Stack, patch: str, message: str
) -> None:
    stack.ok("config", "set", "--secret", "--path", "talos.patches.all[0]", patch)
    run = stack.run("preview")
    stack.unset("talos.patches.all")

    assert run.code != 0
    assert "talos.patches.all[0]" in run.text
    assert message in run.text
    assert "hush" not in run.text


def test_the_first_preview_accepts_the_deletions_that_talos_accepts(stack: Stack) -> None:
    deletions = [
        "machine: {nodeLabels: {a: {$patch: delete}}}",
        "{apiVersion: v1alpha1, kind: UserVolumeConfig, name: absent, $patch: delete}",
        "{apiVersion: v1alpha1, kind: TimeSyncConfig, enabled: true, ptp: {$patch: delete}}",
    ]
    pool = {"name": "db", "count": 1, "labels": {"a": "b"}, "configPatches": deletions}
    stack.set("workerPools", json.dumps([pool]))
    run = stack.run("preview")
    stack.unset("workerPools")

    assert run.code == 0, run.text


def test_an_invalid_config_of_a_pool_creates_nothing_without_a_preview(stack: Stack) -> None:
    patch = {"cluster": {"etcd": {"extraArgs": {"listen-metrics-urls": "http://0.0.0.0:2381"}}}}
    stack.set("workerPools", json.dumps([{"name": "db", "count": 1, "configPatches": [patch]}]))
    try:
        run = stack.run("up", "--yes", "--skip-preview")
    finally:
        stack.unset("workerPools")

    assert run.code != 0
    assert (
        "workerPools[0].configPatches[0]: Talos refuses the machine config of pool db" in run.text
    )
    assert "etcd config is only allowed on control plane machines" in run.text
    assert TRACEBACK not in run.text
    assert stack.cloud_objects() == {}


def test_a_wrong_token_is_named_without_a_traceback(stack: Stack) -> None:
    stack.ok("config", "set", "--secret", "hcloud:token", "x" * 64)
    run = stack.run("preview")
    stack.ok("config", "set", "--secret", "hcloud:token", stack.lab.token)

    assert run.code != 0
    assert "check hcloud:token" in run.text
    assert TRACEBACK not in run.text


def test_a_failing_server_is_an_error_without_traceback_and_the_next_up_resumes(
    stack: Stack, faults: Callable[[dict[str, Any]], None]
) -> None:
    faults(
        {
            "kind": "error",
            "method": "POST",
            "path": "/servers$",
            "status": 422,
            "code": "resource_unavailable",
            "count": 1,
        }
    )
    run = stack.run("up", "--yes", "--skip-preview")

    assert run.code != 0
    assert "resource_unavailable" in run.text
    assert TRACEBACK not in run.text
    stack.up()
    assert stack.ready_nodes() == ["faulty-cp-1"]


def test_protected_resources_reject_a_destroy_before_anything_is_touched(stack: Stack) -> None:
    advice = "`pulumi config set deletionProtection false && pulumi up`"
    stack.set("deletionProtection", "true")
    declare_applications(stack, more=RESOURCE_REFERENCE)
    assert advice not in stack.up().text
    before = stack.cloud_objects()
    planned = stack.run("destroy", "--yes")
    # As Pulumi's Automation API does it.
    unplanned = stack.run("destroy", "--yes", "--skip-preview")

    assert planned.code != 0
    assert unplanned.code != 0
    assert advice in planned.text
    assert advice in unplanned.text
    assert stack.cloud_objects() == before
    assert stack.ready_nodes() == ["faulty-cp-1"]


def test_a_refused_destroy_has_kept_the_applications(stack: Stack) -> None:
    assert len(application_urns(stack)) == 6
    stack.set("deletionProtection", "false")
    stack.up()


def test_a_cluster_whose_api_server_hangs_is_destroyed_without_a_wait(stack: Stack) -> None:
    stack.ok("state", "protect", "--all", "--yes")
    server = stack.cloud.servers.get_by_name("faulty-cp-1")
    assert server is not None
    machine = f"{stack.lab.state_dir}/nodes/machines/{server.id}/"
    (api_server,) = (
        process.pid
        for process in procfs.all_processes()
        if process.executable.endswith("/kube-apiserver")
        and any(machine in argument for argument in process.command)
    )
    os.kill(api_server, signal.SIGSTOP)
    with pytest.raises(AssertionError):
        stack.kubectl("get", "--raw", "/readyz", "--request-timeout=3s")
    # Unprotect directly: another `pulumi up` would also do it, but may be rejected by now.
    stack.ok("state", "unprotect", "--all", "--yes")
    run = stack.destroy()

    assert not WAIT_FOR_CLUSTER.search(run.text), run.text
    assert stack.cloud_objects() == {}
