"""The files and commands of docs/project.md, in a fresh clone of a program outside the checkout."""

import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from lab.instance import Lab
from tests.support import ROOT
from tests.support.soak import SOAK

from .packages import copied_package, git_repository, wheel_of_checkout
from .stacks import TRACEBACK, Stack, ready_rows, typed

MANUAL = (ROOT / "docs" / "project.md").read_text()
FILES = {
    "text": "requirements.txt",
    "yaml": "Pulumi.yaml",
    "sh": "bin/pulumi-resource-oxide",
    "python": "__main__.py",
}
"""The file that a code block of the manual shows, by the block's language."""


def _section(heading: str) -> str:
    return MANUAL.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]


def _commands(heading: str) -> list[str]:
    text = re.sub(r"```.*?```", "", _section(heading), flags=re.DOTALL)
    return re.findall(r"^    (\S.*)$", text, re.MULTILINE)


def _fresh_clone(lab: Lab, folder: Path, name: str, toolchain: str, package: str) -> Path:
    """Write the program as the manual says, commit it, and clone it."""
    original = folder / "original"
    (original / "bin").mkdir(parents=True)
    blocks = dict(re.findall(r"```(\w+)\n(.*?)```", _section("The files"), re.DOTALL))
    assert blocks.keys() == FILES.keys()
    for language, text in blocks.items():
        text = text.replace("file:///path/to/your/clone", package)
        text = text.replace("name: prod", f"name: {name}")
        text = text.replace("toolchain: pip", f"toolchain: {toolchain}")
        (original / FILES[language]).write_text(text)
    (original / ".gitignore").write_text(".venv\n")
    script = _commands("The files")
    if toolchain == "uv":
        (original / "requirements.txt").unlink()
        (add,) = re.findall(r"`(uv add .*?)`", _section("The files"))
        add = add.replace("<clone>", shlex.quote(str(ROOT))).replace("<source>", package)
        script += ["uv init --bare", f"{add} --no-sync"]
    done = typed(lab, original, "\n".join(script))
    assert done.returncode == 0, done.stdout
    subprocess.run(["git", "clone", "-q", git_repository(original), folder / name], check=True)
    return folder / name


@pytest.fixture(scope="module")
def sources(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """The checkout's package as a wheel and as a Git repository."""
    wheel = wheel_of_checkout(tmp_path_factory.mktemp("wheel"))
    repository = git_repository(copied_package(tmp_path_factory.mktemp("repository")))
    return {"wheel": wheel.as_uri(), "git": f"git+{repository.as_uri()}"}


@pytest.fixture(autouse=True)
def _package_managers(
    tmp_path: Path, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Put uv on PATH. Pip installs no dependencies: it would take a minute for each project."""
    (tmp_path / "uv").symlink_to(ROOT / ".venv" / "bin" / "uv")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setenv("UV_PYTHON", str(Path(sys.executable).resolve()))
    monkeypatch.setenv("UV_CACHE_DIR", str(tmp_path_factory.getbasetemp() / "uv-cache"))
    monkeypatch.setenv("PIP_NO_DEPS", "1")


@pytest.mark.parametrize(
    ("toolchain", "source"),
    [("pip", "wheel"), ("uv", "git"), *([("pip", "git"), ("uv", "wheel")] if SOAK else [])],
)
def test_a_fresh_clone_creates_a_cluster_as_documented(
    lab: Lab, tmp_path: Path, sources: dict[str, str], toolchain: str, source: str
) -> None:
    name = f"{toolchain}-{source}"
    project = _fresh_clone(lab, tmp_path, name, toolchain, sources[source])
    install, init, *others = _commands("Creating, scaling and destroying the cluster")
    done = typed(lab, project, install)
    assert done.returncode == 0, done.stdout
    if toolchain == "pip":
        (site,) = project.glob(".venv/lib/python*/site-packages")
        (dependencies,) = (ROOT / ".venv").glob("lib/python*/site-packages")
        (site / "dependencies.pth").write_text(str(dependencies))
    # Scaling and destroying do not depend on the installation: one case runs them.
    is_whole_life = name == "pip-wheel"
    if not is_whole_life:
        others = others[: others.index("kubectl get nodes") + 1]
    workers = 1 if is_whole_life else 0
    settings = {
        **{"hcloud:endpoint": lab.endpoint, "clusterName": name, "controlPlanes": "1"},
        **{"workers": workers, "talos.image": "os=talos", "adminCidrs[0]": "127.0.0.0/8"},
        "cilium.chart": str(ROOT / "lab" / "charts" / "cilium"),
    }
    for_the_lab = shlex.join(f"--plaintext={key}={value}" for key, value in settings.items())
    script = [init, f"pulumi config set-all --path {for_the_lab}", *others]
    done = typed(lab, project, "\n".join(script), lab.token)
    cluster = Stack(lab, project, name)
    left = cluster.cloud_objects()
    cluster.discard()

    assert done.returncode == 0, done.stdout
    assert ready_rows(done.stdout) == 1 + workers
    assert TRACEBACK not in done.stdout
    assert re.search(r'run: eval "\$\(\.venv/bin/oxide access\)"', done.stdout)
    assert (left == {}) == is_whole_life
