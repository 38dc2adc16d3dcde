"""Helpers for tests that rotate the CAs of a stack."""

import json
import shlex
import subprocess
import time
from pathlib import Path

from oxide_components.common.facts.rotation import ANNOTATION
from tests.lab.helpers.interrupted_runs import UP, kill_when
from tests.lab.helpers.stacks import Stack, run_shell

GENERATION_SETTING = "credentials.generation"

_FILES = ("kubeconfig", "talosconfig")


def refresh_credentials(stack: Stack) -> None:
    """Make the stack's kubectl and talosctl use the credentials from `oxide access`."""
    copies = (f"cp ${name.upper()} {name}.secret" for name in _FILES)
    process = run_shell(
        stack.lab, stack.project, "; ".join(['eval "$(bin/oxide access)"', *copies])
    )
    assert process.returncode == 0, process.stdout


def saved_credentials(stack: Stack, name: str) -> Path:
    """Copy the credentials in the stack's outputs to a directory."""
    folder = stack.project / name
    outputs = stack.outputs()
    folder.mkdir()
    for file in _FILES:
        (folder / file).write_text(outputs[file])
    return folder


def rejections(stack: Stack, folder: Path) -> list[str]:
    """Return the errors of kubectl and talosctl with saved credentials."""
    commands = (
        f"kubectl --kubeconfig={folder}/kubeconfig get nodes",
        f"talosctl --talosconfig={folder}/talosconfig -n 10.0.0.11 version",
    )
    runs = (
        subprocess.run(
            shlex.split(command), env=stack.env, capture_output=True, text=True, check=False
        )
        for command in commands
    )
    return [run.stderr for run in runs if run.returncode]


def assert_rejected(stack: Stack, folder: Path) -> None:
    """Both APIs reject the client certificates. The clients have to trust the servers."""
    kubectl_error, talosctl_error = rejections(stack, folder)
    assert "You must be logged in" in kubectl_error
    assert "unknown authority" not in talosctl_error
    assert "tls: " in talosctl_error or "broken pipe" in talosctl_error or "reset" in talosctl_error


def stages(stack: Stack) -> dict[str, str | None]:
    nodes = stack.nodes().items()
    return {name: node["metadata"]["annotations"].get(ANNOTATION) for name, node in nodes}


def restarted_workloads(stack: Stack) -> set[str]:
    """Return the workloads in kube-system that Oxide has restarted for a new CA."""
    listing = stack.kubectl("-n", "kube-system", "get", "deployments,daemonsets", "-o", "json")
    return {
        workload["metadata"]["name"]
        for workload in json.loads(listing)["items"]
        if "oxide/restarted-for-ca"
        in workload["spec"]["template"]["metadata"].get("annotations", {})
    }


def kill_at(stack: Stack, node: str, stage: str) -> None:
    """Run `pulumi up`, and kill it as soon as a node has a stage."""

    def is_reached(_: Stack) -> bool:
        time.sleep(0.5)
        try:
            return stages(stack).get(node) == stage
        except AssertionError:
            # The API server restarts.
            return False

    kill_when(stack, UP, is_reached)
