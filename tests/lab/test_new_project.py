"""A user's project, created as the README describes. The tests build on each other."""

import os
import pty
import re
import shlex
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from lab import api
from lab.instance import Lab

from .addons import deploy_web
from .stacks import Stack, ready_rows, typed

ROOT = Path(__file__).parents[2]


def _without_gnu_tools(folder: Path) -> str:
    """A shell line that disables the tools that behave differently on macOS."""
    stubs = folder.parent / "stubs"
    stubs.mkdir(exist_ok=True)
    for name in ("sed", "realpath"):
        (stubs / name).write_text(f"#!/bin/sh\necho {name} is not portable >&2\nexit 1\n")
        (stubs / name).chmod(0o755)
    # Bypass the shim of a version manager, which can call those tools itself.
    (stubs / "python3").unlink(missing_ok=True)
    (stubs / "python3").symlink_to(Path(sys.executable).resolve())
    return f"export PATH={shlex.quote(str(stubs))}:$PATH"


def _dependencies(folder: Path) -> Path:
    """A directory with Oxide's dependencies, from the tests' virtualenv."""
    (site,) = (ROOT / ".venv").glob("lib/python*/site-packages")
    links = folder.parent / "dependencies"
    links.mkdir()
    for entry in site.iterdir():
        if not re.match(r"oxide|__editable__|pip\b|setuptools|wheel", entry.name):
            (links / entry.name).symlink_to(entry)
    return links


def _at_terminal(lab: Lab, folder: Path, script: str, answers: list[tuple[str, str]]) -> str:
    """Run a script at a terminal, type each answer after its question, and return the screen."""
    env = {**lab.env(), "HOME": str(folder.parent), "TERM": "screen"}
    env["PULUMI_DISABLE_CI_DETECTION"] = "true"
    for name in ("HCLOUD_TOKEN", "PULUMI_SKIP_CONFIRMATIONS"):
        env.pop(name, None)
    keyboard, terminal = pty.openpty()
    command = ["timeout", "--foreground", "300", "bash", "-e", "-c", script]
    streams = dict.fromkeys(("stdin", "stdout", "stderr"), terminal)
    with subprocess.Popen(command, cwd=folder, env=env, start_new_session=True, **streams) as shell:
        os.close(terminal)
        screen, answered = "", 0
        # On Linux, reading a closed terminal raises an error.
        with suppress(OSError):
            while chunk := os.read(keyboard, 4096):
                screen += chunk.decode(errors="replace")
                if answers and re.search(f"{answers[0][0]}.*: ", screen[answered:]):
                    os.write(keyboard, f"{answers.pop(0)[1]}\r".encode())
                    answered = len(screen)
        os.close(keyboard)
    assert (shell.returncode, answers) == (0, []), screen
    return screen


@pytest.fixture(scope="module")
def project(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Stack:
    """The cluster of README's commands, in a new account while cx and cax are sold out."""
    api.plan_fault(lab, {"kind": "sold_out", "server_type": "cx*,cax*"})
    api.plan_fault(lab, {"kind": "limit", "servers": 5})
    _, _, section = (ROOT / "README.md").read_text().partition("\n## A cluster at Hetzner\n")
    clone, new, *others = re.findall(r"^    (\S.*)$", section.partition("\n## ")[0], re.MULTILINE)
    assert clone.startswith("git clone ")
    assert new.startswith("oxide/bin/new prod && ")
    folder = tmp_path_factory.mktemp("own") / "my clusters"
    folder.mkdir()
    (folder / "oxide").symlink_to(ROOT)
    dependencies = _dependencies(folder)
    setup = f"{_without_gnu_tools(folder)}\nexport PIP_NO_DEPS=1 PYTHONPATH={dependencies}"
    answers = [
        ("Control planes", ""),
        ("Workers", ""),
        ("token", lab.token),
        ("keep cx33", "cpx32"),
    ]
    screen = _at_terminal(lab, folder, f"{setup}\n{new}", answers)
    assert re.search(r"cpx32 +4 +8 GB +35.49 +177.45", screen), screen
    charts = ROOT / "lab" / "charts"
    settings = {
        **{"hcloud:endpoint": lab.endpoint, "adminCidrs[0]": "127.0.0.0/8"},
        "deletionProtection": "false",
        "cilium.chart": charts / "cilium",
        "addons.cloudController.chart": charts / "hcloud-cloud-controller-manager",
        "addons.csi.chart": charts / "hcloud-csi",
    }
    for_the_lab = " ".join(f"'--plaintext={key}={value}'" for key, value in settings.items())
    script = [
        _without_gnu_tools(folder),
        "cd prod",
        f"echo {dependencies} > $(echo .venv/lib/python*/site-packages)/dependencies.pth",
        f"pulumi config set-all --path {for_the_lab}",
        *others,
    ]
    done = typed(lab, folder, "\n".join(script))
    assert done.returncode == 0, done.stdout
    assert ready_rows(done.stdout) == 5
    assert "Monthly cost of the cluster: 44.95 to 179.95 EUR" in done.stdout
    return Stack(lab, folder / "prod", "prod")


def test_the_nodes_have_the_type_that_the_user_has_chosen(project: Stack) -> None:
    assert [one.server_type.name for one in project.cloud.servers.get_all()] == ["cpx32"] * 5


def test_it_has_the_secure_settings(project: Stack) -> None:
    config = project.talosctl("-n", "10.0.0.11", "get", "machineconfig", "v1alpha1", "-o", "yaml")
    cilium = project.kubectl("-n", "kube-system", "get", "configmap", "cilium-config", "-o", "yaml")

    assert 'enable-wireguard: "true"' in cilium
    assert "rotate-server-certificates" not in config
    assert "hcloud-volumes-encrypted (default)" in project.kubectl("get", "storageclasses")
    for text in ("luks2", "workloadIsolation: true", "FilesystemTrimConfig"):
        assert text in config


def test_load_balancers_and_volumes_work_after_the_first_up(project: Stack) -> None:
    deploy_web(project)


def test_a_second_call_replaces_oxide_alone(project: Stack) -> None:
    def files() -> dict[str, bytes]:
        return {
            file.name: file.read_bytes() for file in project.project.iterdir() if file.is_file()
        }

    before = files()
    script = "oxide/bin/new prod && cd prod && .venv/bin/pip install --quiet --no-deps -r requirements.txt"
    folder = project.project.parent
    done = typed(project.lab, folder, f"{_without_gnu_tools(folder)}\n{script}")
    after = files()

    assert done.returncode == 0, done.stdout
    (old,) = before.keys() - after.keys()
    (new,) = after.keys() - before.keys()
    assert new != old
    assert after["requirements.txt"].decode() == f"-c oxide-constraints.txt\n./{new}\n"
    (installed,) = project.project.glob(".venv/lib/python*/site-packages/oxide_components-*")
    assert new.startswith(installed.name.removesuffix(".dist-info") + "-")
    # The provider records the new build, so that colleagues with the old one are stopped.
    assert project.planned() == {("update", "pulumi:providers:oxide"): 1}
    assert project.up().changes == {"updated": 1}


def test_it_is_destroyed_with_what_pods_have_ordered(project: Stack) -> None:
    project.destroy()

    assert project.cloud.servers.get_all(label_selector="cluster=prod") == []
    assert project.cloud.load_balancers.get_all() == project.cloud.ssh_keys.get_all() == []
