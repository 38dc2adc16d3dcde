"""The next run finishes the work of an interrupted run. The tests build on each other."""

import json
import os
import re
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import contextmanager
from typing import Any

import pytest

from lab import orphans
from tests.lab.helpers.cilium_agents import agent_config
from tests.lab.helpers.interrupted_runs import UP, killed
from tests.lab.helpers.rollouts import failed_up, temporary_settings, waiting
from tests.lab.helpers.stacks import TRACEBACK, Stack
from tests.support.documented_commands import documented
from tests.support.soak import only_in_soak

EXPECTED = {
    "firewalls": ["halt-control-plane", "halt-worker"],
    "networks": ["halt"],
    "placement groups": ["halt-cp-1", "halt-worker-1"],
    "primary IPs": ["halt-cp-1-ipv4"],
    "servers": ["halt-cp-1", "halt-worker-1"],
}


@pytest.fixture(scope="module")
def halt(new_stack: Callable[..., Stack]) -> Stack:
    """An undeployed stack with one control plane and two workers."""
    return new_stack("halt", controlPlanes="1", workers="2", cilium__timeout="180")


def test_after_ctrl_c_the_next_up_finishes_the_cluster_even_a_smaller_one(halt: Stack) -> None:
    process = halt.start("up", "--yes", "--skip-preview")
    deadline = time.monotonic() + 120
    while len(halt.cloud_objects().get("servers", [])) < 3:
        assert process.poll() is None, "the run ended before it could be interrupted"
        assert time.monotonic() < deadline, "the servers were never made"
        time.sleep(0.05)
    os.killpg(process.pid, signal.SIGINT)
    text, _ = process.communicate(timeout=240)

    assert process.returncode != 0
    assert TRACEBACK not in text
    assert halt.own_helpers_left(within=10) == []
    # The second worker is removed from a cluster that was never bootstrapped.
    halt.set("workers", "1")
    halt.up()
    assert halt.cloud_objects() == EXPECTED
    assert halt.agreed() == EXPECTED["servers"]


def test_a_release_that_a_killed_run_left_pending_is_repaired_by_the_next_up(halt: Stack) -> None:
    halt.set("cilium.values.debug.enabled", "true")
    with _orphaned_helm_upgrade(halt):
        assert _release(halt)["status"] == "pending-upgrade"
        halt.ok("cancel", "--yes")
        halt.up()

    release = _release(halt)
    assert release["status"] == "deployed"
    assert int(release["revision"]) == 3
    assert agent_config(halt)["debug"] == "true"
    assert halt.up().changes == {}


def test_helm_shows_the_history_as_documented(halt: Stack) -> None:
    (command,) = (one for one in documented() if re.match(r"helm .* history ", one))

    assert "deployed" in halt.helm(*command.split()[1:])


def test_helm_can_roll_back_to_the_previous_revision(halt: Stack) -> None:
    halt.helm("rollback", "-n", "kube-system", "cilium", "1", "--wait", "--timeout=2m")

    assert agent_config(halt)["debug"] == "false"


def test_a_refresh_does_not_take_a_pending_release_for_applied(halt: Stack) -> None:
    halt.set("cilium.values.podAnnotations.attempt", "second")
    with _orphaned_helm_upgrade(halt):
        orphans.end(halt.lab.home)
    assert agent_config(halt)["debug"] == "false"
    pending = int(_release(halt)["revision"])
    assert f"Helm release cilium: its revision {pending} " in halt.diagnose().stdout
    run = halt.recover()

    assert run.code == 0, run.text
    release = _release(halt)
    assert (release["status"], int(release["revision"])) == ("deployed", pending + 1)
    assert agent_config(halt)["debug"] == "true"
    halt.ok("up", "--yes", "--skip-preview", "--refresh")
    assert _release(halt)["revision"] == release["revision"]


def test_crashing_agents_fail_the_update_and_the_revert_repairs_them(halt: Stack) -> None:
    crash = waiting("cilium.values", "CrashLoopBackOff")
    with temporary_settings(halt, {**crash, "cilium.timeout": 20}):
        assert re.search(r"stalled .*pod cilium-\w+ on halt-\S+: CrashLoopBackOff", failed_up(halt))

    halt.up()
    halt.kubectl(
        "wait",
        "-n=kube-system",
        "pods",
        "-l=k8s-app=cilium",
        "--for=condition=Ready",
        "--timeout=0",
    )


@only_in_soak
def test_the_firewall_can_be_updated_alone_while_the_settings_add_resources(halt: Stack) -> None:
    """The CI recipe does this first, with any commit."""
    settings = halt.project / f"Pulumi.{halt.name}.yaml"
    before = settings.read_text()
    objects = halt.cloud_objects()
    halt.set_all(
        {
            "adminCidrs[1]": "203.0.113.7/32",
            "controlPlanes": 3,
            "workers": 3,
            "api.loadBalancer": "public",
            "api.allowPublic": True,
            "addons.cloudController.chart": "./lab/charts/hcloud-cloud-controller-manager",
        }
    )
    halt.ok("up", "--yes", "--target", "**Firewall**")
    outputs = halt.outputs()
    settings.write_text(before)

    rules = halt.cloud.firewalls.get_by_name(f"{halt.name}-worker").rules
    assert any("203.0.113.7/32" in rule.source_ips for rule in rules)
    assert halt.cloud_objects() == objects
    assert f"server: {outputs['endpoint']}" in outputs["kubeconfig"]
    assert outputs["talosconfig"].startswith("context: ")
    halt.up()


def test_recover_without_a_stack_says_so_in_one_line(halt: Stack) -> None:
    done = subprocess.run(
        [
            sys.executable,
            "-m",
            "oxide_components.commands",
            "recover",
            "--yes",
            "--stack",
            "nobody",
        ],
        cwd=halt.project,
        env=halt.env,
        capture_output=True,
        text=True,
        check=False,
    )

    assert done.returncode == 1
    (line,) = done.stderr.splitlines()
    assert line.endswith("the stack nobody does not exist; `pulumi stack ls` lists the stacks")


@contextmanager
def _orphaned_helm_upgrade(stack: Stack):
    # A webhook that never responds holds the upgrade before it has changed Cilium's config.
    with socket.create_server(("127.0.0.1", 0)) as listener:
        stack.apply(_webhook(listener.getsockname()[1]))
        killed(stack, UP, lambda _: _release(stack)["status"] == "pending-upgrade")
        stack.kubectl("delete", "validatingwebhookconfiguration", "slow")
        yield


def _webhook(port: int) -> dict[str, Any]:
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"]}
    hook = {
        "name": "slow.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "timeoutSeconds": 30,
        "clientConfig": {"url": f"https://127.0.0.1:{port}/"},
        "matchConditions": [{"name": "cilium", "expression": "request.name == 'cilium-config'"}],
        "rules": [{**rule, "resources": ["configmaps"]}],
    }
    return {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "slow"},
        "webhooks": [hook],
    }


def _release(stack: Stack) -> dict[str, Any]:
    (found,) = json.loads(stack.helm("list", "-n", "kube-system", "-a", "-o", "json"))
    return dict(found)
