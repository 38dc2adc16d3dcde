"""What conftest.py does for every test."""

import os
import subprocess
import sys

from tests.support import ROOT
from tests.support.summary import COUNTS_FILE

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

    output = _pytest(file)

    failures = [line for line in output.splitlines() if line.startswith(("FAILED", "ERROR"))]
    assert len(failures) == 1, output
    assert "::test_leak" in failures[0]


def test_each_test_has_a_time_limit(request):
    assert request.node.get_closest_marker("timeout")


def test_the_summary_names_the_error_in_a_quoted_log(tmp_path):
    file = tmp_path / "test_failing.py"
    log = "Created stack\\n + server created\\n    error: no quorum\\nDuration: 3s"
    file.write_text(f"def test_up():\n    assert False, '{log}'\n")

    output = _pytest(file, "--summary")

    assert "::test_up: AssertionError: Created stack ... error: no quorum\n" in output


def _pytest(file, *arguments):
    options = ["-q", "-p", "conftest", "-p", "no:cacheprovider", "-c", "pyproject.toml"]
    run = subprocess.run(
        [sys.executable, "-m", "pytest", *options, *arguments, file],
        cwd=ROOT,
        env={name: value for name, value in os.environ.items() if name != COUNTS_FILE},
        capture_output=True,
        text=True,
        check=False,
    )
    return run.stdout
