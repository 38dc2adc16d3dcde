"""The test tiers: what each one runs, and the lines that it ends with."""

import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import ROOT
from tests.support.summary import COUNTS_FILE

SAMPLE = """
import pytest

@pytest.fixture
def broken():
    yield
    raise RuntimeError

def test_passes(): pass
def test_fails(): pytest.fail("pulumi up:\\nlog\\nKeyError: 1\\nmore log")
def test_passes_until_its_teardown(broken): pass
def test_skips(): pytest.skip("no printer")
"""


@pytest.mark.slow
@pytest.mark.parametrize("workers", ["0", "2"])
def test_a_run_ends_with_one_count_of_its_tests(tmp_path: Path, workers: str) -> None:
    (tmp_path / "test_sample.py").write_text(SAMPLE)
    # Without its own directory, this run would delete the files of earlier runs, which takes long.
    options = ["--summary", "-n", workers, "--basetemp", str(tmp_path / "temp")]
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "conftest", *options],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(ROOT), COUNTS_FILE: str(tmp_path / "counts")},
        capture_output=True,
        text=True,
        check=False,
    )

    assert done.stdout.splitlines()[-5:] == [
        "Skipped:   no printer (1)",
        "Not run:   real Talos nodes (make test-real)",
        "Failed:    test_sample.py::test_fails: Failed: pulumi up: ... KeyError: 1",
        "Failed:    test_sample.py::test_passes_until_its_teardown: RuntimeError",
        "1 passed, 2 failed, 1 skipped",
    ], done.stdout + done.stderr
    assert (tmp_path / "counts").read_text() == "1 passed, 2 failed, 1 skipped\n"


def _test_files(*paths: Path) -> list[Path]:
    return sorted(
        file for path in paths for file in (path.rglob("test_*.py") if path.is_dir() else [path])
    )


def _files_of(target: str, selection: str) -> list[Path]:
    """The test files of the one pytest command of a make target that has this argument."""
    recipe = subprocess.check_output(["make", "--dry-run", target], cwd=ROOT, text=True)
    commands = [shlex.split(line) for line in recipe.splitlines() if "-m pytest" in line]
    (words,) = (words for words in commands if selection in words)
    return _test_files(*(ROOT / word for word in words if word.startswith(("tests", "lab/"))))


def test_ci_runs_every_test_once() -> None:
    everything = _test_files(ROOT / "tests", ROOT / "lab" / "tests")
    default = _files_of("test", "not slow")

    assert _files_of("test-all", "not real_nodes") == everything
    assert _files_of("test-rest", "slow") == default
    assert sorted(default + _files_of("test-rest", "not real_nodes")) == everything


def test_ci_loads_every_soak_file() -> None:
    soak_files = {*ROOT.glob("tests/**/soak_*.py"), *ROOT.glob("lab/tests/**/soak_*.py")}

    assert soak_files
    for target in ("test-all", "test-rest"):
        assert soak_files <= set(_files_of(target, "--setup-plan"))
