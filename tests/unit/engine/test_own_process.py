"""Pulumi interrupts a program whenever a resource fails. That must not print a traceback."""

import signal
import subprocess
import sys

import pytest

import oxide_components as oxide
from oxide_components.engine import own_process
from tests.support import ROOT
from tests.support.composed_cluster import compose
from tests.support.recording import record


@pytest.mark.slow
@pytest.mark.parametrize("owns_process", [True, False])
@pytest.mark.parametrize(
    "build", [compose, lambda: oxide.Cluster("c", {"admin_cidrs": ["203.0.113.7"]})]
)
@pytest.mark.usefixtures("offline")
def test_a_cluster_handles_sigint_only_in_a_process_that_pulumi_started(
    build, owns_process, monkeypatch
):
    handled = []
    monkeypatch.setattr(own_process, "owns_process", lambda: owns_process)
    monkeypatch.setattr(signal, "signal", lambda number, _: handled.append(number))

    record(build)

    assert handled == ([signal.SIGINT] if owns_process else [])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("setup_line", "code"), [("", 32), ("signal.signal(signal.SIGINT, lambda *_: sys.exit(7))", 7)]
)
def test_load_config_handles_sigint_unless_the_program_does(tmp_path, setup_line, code):
    host = tmp_path / "pulumi-language-python-exec"
    lines = [
        "import signal, sys",
        f"sys.path.insert(0, {str(ROOT)!r})",
        "import oxide_components as oxide",
        setup_line,
        "oxide.load_config()",
        "signal.raise_signal(signal.SIGINT)",
    ]
    host.write_text("\n".join(lines))

    process = subprocess.run([sys.executable, host], capture_output=True, text=True)

    assert (process.returncode, process.stderr) == (code, "")


@pytest.mark.parametrize(
    ("script", "expected"),
    [("pulumi-language-python-exec", ["True", "False"]), ("test_program.py", ["False", "False"])],
)
def test_only_the_main_thread_of_pulumis_host_owns_the_process(tmp_path, script, expected):
    lines = [
        "import sys, threading",
        f"sys.path.insert(0, {str(ROOT)!r})",
        "from oxide_components.engine.own_process import owns_process",
        "print(owns_process())",
        "threading.Thread(target=lambda: print(owns_process())).start()",
    ]
    (tmp_path / script).write_text("\n".join(lines))

    output = subprocess.check_output([sys.executable, tmp_path / script], text=True)

    assert output.split() == expected
