"""
README's commands with the tools that users install today, instead of the lab's pinned ones.

`make test-newest` runs this file. Pulumi and talosctl come from PATH, and the project gets the
newest SDKs, whose providers Pulumi downloads. The tests build on each other.
"""

import os
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from hcloud import Client

from lab import paths
from lab.instance import Lab
from tests.lab.helpers import quick_start
from tests.lab.helpers.hetzner_project import clients_by_kind
from tests.lab.helpers.stacks import HEALTHY, ready_rows
from tests.lab.helpers.terminal import Terminal, opened_terminal

pytestmark = pytest.mark.usefixtures("uv_on_path")


def _directory_of(tool: str) -> str:
    others = [folder for folder in os.get_exec_path() if Path(folder) != paths.BIN]
    program = shutil.which(tool, path=os.pathsep.join(others))
    assert program, f"install the newest {tool}, and put it on PATH"
    # Pulumi's language host is beside its real file.
    return str(Path(program).resolve().parent)


@pytest.fixture(scope="module")
def terminal(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Terminal]:
    folder = tmp_path_factory.mktemp("home") / "clusters"
    folder.mkdir()
    tools = os.pathsep.join(map(_directory_of, ("pulumi", "talosctl")))
    with opened_terminal(lab, folder) as terminal:
        terminal.run(f'PATH={shlex.quote(tools)}:"$PATH"')
        yield terminal


def _create(terminal: Terminal, lab: Lab) -> str:
    terminal.run(quick_start.lab_settings_command(lab))
    screen = terminal.run(quick_start.UP, quick_start.YES)
    terminal.run(quick_start.ACCESS)
    assert "room for 256 nodes" in screen
    assert "hcloud-volumes-encrypted (default)" in terminal.run("kubectl get storageclasses")
    config = terminal.run("talosctl -n 10.0.0.11 get machineconfig v1alpha1 -o yaml")
    assert [text in config for text in ("workloadIsolation: true", "FilesystemTrimConfig")] == [
        True,
        True,
    ]
    return terminal.run(quick_start.GET_NODES)


def test_oxide_new_creates_a_project(
    terminal: Terminal, lab: Lab, repository: tuple[Path, str]
) -> None:
    _, url = repository

    screen = terminal.run(quick_start.new_from(f"git+{url}"), quick_start.answers(lab))
    terminal.run("uv lock --upgrade && pulumi install")

    assert "The project is ready" in screen
    print(terminal.run("pulumi version && talosctl version --client --short && uv tree --depth 2"))


def test_pulumi_up_creates_the_cluster(terminal: Terminal, lab: Lab) -> None:
    assert ready_rows(_create(terminal, lab)) == 5


def test_the_cluster_scales_to_five_workers(terminal: Terminal) -> None:
    terminal.run("pulumi config set workers 5")
    terminal.run(quick_start.UP, quick_start.YES)

    assert ready_rows(terminal.run(quick_start.GET_NODES)) == 8
    assert HEALTHY in terminal.run("bin/oxide diagnose")
    terminal.run("pulumi preview --expect-no-changes")


def test_a_second_stack_has_the_same_protections(terminal: Terminal, lab: Lab) -> None:
    terminal.run("pulumi stack init staging")
    terminal.run("pulumi config set --secret hcloud:token", {"value: ": lab.token})
    terminal.run("pulumi config set controlPlanes 1 && pulumi config set workers 0")

    assert ready_rows(_create(terminal, lab)) == 1


def test_the_documented_destroy_leaves_nothing(terminal: Terminal, lab: Lab) -> None:
    for stack in ("staging", "prod"):
        terminal.run(f"pulumi stack select {stack}")
        for command in quick_start.commands_under("Destroying", "docs/destroy.md"):
            terminal.run(command, quick_start.YES)

    kinds = clients_by_kind(Client(token=lab.token, api_endpoint=lab.endpoint)).values()
    assert [resource.name for kind in kinds for resource in kind.get_all()] == []
    assert "Traceback" not in terminal.transcript
