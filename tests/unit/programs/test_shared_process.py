"""Programs in a process that belongs to their caller, as with the Automation API."""

import atexit
import gc
import os
import re
import signal
import subprocess
import sys
import weakref
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from pathlib import Path

import pulumi
import pytest

import oxide_components as oxide
from oxide_components import testing
from oxide_components.components.base.provider_modules import LAZY_MODULES
from oxide_components.components.machine_config import secret_patch_gate
from tests.support import ROOT
from tests.support.composed_cluster import compose
from tests.support.recording import prepare, record

SMALL = {"controlPlanes": 1, "workers": 0, "adminCidrs": ["203.0.113.7/32"]}
SERVER = "hcloud:index/server:Server"


def _program():
    return oxide.Cluster("c", oxide.load_config())


IN_THREADS = f"""
from concurrent.futures import ThreadPoolExecutor
import oxide_components as oxide
from oxide_components import testing

def servers(stack):
    program = lambda: oxide.Cluster("c", oxide.load_config())
    declared = testing.run(program, stack=stack, config={SMALL}).of_type("{SERVER}")
    return [server.inputs["name"] for server in declared]

with ThreadPoolExecutor() as threads:
    print(list(threads.map(servers, ["one", "two"])))
"""


@pytest.mark.slow
def test_the_first_runs_of_a_process_can_be_in_two_threads():
    output = subprocess.check_output([sys.executable, "-c", IN_THREADS], cwd=ROOT, text=True)

    assert output == "[['one-cp-1'], ['two-cp-1']]\n"


def test_all_lazy_modules_that_oxide_uses_are_listed():
    source = "".join(file.read_text() for file in (ROOT / "oxide_components").rglob("*.py"))
    used = {
        *(f"pulumi_kubernetes.{name}" for name in re.findall(r"\bkubernetes\.(\w+\.v\d)", source)),
        *(f"pulumiverse_talos.{name}" for name in re.findall(r"\btalos\.([a-z]+)\.[A-Z]", source)),
    }

    assert "pulumi_kubernetes.core.v1" in used
    assert used <= {*LAZY_MODULES}


def test_a_program_leaves_the_process_unchanged(monkeypatch):
    def settings():
        return gc.get_threshold(), dict(os.environ), Path.cwd(), pulumi.log.debug

    calls = []
    prepare()
    monkeypatch.setattr(signal, "signal", lambda *args: calls.append(args))
    monkeypatch.setattr(atexit, "register", lambda *args: calls.append(args))
    before = settings()

    record(lambda: pulumi.runtime.set_all_config({}) or oxide.load_config())

    assert calls == []
    assert settings() == before


def test_invalid_settings_raise_an_error_with_the_problems():
    def program():
        with pytest.raises(pulumi.RunError, match=r"1 problem:\n.*controlPlanes: 2"):
            oxide.load_config()

    testing.run(program, config={**SMALL, "controlPlanes": 2})


@pytest.mark.slow
def test_a_finished_run_is_freed():
    stacks = []

    def program():
        stacks.append(weakref.ref(pulumi.runtime.get_root_resource()))
        oxide.WorkerPool("joined", {"join": _program().join, "count": 1})

    # The SDK itself keeps the last run.
    for _ in range(2):
        testing.run(program, config=SMALL)
    gc.collect()

    assert stacks[0]() is None


@pytest.mark.parametrize(("project", "is_read"), [("project", True), ("other", False)])
def test_a_stack_file_in_the_working_directory_counts_only_for_its_project(
    tmp_path, monkeypatch, project, is_read
):
    (tmp_path / "Pulumi.yaml").write_text(f"name: {project}")
    (tmp_path / "Pulumi.test.yaml").write_text("location: hel1")
    monkeypatch.chdir(tmp_path)

    with pytest.raises(pulumi.RunError, match="outside the config") if is_read else nullcontext():
        testing.run(oxide.load_config, config=SMALL)


def test_a_later_run_finds_a_talosctl_that_was_installed_meanwhile(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(secret_patch_gate, "decoding_error", lambda *_: "invalid")
    errors = []

    def program():
        patches = ["{}", "machine: {}"]
        errors.append(
            secret_patch_gate.secret_patch_error("worker", "1.13", patches, are_secret=True)
        )

    record(program)
    (tmp_path / "talosctl").write_text("#!/bin/sh\necho v1.99.0\n")
    (tmp_path / "talosctl").chmod(0o700)
    record(program)

    assert errors == [None, "invalid"]


def test_a_composed_cluster_keeps_the_settings_that_other_threads_see():
    seen = []

    def program():
        with ThreadPoolExecutor() as thread:
            seen.append(thread.submit(pulumi.get_stack).result())
            compose()
            seen.append(thread.submit(pulumi.get_stack).result())

    testing.run(program)

    assert seen[0] == seen[1]
