"""The lab's Go tests, each as one pytest test, so that a run has one count."""

import json
import os
import re
import subprocess
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from lab import paths
from lab.tools.build import GO_ENVIRONMENT

MODULE = paths.ROOT / "lab"

TESTS = [
    (str(file.parent.relative_to(MODULE)), name)
    for file in sorted(MODULE.rglob("*_test.go"))
    for name in re.findall(r"^func (Test\w*)\(\w+ \*testing\.T\)", file.read_text(), re.MULTILINE)
]
"""Package directory and name of every test."""


def _module_of(package: str) -> Path:
    directory = MODULE / package
    return next(
        folder for folder in (directory, *directory.parents) if (folder / "go.mod").exists()
    )


@cache
def _go_test(module: Path) -> subprocess.CompletedProcess[str]:
    """One run of a module. With the installation's flags, it reuses the compiled packages."""
    packages = {str(MODULE / package) for package, _ in TESTS if _module_of(package) == module}
    return subprocess.run(
        # `make vet` runs these checks and more.
        ["go", "test", "-json", "-vet=off", *sorted(packages)],
        cwd=module,
        env={**os.environ, **GO_ENVIRONMENT},
        capture_output=True,
        text=True,
        check=False,
    )


def _events(run: subprocess.CompletedProcess[str]) -> list[dict[str, Any]]:
    return [json.loads(line) for line in run.stdout.splitlines()]


def _output(events: list[dict[str, Any]]) -> str:
    return "".join(event.get("Output", "") for event in events)


@pytest.mark.parametrize(
    "module", sorted({_module_of(package) for package, _ in TESTS}), ids=lambda module: module.name
)
def test_go_test_succeeds(module: Path) -> None:
    """Reports failures outside of any single test, such as a compile error."""
    go_test = _go_test(module)
    outside_tests = [event for event in _events(go_test) if "Test" not in event]

    assert go_test.returncode == 0, _output(outside_tests) + go_test.stderr


@pytest.mark.parametrize(("package", "name"), TESTS)
def test_go(package: str, name: str) -> None:
    events = [
        event
        for event in _events(_go_test(_module_of(package)))
        if event.get("Package", "").endswith(f"/{package}")
        and event.get("Test", "").partition("/")[0] == name
    ]
    actions = [event["Action"] for event in events if event["Test"] == name]
    if "skip" in actions:
        pytest.skip(f"{name} skipped itself")

    assert "pass" in actions, _output(events) or "it did not run"
