"""Helpers for tests that rotate the CAs of a stack."""

import json
import shlex
import subprocess
import time
from pathlib import Path

from oxide_components.common.facts.rotation import ANNOTATION
from tests.lab.helpers.interrupted_runs import UP, killed
from tests.lab.helpers.stacks import Stack, typed

SETTING = "credentials.generation"

_FILES = ("kubeconfig", "talosconfig")


def access(stack: Stack) -> None:
    """Make the stack's kubectl and talosctl use the credentials from `oxide access`."""
    copies = (f"cp ${name.upper()} {name}.secret" for name in _FILES)
    done = typed(stack.lab, stack.project, "; ".join(['eval "$(bin/oxide access)"', *copies]))
    assert done.returncode == 0, done.stdout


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
        subprocess.run(shlex.split(one), env=stack.env, capture_output=True, text=True, check=False)
        for one in commands
    )
    return [run.stderr for run in runs if run.returncode]


def assert_rejected(stack: Stack, folder: Path) -> None:
    """Both APIs reject the client certificates. The clients have to trust the servers."""
    of_kubectl, of_talosctl = rejections(stack, folder)
    assert "You must be logged in" in of_kubectl
    assert "unknown authority" not in of_talosctl
    assert "tls: " in of_talosctl or "broken pipe" in of_talosctl or "reset" in of_talosctl


def stages(stack: Stack) -> dict[str, str | None]:
    nodes = stack.nodes().items()
    return {name: node["metadata"]["annotations"].get(ANNOTATION) for name, node in nodes}


def restarted(stack: Stack) -> set[str]:
    """Return the workloads in kube-system that Oxide has restarted for a new CA."""
    listing = stack.kubectl("-n", "kube-system", "get", "deployments,daemonsets", "-o", "json")
    return {
        one["metadata"]["name"]
        for one in json.loads(listing)["items"]
        if "oxide/restarted-for-ca" in one["spec"]["template"]["metadata"].get("annotations", {})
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

    killed(stack, UP, is_reached)
