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
from tests.lab.helpers.examples import CHARTS
from tests.lab.helpers.interrupted_runs import UP, kill_when
from tests.lab.helpers.rollouts import failed_up, stuck_pod_settings, temporary_settings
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
def stack(new_stack: Callable[..., Stack]) -> Stack:
    """An undeployed stack with one control plane and two workers."""
    return new_stack("halt", controlPlanes="1", workers="2", cilium__timeout="180")


def test_after_ctrl_c_the_next_up_finishes_the_cluster_even_a_smaller_one(stack: Stack) -> None:
    process = stack.start("up", "--yes", "--skip-preview")
    deadline = time.monotonic() + 120
    while len(stack.cloud_objects().get("servers", [])) < 3:
        assert process.poll() is None, "the run ended before it could be interrupted"
        assert time.monotonic() < deadline, "the servers were never made"
        time.sleep(0.05)
    os.killpg(process.pid, signal.SIGINT)
    text, _ = process.communicate(timeout=240)

    assert process.returncode != 0
    assert TRACEBACK not in text
    assert stack.own_helpers_left(within=10) == []
    # The second worker is removed from a cluster that was never bootstrapped.
    stack.set("workers", "1")
    stack.up()
    assert stack.cloud_objects() == EXPECTED
    assert stack.consistent_nodes() == EXPECTED["servers"]


def test_a_release_that_a_killed_run_left_pending_is_repaired_by_the_next_up(stack: Stack) -> None:
    stack.set("cilium.values.debug.enabled", "true")
    with _orphaned_helm_upgrade(stack):
        assert _release(stack)["status"] == "pending-upgrade"
        stack.ok("cancel", "--yes")
        stack.up()

    release = _release(stack)
    assert release["status"] == "deployed"
    assert int(release["revision"]) == 3
    assert agent_config(stack)["debug"] == "true"
    assert stack.reported_releases() == []
    assert stack.up().changes == {}


def test_helm_shows_the_history_as_documented(stack: Stack) -> None:
    (command,) = (line for line in documented() if re.match(r"helm .* history ", line))

    assert "deployed" in stack.helm(*command.split()[1:])


def test_helm_can_roll_back_to_the_previous_revision(stack: Stack) -> None:
    stack.helm("rollback", "-n", "kube-system", "cilium", "1", "--wait", "--timeout=2m")

    assert agent_config(stack)["debug"] == "false"
    assert stack.reported_releases() == ["Helm release cilium"]


@only_in_soak
def test_a_refresh_does_not_treat_a_pending_release_as_deployed(stack: Stack) -> None:
    stack.set("cilium.values.podAnnotations.attempt", "second")
    with _orphaned_helm_upgrade(stack):
        orphans.end(stack.lab.home)
    assert agent_config(stack)["debug"] == "false"
    pending = int(_release(stack)["revision"])
    assert f"Helm release cilium: its revision {pending} " in stack.diagnose().stdout
    run = stack.recover()

    assert run.code == 0, run.text
    release = _release(stack)
    assert (release["status"], int(release["revision"])) == ("deployed", pending + 1)
    assert agent_config(stack)["debug"] == "true"
    stack.ok("up", "--yes", "--skip-preview", "--refresh")
    assert _release(stack)["revision"] == release["revision"]


def test_a_refresh_applies_the_value_that_a_manual_upgrade_has_dropped(stack):
    release = ("-n", "kube-system", "cilium")
    values = json.loads(stack.helm("get", "values", *release, "-o", "json"))
    values.pop("debug", None)
    older = stack.project / "older.json"
    older.write_text(json.dumps(values))
    stack.helm("upgrade", *release, str(CHARTS / "cilium"), "-f", str(older), "--wait")
    assert stack.reported_releases() == ["Helm release cilium"]
    # This update marks the revision, and fails before Helm writes the next one.
    with temporary_settings(stack, {"cilium.values.operator.image": "oops"}):
        failed_up(stack)

    assert "can restart its pods" in stack.ok("up", "--yes", "--skip-preview", "--refresh").text

    assert agent_config(stack)["debug"] == "true"
    assert stack.reported_releases() == []


def test_the_preview_after_a_separate_refresh_announces_the_revert(stack):
    chart = str(CHARTS / "cilium")
    older = str(stack.project / "older.json")
    stack.helm("upgrade", "-n", "kube-system", "cilium", chart, "-f", older, "--wait")
    assert "can restart its pods" in stack.ok("preview", "--refresh").text
    stack.ok("refresh", "--yes", "--skip-preview")

    _, _, diagnostics = stack.ok("preview").text.rpartition("Diagnostics:")
    stack.up()

    assert diagnostics.count("can restart its pods") == 1
    assert stack.up().changes == {}
    assert agent_config(stack)["debug"] == "true"
    assert stack.reported_releases() == []


@only_in_soak
def test_crashing_agents_fail_the_update_and_the_revert_repairs_them(stack: Stack) -> None:
    crash = stuck_pod_settings("cilium.values", "CrashLoopBackOff")
    with temporary_settings(stack, {**crash, "cilium.timeout": 20}):
        assert re.search(
            r"stalled .*pod cilium-\w+ on halt-\S+: CrashLoopBackOff", failed_up(stack)
        )

    stack.up()
    stack.kubectl(
        "wait",
        "-n=kube-system",
        "pods",
        "-l=k8s-app=cilium",
        "--for=condition=Ready",
        "--timeout=0",
    )
    assert stack.reported_releases() == []


@only_in_soak
def test_the_firewall_can_be_updated_alone_while_the_settings_add_resources(stack: Stack) -> None:
    """The CI recipe does this first, with any commit."""
    settings = stack.project / f"Pulumi.{stack.name}.yaml"
    before = settings.read_text()
    objects = stack.cloud_objects()
    stack.set_all(
        {
            "adminCidrs[1]": "203.0.113.7/32",
            "controlPlanes": 3,
            "workers": 3,
            "api.loadBalancer": "public",
            "api.allowPublic": True,
            "addons.cloudController.chart": "./lab/charts/hcloud-cloud-controller-manager",
        }
    )
    stack.ok("up", "--yes", "--target", "**Firewall**")
    outputs = stack.outputs()
    settings.write_text(before)

    rules = stack.cloud.firewalls.get_by_name(f"{stack.name}-worker").rules
    assert any("203.0.113.7/32" in rule.source_ips for rule in rules)
    assert stack.cloud_objects() == objects
    assert f"server: {outputs['endpoint']}" in outputs["kubeconfig"]
    assert outputs["talosconfig"].startswith("context: ")
    stack.up()


def test_recover_reports_a_missing_stack_in_one_line(stack: Stack) -> None:
    process = subprocess.run(
        [
            sys.executable,
            "-m",
            "oxide_components.commands",
            "recover",
            "--yes",
            "--stack",
            "nobody",
        ],
        cwd=stack.project,
        env=stack.env,
        capture_output=True,
        text=True,
        check=False,
    )

    assert process.returncode == 1
    (line,) = process.stderr.splitlines()
    assert line.endswith("the stack nobody does not exist; `pulumi stack ls` lists the stacks")


@contextmanager
def _orphaned_helm_upgrade(stack: Stack):
    # A webhook that never responds holds the upgrade before it has changed Cilium's config.
    with socket.create_server(("127.0.0.1", 0)) as listener:
        stack.apply(_webhook(listener.getsockname()[1]))
        kill_when(stack, UP, lambda _: _release(stack)["status"] == "pending-upgrade")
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
    (release,) = json.loads(stack.helm("list", "-n", "kube-system", "-a", "-o", "json"))
    return dict(release)
