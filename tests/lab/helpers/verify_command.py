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
    return "--skip=" + ",".join(one for one in Check if one not in checks)


def verify(stack: Stack, *options: str) -> tuple[int, Results]:
    """Return the exit code and the results by check. The namespace must be gone afterwards."""
    done = stack.oxide(*COMMAND, *options)
    assert done.stdout, done.stderr
    assert "oxide-verify" not in stack.kubectl("get", "namespaces"), done.stderr
    return done.returncode, {one["check"]: one for one in json.loads(done.stdout)["checks"]}


def passed(results: Results) -> list[str]:
    return [check for check, one in results.items() if one["status"] == "passed"]


def failure(results: Results, check: str) -> dict[str, str]:
    """Return the only finding of a failed check."""
    assert results[check]["status"] == "failed", results
    assert len(results[check]["findings"]) == 1, results
    return results[check]["findings"][0]


def follow(stack: Stack, finding: dict[str, str]) -> None:
    """Run the first command of a finding's fix, as it is printed."""
    stack.kubectl("version", "--client")
    fix = stack.spawn(
        ["sh", "-c", f"KUBECONFIG=kubeconfig.secret {finding['next_step'].split('`')[1]}"]
    )
    said, _ = fix.communicate(timeout=60)
    assert fix.returncode == 0, said
