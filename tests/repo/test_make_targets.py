"""The Makefile's targets leave out no test file."""

import shlex
import subprocess
from pathlib import Path

from tests.support import ROOT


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
    all_files = _test_files(ROOT / "tests", ROOT / "lab" / "tests")
    default = _files_of("test", "not slow")

    assert _files_of("test-all", "not real_nodes") == all_files
    assert _files_of("test-rest", "slow") == default
    assert sorted(default + _files_of("test-rest", "not real_nodes")) == all_files


def test_ci_loads_every_soak_file() -> None:
    soak_files = {*ROOT.glob("tests/**/soak_*.py"), *ROOT.glob("lab/tests/**/soak_*.py")}

    assert soak_files
    for target in ("test-all", "test-rest"):
        assert soak_files <= set(_files_of(target, "--setup-plan"))
