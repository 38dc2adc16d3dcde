"""What conftest.py does for every test."""

import subprocess
import sys

from tests.support import ROOT

LEAKING_TESTS = """
import gc

def test_leak():
    cycle = [open(__file__)]
    cycle.append(cycle)

def test_bystander():
    gc.collect()
"""


def test_a_file_that_is_left_open_fails_its_own_test(tmp_path):
    file = tmp_path / "test_leaking.py"
    file.write_text(LEAKING_TESTS)
    options = ["-q", "-p", "conftest", "-p", "no:cacheprovider", "-c", "pyproject.toml"]

    run = subprocess.run(
        [sys.executable, "-m", "pytest", *options, file],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )

    failures = [line for line in run.stdout.splitlines() if line.startswith(("FAILED", "ERROR"))]
    assert len(failures) == 1, run.stdout
    assert "::test_leak" in failures[0]


def test_each_test_has_a_time_limit(request):
    assert request.node.get_closest_marker("timeout")
