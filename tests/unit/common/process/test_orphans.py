"""Plugins that outlived their engine."""

import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from oxide_components.common.process import orphans
from oxide_components.common.process.orphans import Plugin, end_orphans, plugins

LISTING = """\
    7 /usr/bin/bash
  101 /home/me/.pulumi/plugins/resource-hcloud-v1.43.3/pulumi-resource-hcloud 127.0.0.1:40001
  102 /project/.venv/bin/python -m oxide_components.plugin 127.0.0.1:40001
  103 vim pulumi-resource-hcloud.md
  104 grep pulumi-resource-hcloud
  105 /opt/my tools/pulumi-language-python --logtostderr -v=3 127.0.0.1:40001
  106 python -u /opt/pulumi-language-python-exec --monitor 127.0.0.1:40002 --engine 127.0.0.1:40001 .
  107 sh -c pgrep pulumi-resource-hcloud && curl 127.0.0.1:8080
"""


def test_plugins_are_identified_by_name_and_engine_address() -> None:
    assert plugins(LISTING) == [
        Plugin(101, "pulumi-resource-hcloud", ("127.0.0.1", 40001)),
        Plugin(102, "oxide_components.plugin", ("127.0.0.1", 40001)),
        Plugin(105, "pulumi-language-python", ("127.0.0.1", 40001)),
        Plugin(106, "pulumi-language-python-exec", ("127.0.0.1", 40001)),
    ]


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    folder = tmp_path / "my project"
    folder.mkdir()
    (folder / "Pulumi.yaml").touch()
    monkeypatch.chdir(folder)
    return folder


@pytest.fixture
def plugin() -> Iterator[subprocess.Popen[bytes]]:
    process = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(60)"])
    yield process
    process.kill()
    process.wait()


def test_a_long_path_does_not_hide_a_plugin(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    long = "x" * 400
    with subprocess.Popen(
        [sys.executable, "-c", "print(flush=True); input()", long],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    ) as process:
        assert process.stdout is not None
        # Wait until it runs: a process that is still starting has no command line yet.
        process.stdout.readline()
        assert long in orphans.processes()
        process.communicate(b"\n")


def _listing(plugin: subprocess.Popen[bytes], port: int) -> str:
    return f"{plugin.pid} pulumi-resource-hcloud 127.0.0.1:{port}\n"


def test_a_plugin_of_a_running_engine_is_left_alone(
    plugin: subprocess.Popen[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as engine:
        listing = _listing(plugin, engine.getsockname()[1])
        monkeypatch.setattr(orphans, "processes", lambda: listing)

        assert end_orphans() == []
        assert plugin.poll() is None


def test_a_plugin_whose_engine_is_gone_is_terminated(
    plugin: subprocess.Popen[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as engine:
        port = engine.getsockname()[1]
    monkeypatch.setattr(orphans, "GRACE", 0.2)
    monkeypatch.setattr(orphans, "processes", lambda: _listing(plugin, port))

    assert end_orphans() == [f"pulumi-resource-hcloud (pid {plugin.pid})"]
    assert plugin.wait(timeout=5) != 0


def test_the_children_of_a_plugin_are_terminated_with_it(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.create_server(("127.0.0.1", 0)) as engine:
        port = engine.getsockname()[1]
    command = ["sh", "-c", "sleep 60 & echo started; wait"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, process_group=0) as plugin:
        plugin.stdout.readline()
        monkeypatch.setattr(orphans, "GRACE", 0.2)
        monkeypatch.setattr(orphans, "processes", lambda: _listing(plugin, port))

        end_orphans()

        # The output ends only when the child has exited too.
        assert plugin.communicate(timeout=10) == (b"", None)


@pytest.fixture
def start_orphan(monkeypatch):
    """Starts a process in a directory, under the name of a plugin whose engine is gone."""
    monkeypatch.setattr(orphans, "GRACE", 0.2)
    with socket.socket() as engine, ExitStack() as running:
        engine.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{engine.getsockname()[1]}"
        command = ["pulumi-resource-aws", "-c", "echo; read line", address]

        def start(directory):
            directory.mkdir(exist_ok=True)
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
            process = subprocess.Popen(command, executable="sh", cwd=directory, **pipes)
            running.enter_context(process).stdout.readline()
            return process

        yield start


def test_only_the_orphans_of_this_project_are_terminated(start_orphan, project, monkeypatch):
    own = [start_orphan(project), start_orphan(project / "src")]
    others = [start_orphan(project.parent)]
    for folder in (project / "nested", project.with_name("my project 2")):
        others.append(start_orphan(folder))
        (folder / "Pulumi.yaml").touch()
    monkeypatch.chdir(project / "src")

    assert set(end_orphans()) == {f"pulumi-resource-aws (pid {process.pid})" for process in own}
    assert all(process.wait(timeout=5) for process in own)
    assert [process.poll() for process in others] == [None] * 3


def test_an_orphan_whose_directory_is_unknown_is_left_alone(start_orphan, project, monkeypatch):
    orphan = start_orphan(project)
    monkeypatch.setattr(orphans, "working_directory", lambda _pid: None)

    assert end_orphans() == []
    assert orphan.poll() is None
