"""The last lines of `pytest --summary`: the real components, the stand-ins, failures and count."""

import os
import re
from collections import Counter
from pathlib import Path

import pytest

from lab import paths

COUNTS_FILE = "OXIDE_COUNTS"
"""Environment variable that names a file to which the count is appended. .ci/run adds them up."""

_SEVERITY = ("passed", "skipped", "failed")
_EXCEPTION = re.compile(r"[\w.]*(Error|Exception)\b")
_LOGGED_ERROR = re.compile(r"\berror:|^oxide: (?!warning)|^Unable to connect")
_WIDTH = 300


class Summary:
    """A pytest plugin. Each test counts once, with the worst outcome of its three phases."""

    def __init__(self) -> None:
        self._outcomes: dict[str, str] = {}
        self._reasons: Counter[str] = Counter()
        self._nodes: set[str] = set()
        self._failures: dict[str, str] = {}

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if not report.passed:
            self._record(report)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._record(report)
        if report.when == "call" and "real_nodes" in report.keywords:
            self._nodes.add("real")
        elif report.when == "call" and report.nodeid.startswith("tests/lab/"):
            self._nodes.add("emulated")

    def pytest_unconfigure(self) -> None:
        """Print after pytest's own last line."""
        counts = Counter(self._outcomes.values())
        count = ", ".join(f"{counts[name]} {name}" for name in ("passed", "failed", "skipped"))
        real, stand_ins = self._parts()
        skipped = "; ".join(f"{reason} ({number})" for reason, number in self._reasons.items())
        print(f"\nReal:      {', '.join(real)}")
        print(f"Stand-ins: {', '.join(stand_ins)}")
        print(f"Skipped:   {skipped or 'nothing'}")
        if "real" not in self._nodes:
            print("Not run:   real Talos nodes (make test-real)")
        # In CI, pytest's own list has whole logs between the names.
        for test, reason in sorted(self._failures.items()):
            print(f"Failed:    {test}: {reason}")
        print(count, flush=True)
        if file := os.environ.get(COUNTS_FILE):
            with Path(file).open("a") as stream:
                print(count, file=stream)

    def _record(self, report: pytest.CollectReport | pytest.TestReport) -> None:
        before = self._outcomes.get(report.nodeid, "passed")
        self._outcomes[report.nodeid] = max(before, report.outcome, key=_SEVERITY.index)
        if report.failed:
            self._failures.setdefault(report.nodeid, _reason(report.longreprtext))
        if report.skipped:
            reason = (
                report.longrepr[2] if isinstance(report.longrepr, tuple) else "expected failure"
            )
            self._reasons[reason.removeprefix("Skipped: ")] += 1

    def _parts(self) -> tuple[list[str], list[str]]:
        """The real components and the stand-ins that the tests ran against."""
        if not self._nodes:
            return ["Oxide's code"], ["Pulumi's engine", "Hetzner", "Talos", "Kubernetes"]
        real = ["Pulumi", "etcd", "the Kubernetes control plane", "talosctl"]
        stand_ins = ["Hetzner's API and controllers"]
        if "real" in self._nodes:
            real += ["Talos in container mode", "the kubelet", "Cilium"]
        if "emulated" in self._nodes:
            stand_ins += ["Talos nodes", "pods", "Helm charts"]
        for name in ("hcloud", "talos"):
            # A downloaded plugin is a link; a stand-in is built in place.
            is_link = (paths.PLUGINS / f"pulumi-resource-{name}").is_symlink()
            is_official = is_link or os.environ.get("LAB_PLUGINS")
            (real if is_official else stand_ins).append(f"the {name} plugin")
        return real, stand_ins


def _reason(report: str) -> str:
    """The first line of the error, and the first errors and the last exception of a quoted log."""
    lines = [line[1:].strip() for line in report.splitlines() if line.startswith("E ")]
    errors = [line for line in lines[1:] if _LOGGED_ERROR.search(line)]
    exceptions = [line for line in lines[1:] if _EXCEPTION.match(line)]
    return " ... ".join(line[:_WIDTH] for line in [*lines[:1], *errors[:2], *exceptions[-1:]])
