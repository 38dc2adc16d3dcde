"""The manual's commands add Oxide to an existing program outside the checkout."""

import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.instance import Lab
from oxide_components.commands.manual import look_up
from tests.lab.helpers.packages import copied_package, git_repository, git_server, wheel_of_checkout
from tests.lab.helpers.stacks import TRACEBACK, Stack, ready_rows, run_shell
from tests.support import ROOT
from tests.support.recipes import code
from tests.support.soak import SOAK, only_in_soak

MANUAL = (ROOT / "docs" / "project.md").read_text()
README = (ROOT / "README.md").read_text()
CHART = ROOT / "lab" / "charts" / "cilium"

PROJECT = """\
name: {name}  # ours
runtime:
  name: python
  options: {{ toolchain: {toolchain}, virtualenv: .venv }}
"""
OWN_RESOURCE = """\
import pulumi
import pulumi_hcloud as hcloud

group = hcloud.PlacementGroup("own", type="spread")
pulumi.export("own", group.id)
"""


def _section(page: str, heading: str) -> str:
    return page.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]


def _commands(page: str, heading: str) -> list[str]:
    text = re.sub(r"```.*?```", "", _section(page, heading), flags=re.DOTALL)
    return re.findall(r"^    (\S.*)$", text, re.MULTILINE)


def _run(lab: Lab, project: Path, *commands: str) -> str:
    process = run_shell(lab, project, "\n".join(commands))
    assert process.returncode == 0, process.stdout
    return process.stdout


def _install(lab: Lab, project: Path, command: str = "pulumi install") -> None:
    _run(lab, project, command)
    if (project / "requirements.txt").exists():
        (site,) = project.glob(".venv/lib/python*/site-packages")
        (dependencies,) = (ROOT / ".venv").glob("lib/python*/site-packages")
        (site / "dependencies.pth").write_text(str(dependencies))


def _project_without_oxide(lab: Lab, project: Path, toolchain: str, program: str) -> Path:
    project.mkdir(parents=True)
    (project / "Pulumi.yaml").write_text(PROJECT.format(name=project.name, toolchain=toolchain))
    (project / "__main__.py").write_text(program)
    (project / ".gitignore").write_text(".venv\n")
    if toolchain == "uv":
        _run(lab, project, "uv init --bare", "uv add pulumi pulumi-hcloud")
    else:
        (project / "requirements.txt").touch()
        _install(lab, project)
    return project


def _two_commands(toolchain: str, source: str) -> list[str]:
    """Return the documented commands that add the package and the plugin."""
    if toolchain == "uv" and source.startswith("git+"):
        commands = _commands(README, "Use the components")
        return [command.replace("git+<this repository>", source) for command in commands]
    (row,) = re.findall(rf"^\| {toolchain} .*", _section(MANUAL, "The files"), re.MULTILINE)
    spans = re.findall(r"`(.*?)`", row.replace("<source>", source))
    if toolchain == "uv":
        return spans
    line, file, install, init = spans[:4]
    return [f"echo {shlex.quote(line)} >> {file} && {install}", init]


def _composed_example(control_planes: int, workers: int) -> str:
    program = code(look_up("README.md#use-the-components"), "python")[0]
    for printed, for_the_lab in {
        'Firewall("firewall"': 'Firewall("firewall", admin_cidrs=["127.0.0.0/8"]',
        "count=3": f"count={control_planes}",
        "count=2": f"count={workers}",
        "control_plane=plane)": f'control_plane=plane, chart="{CHART}")',
    }.items():
        assert program.count(printed) == 1
        program = program.replace(printed, for_the_lab)
    return program


@pytest.fixture
def source(form: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The URL of the checkout's package, as a wheel or on a Git server."""
    folder = tmp_path_factory.mktemp(form)
    if form == "wheel":
        yield wheel_of_checkout(folder).as_uri()
    else:
        with git_server(git_repository(copied_package(folder))) as url:
            yield f"git+{url}"


@pytest.fixture(autouse=True)
def _package_managers(
    tmp_path: Path, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Put uv on PATH. Pip installs no dependencies: it would take a minute for each project."""
    (tmp_path / "uv").symlink_to(ROOT / ".venv" / "bin" / "uv")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setenv("UV_PYTHON", str(Path(sys.executable).resolve()))
    monkeypatch.setenv("UV_CACHE_DIR", str(tmp_path_factory.getbasetemp() / "uv-cache"))
    monkeypatch.setenv("UV_CONSTRAINT", str(ROOT / "requirements.txt"))
    monkeypatch.setenv("PIP_NO_DEPS", "1")


@pytest.mark.parametrize(
    ("toolchain", "form"), [("uv", "git"), pytest.param("pip", "wheel", marks=only_in_soak)]
)
def test_an_existing_program_gets_the_composed_cluster_of_the_readme(
    lab: Lab, tmp_path: Path, source: str, toolchain: str, form: str
) -> None:
    name = f"own-{form}"
    project = _project_without_oxide(lab, tmp_path / name, toolchain, OWN_RESOURCE)
    _run(lab, project, f"pulumi stack init {name}", "pulumi up --skip-preview")
    own_id = _run(lab, project, "pulumi stack output own")
    counts = (3, 2) if SOAK else (1, 1)
    (project / "__main__.py").write_text(OWN_RESOURCE + _composed_example(*counts))
    add, init = _two_commands(toolchain, source)
    try:
        _run(lab, project, add)
        assert "run `.venv/bin/oxide init`" in run_shell(lab, project, "pulumi preview").stdout

        assert "Updated Pulumi.yaml" in _run(lab, project, init)
        assert "Nothing to change" in _run(lab, project, ".venv/bin/oxide init")
        update = _run(lab, project, "pulumi up --skip-preview")
        nodes = _run(lab, project, 'eval "$(.venv/bin/oxide access)"', "kubectl get nodes")

        assert ready_rows(nodes) == sum(counts)
        assert TRACEBACK not in update
        assert "oxide init" not in update
        assert _run(lab, project, "pulumi stack output own") == own_id
    finally:
        Stack(lab, project, name).discard()


@only_in_soak
@pytest.mark.parametrize("form", ["wheel", "git"])
@pytest.mark.parametrize("toolchain", ["pip", "uv"])
def test_a_fresh_clone_creates_a_cluster_as_documented(
    lab: Lab, tmp_path: Path, source: str, toolchain: str, form: str
) -> None:
    name = f"{toolchain}-{form}"
    (program,) = code(_section(MANUAL, "The files"), "python")
    original = _project_without_oxide(lab, tmp_path / "original" / name, toolchain, program)
    _run(lab, original, *_two_commands(toolchain, source))
    project = tmp_path / name
    subprocess.run(["git", "clone", "-q", git_repository(original), project], check=True)
    install, init, *others = _commands(MANUAL, "Creating, scaling and destroying the cluster")
    _install(lab, project, install)
    # Scaling and destroying do not depend on the installation: one case runs them.
    is_whole_life = name == "pip-wheel"
    if not is_whole_life:
        others = others[: others.index("kubectl get nodes") + 1]
    workers = 1 if is_whole_life else 0
    settings = {
        **{"hcloud:endpoint": lab.endpoint, "clusterName": name, "controlPlanes": "1"},
        **{"workers": workers, "talos.image": "os=talos", "adminCidrs[0]": "127.0.0.0/8"},
        "cilium.chart": str(CHART),
    }
    for_the_lab = shlex.join(f"--plaintext={key}={value}" for key, value in settings.items())
    script = [init, f"pulumi config set-all --path {for_the_lab}", *others]
    process = run_shell(lab, project, "\n".join(script), lab.token)
    cluster = Stack(lab, project, name)
    left = cluster.cloud_objects()
    cluster.discard()

    assert process.returncode == 0, process.stdout
    assert ready_rows(process.stdout) == 1 + workers
    assert TRACEBACK not in process.stdout
    assert re.search(r'run: eval "\$\(\.venv/bin/oxide access\)"', process.stdout)
    assert (left == {}) == is_whole_life
