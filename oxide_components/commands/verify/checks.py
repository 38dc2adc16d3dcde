"""The checks of `oxide verify`, and their results."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from oxide_components.commands.findings.finding import Finding, Severity

IMAGE: Final = "registry.k8s.io/e2e-test-images/busybox:1.37.0-2"
"""Docker's official BusyBox, as mirrored for the tests of Kubernetes 1.37."""


class Check(StrEnum):
    """The values are the names for `--skip`, in the order of the report."""

    NODES = "nodes"
    IMAGE = "image"
    POD_NETWORK = "pod-network"
    DNS = "dns"
    SERVICE = "service"
    LOGS = "logs"
    EGRESS = "egress"
    METADATA = "metadata"
    TIME = "time"
    MTU = "mtu"
    ENCRYPTION = "encryption"
    USER_VOLUMES = "user-volumes"
    BACKUP = "backup"
    BACKUP_CONTENT = "backup-content"
    VOLUME = "volume"
    LOAD_BALANCER = "load-balancer"


class Status(StrEnum):
    PASSED = "passed"
    FAILED = "failed"
    SKIPPED = "skipped"


@dataclass(frozen=True)
class Result:
    check: Check
    status: Status
    summary: str
    findings: Sequence[Finding] = ()


def judged(check: Check, proof: str, findings: Iterable[Finding]) -> Result:
    """Return a result that has passed, with `proof` as its summary, only without findings."""
    distinct = list(dict.fromkeys(findings))
    if problems := [finding for finding in distinct if finding.severity == Severity.PROBLEM]:
        return Result(check, Status.FAILED, "", problems)
    if distinct:
        return Result(check, Status.SKIPPED, "could not be completed", distinct)
    return Result(check, Status.PASSED, proof)


def skipped(check: Check, reason: str) -> Result:
    """Return the result of a check that was not requested, or does not apply to the cluster."""
    return Result(check, Status.SKIPPED, reason)


def unchecked(subject: str, reason: str, step: str = "run `oxide diagnose`") -> Finding:
    """Return the finding that keeps a check from passing if a part of it did not run."""
    return Finding(subject, f"not checked: {reason}", step, Severity.UNKNOWN)
