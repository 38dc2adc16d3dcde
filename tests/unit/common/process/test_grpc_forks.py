"""gRPC's fork handlers never run in a talosctl process."""

import os
import subprocess
import sys

import pytest

from oxide_components.clients.talos.talosctl import Talosctl

VARIABLE = "GRPC_ENABLE_FORK_SUPPORT"

AT_IMPORT = f"""
import os, sys

def audit(event, args):
    if event == "import" and args[0] == "grpc":
        print(os.environ.get("{VARIABLE}"), flush=True)
        os._exit(0)

sys.addaudithook(audit)
import oxide_components.{{}}
import grpc
"""


@pytest.mark.parametrize(
    ("module", "value"),
    [("plugin", "0"), ("commands.__main__", "0"), ("programs.program", "None")],
)
def test_only_oxides_own_processes_disable_grpc_fork_support(module, value):
    environment = {name: text for name, text in os.environ.items() if name != VARIABLE}
    command = [sys.executable, "-c", AT_IMPORT.format(module)]

    assert subprocess.check_output(command, env=environment, text=True).strip() == value


def test_a_program_starts_talosctl_without_a_fork(tmp_path, monkeypatch):
    (tmp_path / "talosctl").write_text("#!/bin/sh\necho v1.13.0\n")
    (tmp_path / "talosctl").chmod(0o700)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv(VARIABLE, raising=False)
    # As on macOS, where posix_spawn cannot close descriptors.
    monkeypatch.setattr(subprocess, "_HAVE_POSIX_SPAWN_CLOSEFROM", False, raising=False)
    monkeypatch.setattr(subprocess, "_fork_exec", lambda *_: pytest.fail("forked"))

    assert Talosctl("").client_version() == "v1.13.0"
