"""Runs `oxide verify` so that it sends nothing to an address outside the lab."""

import json
from typing import Any

from oxide_components.commands.verify.checks import Check
from tests.lab.helpers.stacks import Stack

IMAGE = "127.0.0.1:8088/lab/busybox:1"
"""The lab's registry answers for every host. Without it, a node asks its own closed port."""

COMMAND = ("verify", "--json", f"--image={IMAGE}", "--skip=egress,metadata,time,encryption")

ON_REAL_NODES = ["nodes", "image", "pod-network", "dns", "service", "logs", "mtu"]

Results = dict[str, dict[str, Any]]


def only(*checks: str) -> str:
    return "--skip=" + ",".join(check for check in Check if check not in checks)


def verify(stack: Stack, *options: str) -> tuple[int, Results]:
    """Return the exit code and the results by check. The namespace must be gone afterwards."""
    process = stack.oxide(*COMMAND, *options)
    assert process.stdout, process.stderr
    assert "oxide-verify" not in stack.kubectl("get", "namespaces"), process.stderr
    return process.returncode, {
        outcome["check"]: outcome for outcome in json.loads(process.stdout)["checks"]
    }


def passed(results: Results) -> list[str]:
    return [check for check, outcome in results.items() if outcome["status"] == "passed"]


def failure(results: Results, check: str) -> dict[str, str]:
    """Return the only finding of a failed check."""
    assert results[check]["status"] == "failed", results
    assert len(results[check]["findings"]) == 1, results
    return results[check]["findings"][0]


def run_fix(stack: Stack, finding: dict[str, str]) -> None:
    """Run the first command of a finding's fix, as it is printed."""
    stack.kubectl("version", "--client")
    fix = stack.spawn(
        ["sh", "-c", f"KUBECONFIG=kubeconfig.secret {finding['next_step'].split('`')[1]}"]
    )
    output, _ = fix.communicate(timeout=60)
    assert fix.returncode == 0, output
