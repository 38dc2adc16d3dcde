"""`oxide completion` in a real shell at a terminal."""

import os
import pty
import re
import shutil
import subprocess
from contextlib import suppress
from select import select

import pytest

from tests.support import ROOT

SHELLS = {
    "bash": (["--norc", "-i"], ":"),
    "zsh": (["-f", "-i"], "autoload -U compinit; compinit -u -D"),
}

COMPLETED = {
    "diag": "diagnose",
    "plan --mark": "plan --markdown",
    "secrets --patch wor": "secrets --patch worker",
    "volumes del": "volumes delete",
    "docs docs/backu": "docs docs/backups.md",
    "move-in talosc": "move-in talosconfig",
}


@pytest.mark.parametrize("shell", SHELLS)
def test_tab_completes_the_projects_command(shell, tmp_path):
    if shutil.which(shell) is None:
        pytest.skip(f"{shell} is not installed")
    (tmp_path / "talosconfig").touch()
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "oxide").write_text('#!/bin/sh\necho "$@" >> completed\n')
    (tmp_path / "bin" / "oxide").chmod(0o755)
    flags, setup = SHELLS[shell]
    lines = [
        f'{setup}; eval "$("{ROOT}/bin/oxide" completion {shell})"',
        *(f"bin/oxide {start}\t" for start in COMPLETED),
        "exit",
    ]

    screen = _typed_at_prompts([shell, *flags], lines, tmp_path)

    assert (tmp_path / "completed").read_text().splitlines() == list(COMPLETED.values()), screen


def _typed_at_prompts(shell, lines, folder):
    """Type each line after its numbered prompt, and return the screen."""
    env = {"PATH": os.environ["PATH"], "HOME": str(folder), "TERM": "xterm"}
    env["PS1"] = "ready-%!:" if shell[0] == "zsh" else r"ready-\!:"
    keyboard, terminal = pty.openpty()
    streams = dict.fromkeys(("stdin", "stdout", "stderr"), terminal)
    with subprocess.Popen(shell, cwd=folder, env=env, start_new_session=True, **streams):
        os.close(terminal)
        screen = ""
        typed = 0
        try:
            # On Linux, reading a closed terminal raises an error.
            with suppress(OSError):
                while select([keyboard], [], [], 120)[0] and (chunk := os.read(keyboard, 4096)):
                    screen += chunk.decode(errors="replace")
                    if typed < len(lines) and len(set(re.findall(r"ready-\d+:", screen))) > typed:
                        os.write(keyboard, f"{lines[typed]}\n".encode())
                        typed += 1
        finally:
            os.close(keyboard)
    return screen
