"""The command names the supported systems where it cannot work, as on Windows."""

import subprocess
import sys

PROGRAM = """
import runpy, sys
sys.modules["fcntl"] = None
runpy.run_module("oxide_components.commands", run_name="__main__")
"""


def test_without_fcntl_the_command_fails_with_one_line():
    process = subprocess.run(
        [sys.executable, "-c", PROGRAM, "status"], capture_output=True, text=True, check=False
    )

    assert process.returncode == 1
    assert process.stderr == "oxide: this system is not supported; use Linux, macOS or WSL\n"
